package revision

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// story is a cluster with its controller, whose nodes follow each change at once.
type story struct {
	t        *testing.T
	cl       *v1alpha1.Cluster
	h        store.Revisions
	programs Programs
}

var (
	now = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	// maxLevels has the highest feature level of each program.
	maxLevels = map[string]int{"old": 1, "new": 3, "newer": 3}
)

func newStory(t *testing.T) *story {
	t.Parallel()
	s := &story{t: t, cl: v1alpha1.NewCluster(), programs: Programs{Own: "/bin/old"}}
	s.cl.Name, s.cl.Spec.Replicas = "demo", 3
	s.cl.Default()
	s.roll()
	return s
}

func (s *story) roll() {
	s.h = Record(s.h, s.cl, s.programs, now)
	name := Name(s.programs.Wanted(s.h))
	s.h = Seen(s.h, name, "v-"+name, maxLevels[name])
}

func (s *story) apply(change func(*v1alpha1.ClusterSpec)) {
	old := s.cl.Clone()
	change(&s.cl.Spec)
	s.cl.KeepRolloutAnnotations(old)
	s.roll()
}

// install starts a controller with another program.
func (s *story) install(name string) {
	s.programs = Programs{Own: "/bin/" + name}
	for _, needed := range Needed(s.h, nil) {
		s.programs.Others = append(s.programs.Others, "/bin/"+needed)
	}
	s.h = Record(s.h, s.cl, s.programs, now)
}

func (s *story) restart() {
	if err := Restart(s.cl, s.h, now); err != nil {
		s.t.Fatal(err)
	}
	s.roll()
}

// undo checks that the warnings or the error contain want, or that there are none.
func (s *story) undo(number int64, want string) {
	s.t.Helper()
	said, err := Undo(s.cl, s.h, number, s.programs)
	if err != nil {
		said = []string{"error: " + err.Error()}
	}
	if got := strings.Join(said, "\n"); !strings.Contains(got, want) || want == "" && got != "" {
		s.t.Fatalf("undo says %q, want %q", got, want)
	}
	s.roll()
}

func (s *story) has(want ...string) {
	s.t.Helper()
	var got []string
	for _, r := range List(s.h).Items {
		got = append(got, fmt.Sprintf("%d %s: %s", r.Number, r.Program, r.Cause))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the history is %q, want %q", got, want)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	s := newStory(t)
	for i := range 14 {
		s.apply(func(spec *v1alpha1.ClusterSpec) { spec.DedupIDs = 1000 + i%12 })
	}
	var got []int
	for _, r := range s.h.Items {
		got = append(got, r.Spec.DedupIDs-1000)
	}
	if !slices.Equal(got, []int{4, 5, 6, 7, 8, 9, 10, 11, 0, 1}) || Current(s.h).Number != 15 {
		t.Errorf("the history has %v, and ends with revision %d", got, Current(s.h).Number)
	}
	s.undo(1, "error: unable to find specified revision 1")
}

func TestUndoKeepsTheLayout(t *testing.T) {
	s := newStory(t)
	s.undo(0, "no rollout history found")
	want := s.cl.Clone()
	others := func(spec *v1alpha1.ClusterSpec) {
		spec.Nodes = append(spec.Nodes, v1alpha1.NodeSpec{ID: "n4", Port: 9104})
		spec.Nodes[0].Host, spec.Nodes[1].Stopped, spec.ReplicationFactor = "127.0.0.2", true, 4
		spec.Access, spec.RestartPolicy = []v1alpha1.AccessRule{{}}, v1alpha1.RestartNever
		spec.LivenessTimeout = new(v1alpha1.Duration)
	}
	others(&want.Spec)
	s.apply(others)
	s.has("1 old: first revision")
	s.apply(func(spec *v1alpha1.ClusterSpec) { spec.Nodes[2].KafkaPort = 80 })
	s.apply(func(spec *v1alpha1.ClusterSpec) { spec.DedupIDs = 2000 })
	s.undo(3, "")
	s.undo(1, "")
	s.has("2 old: nodes.n3.kafkaPort=80", "3 old: dedupIds=2000", "4 old: rollout undo to revision 1")
	if !reflect.DeepEqual(s.cl.Spec, want.Spec) {
		t.Errorf("after the undo: %+v\nwant %+v", s.cl.Spec, want.Spec)
	}
	if access := s.h.Items[1].Spec.Access; access != nil {
		t.Errorf("the history has the permissions %v", access)
	}
}

func TestUndoReturnsToTheProgramUntilTheNextRestart(t *testing.T) {
	s := newStory(t)
	s.install("new")
	s.restart()
	s.restart()
	s.install("new")
	s.undo(1, "the earlier program old")
	s.apply(func(spec *v1alpha1.ClusterSpec) { spec.DedupIDs = 2000 })
	s.restart()
	s.has("2 new: rollout restart", "3 new: rollout restart", "4 old: rollout undo to revision 1", "5 old: dedupIds=2000", "6 new: rollout restart")

	s.undo(0, "the earlier program old")
	s.install("newer")
	if got := s.programs.Wanted(s.h); got != "/bin/newer" {
		t.Errorf("after another installation, nodes start with %s", got)
	}
	s.restart()
	s.install("newer")
	s.undo(2, "the controller no longer has that program")
}

func TestApplyOfEarlierSettingsKeepsTheProgram(t *testing.T) {
	s := newStory(t)
	s.install("new")
	s.apply(func(spec *v1alpha1.ClusterSpec) { spec.AutoCreateTopics = false })
	s.apply(func(spec *v1alpha1.ClusterSpec) { spec.AutoCreateTopics = true })
	s.has("2 new: autoCreateTopics=false", "3 new: autoCreateTopics=true")
}

func TestUndoRespectsTheLevel(t *testing.T) {
	s := newStory(t)
	s.install("new")
	s.restart()
	s.h.Level = 3
	s.undo(0, `error: clusters "demo": revision 1 differs only in its program, and that program does not support the cluster's feature level 3`)
	s.apply(func(spec *v1alpha1.ClusterSpec) { spec.DedupIDs = 2000 })
	s.undo(1, "restores the settings of revision 1, but not its program")
	s.has("2 new: rollout restart", "3 new: dedupIds=2000", "4 new: rollout undo to revision 1")
}

func TestCrashIsNoUpgrade(t *testing.T) {
	s := newStory(t)
	s.install("new")
	for _, c := range []struct {
		name     string
		run      store.Run
		outdated bool
		want     string
	}{
		{"a crash", store.Run{Executable: "/bin/old", Again: true, Failures: 1}, false, "/bin/old"},
		{"a crash in a rollout", store.Run{Executable: "/bin/old", Again: true, Failures: 1}, true, "/bin/new"},
		{"a crash of a program that is gone", store.Run{Executable: "/bin/older", Again: true, Failures: 1}, false, "/bin/new"},
		{"a reboot or a user's kill", store.Run{Executable: "/bin/old", Again: true}, false, "/bin/new"},
		{"a restart whose first attempt failed", store.Run{Executable: "/bin/old", Failures: 1}, false, "/bin/new"},
	} {
		if got := s.programs.Next(s.h, &c.run, c.outdated); got != c.want {
			t.Errorf("after %s, the node starts with %s, want %s", c.name, got, c.want)
		}
	}
}
