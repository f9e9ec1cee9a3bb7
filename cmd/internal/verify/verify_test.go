package verify

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

// script is a stage that validates the faults, and writes down what a play does.
type script struct {
	t      *testing.T
	nodes  []string
	leader string
	lines  []string
}

func (s *script) inject(spec v1alpha1.FaultSpec) func() {
	f := v1alpha1.NewFault()
	f.Name, f.Spec = "f", spec
	f.Spec.Duration = faultDuration
	if errs := f.Validate(); len(errs) > 0 {
		s.t.Errorf("%+v: %v", spec, errs)
	} else if _, _, err := spec.PerNode(s.nodes, ""); err != nil {
		s.t.Errorf("%+v: %v", spec, err)
	}
	s.lines = append(s.lines, fmt.Sprint(spec.Action, " ", describe(spec)))
	return func() { s.lines = append(s.lines, fmt.Sprint("heal ", spec.Action)) }
}

func (s *script) hold(d time.Duration)               { s.lines = append(s.lines, d.String()) }
func (s *script) await(...string)                    {}
func (s *script) fill()                              {}
func (s *script) currentLeaders() ([]string, string) { return []string{s.leader}, s.leader }

// rehearse returns what three rounds of all possible plays do.
func rehearse(t *testing.T, seed uint64, leader string, nodes ...string) (names, lines []string) {
	chosen, _, err := choosePlays(nil, len(nodes), true)
	if err != nil {
		t.Fatal(err)
	}
	s := &script{t: t, nodes: nodes, leader: leader}
	for p, random := range schedule(seed, chosen) {
		p.run(scene{stage: s, random: random, nodes: nodes, topic: "orders"})
		if names = append(names, p.name); len(names) == 3*len(chosen) {
			break
		}
	}
	return names, s.lines
}

func TestSeedFixesTheSchedule(t *testing.T) {
	t.Parallel()
	names, first := rehearse(t, 7, "n1", "n1", "n2", "n3")
	if _, again := rehearse(t, 7, "n1", "n1", "n2", "n3"); !slices.Equal(first, again) {
		t.Errorf("one seed gave\n%q\nand\n%q", first, again)
	}
	if other, _ := rehearse(t, 8, "n1", "n1", "n2", "n3"); slices.Equal(names, other) {
		t.Error("two seeds gave the same plays")
	}
	if leaderless, _ := rehearse(t, 7, "", "n1", "n2", "n3"); !slices.Equal(names, leaderless) {
		t.Error("the plays depend on the state of the cluster")
	}
	for round := range slices.Chunk(names, len(plays)) {
		if !slices.Equal(slices.Sorted(slices.Values(round)), slices.Sorted(slices.Values(PlayNames()))) {
			t.Errorf("a round does not have each play once: %q", round)
		}
	}
}

func TestPlaysInjectValidFaults(t *testing.T) {
	t.Parallel()
	nodes := []string{"a", "b", "c", "d", "e"}
	for seed := range uint64(50) {
		rehearse(t, seed, "", nodes[:1+seed%5]...)
	}
}

func TestPlaysThatTheClusterDoesNotAllow(t *testing.T) {
	t.Parallel()
	chosen, skipped, err := choosePlays(nil, 3, false)
	if err != nil || len(skipped) != 3 || len(chosen) != len(plays)-3 {
		t.Errorf("on several machines: %d plays, skipped %q, %v", len(chosen), skipped, err)
	}
	if _, _, err := choosePlays([]string{"partition"}, 1, true); err == nil || err.Error() != "the play partition needs several nodes" {
		t.Errorf("a partition of one node: %v", err)
	}
}

func TestSlowMachineIsNotStuck(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		heldUp     time.Duration // at each look at the clients
		limit      time.Duration
		conclusive bool
	}{
		{"a client that is stuck", 0, history.StuckAfter, true},
		{"a suspended machine", time.Minute, history.StuckAfter, false},
		{"an overloaded machine", time.Second, history.StuckAfter, false},
		{"an interrupt", 0, hurry, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			clock := timesvc.NewSystem(timesvc.Skew{})
			rec := history.NewRecorder(clock, history.Setup{Partitions: 1})
			rec.AddClient(history.Client{Name: "silent", Role: history.Publisher})
			time.Sleep(time.Second)
			_, conclusive := awaitProgress(clock, rec, c.limit, func() bool { time.Sleep(c.heldUp); return false })
			r := &run{rec: rec}
			if stuck := history.Check(r.record(conclusive)).Count(history.Stuck) > 0; stuck != c.conclusive {
				t.Errorf("%s: stuck is %v", c.name, stuck)
			}
		})
	}
}

func TestOutcomeOfAnHTTPResponse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		status int
		body   string
		want   history.Outcome
	}{
		{http.StatusOK, `{"topic":"a","offset":3,"synced":"2/3"}`, history.Acknowledged},
		{http.StatusOK, `<html>`, history.Unknown},
		{http.StatusServiceUnavailable, `{"error":{"code":"NO_QUORUM"}}`, history.Refused},
		{http.StatusServiceUnavailable, `a proxy's page`, history.Unknown},
		{http.StatusGatewayTimeout, `{"error":{"code":"TIMEOUT"}}`, history.Unknown},
		{http.StatusInternalServerError, `{"error":{"code":"INTERNAL"}}`, history.Unknown},
	} {
		if got, _, err := readResponse(c.status, []byte(c.body)); got != c.want || (err == nil) != (got == history.Acknowledged) {
			t.Errorf("%d %s: %s, %v; want %s", c.status, c.body, got, err, c.want)
		}
	}
}

func TestObserverRecordsLeadersAndExits(t *testing.T) {
	t.Parallel()
	exited := func(second int64, reason string) []v1alpha1.Node {
		var n v1alpha1.Node
		n.Name, n.Status.LastTermination = "n1", &v1alpha1.Termination{Reason: reason, At: v1alpha1.MicroTime{Time: time.Unix(second, 0)}}
		return []v1alpha1.Node{n}
	}
	rec := history.NewRecorder(timesvc.NewSystem(timesvc.Skew{}), history.Setup{Partitions: 1})
	before := exited(1, "exit code 1")
	o := newObserver(nil, rec, []int{2}, before)
	o.seeGroups([]nodestatus.Group{{ID: "2", Leader: "n1", Term: 4}})
	o.seeGroups([]nodestatus.Group{{ID: "2", Leader: "n3", Term: 3}}) // a paused node
	o.seeNodes(before)
	o.seeNodes(exited(2, "killed by fault f"))
	o.seeNodes(exited(2, "killed by fault f"))
	o.seeGroups([]nodestatus.Group{{ID: "2", Leader: "n1", Term: 4}}) // a follower that has not noticed
	o.seeGroups([]nodestatus.Group{{ID: "2", Leader: "n2", Term: 5}})
	o.seeNodes(exited(3, "stopped on request (exit code 0)"))
	if o.crashed() {
		t.Error("a requested exit counts as a crash")
	}
	o.seeNodes(exited(4, "exit code 2: panic: killed by fault"))

	var leaders []string
	record := rec.Record()
	for _, l := range record.Leaders {
		leaders = append(leaders, l.Node)
	}
	if got := strings.Join(leaders, ","); got != "n1,,n2" {
		t.Errorf("the leaders are %q", got)
	}
	if len(record.Exits) != 3 || !o.crashed() {
		t.Errorf("the exits are %+v", record.Exits)
	}
}
