package topics

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/wire"
)

func TestTopicsOfTheCatalogue(t *testing.T) {
	g := newGroup(t)
	s := DefaultSpec
	by := []Annotation{PublishAnnotation}
	steps := []struct {
		name       string
		r          Request
		code       Code
		effect     Effect
		uid        uint64
		generation uint64
	}{
		{"a first publish creates it", NewCreate(TopicChange{Name: "a", Spec: s, SetAnnotations: true, Annotations: by}), OK, Created, 1, 1},
		{"another first publish finds it", NewCreate(TopicChange{Name: "a", Spec: Spec{Partitions: 9}}), OK, Unchanged, 1, 1},
		{"the same spec changes nothing", NewPut(TopicChange{Name: "a", Spec: s}), OK, Unchanged, 1, 1},
		{"another spec is another generation", NewPut(TopicChange{Name: "a", Spec: with(s, func(s *Spec) { s.Partitions = 3 })}), OK, Configured, 1, 2},
		{"partitions do not shrink", NewPut(TopicChange{Name: "a", Spec: s}), Shrink, Unchanged, 1, 2},
		{"annotations are no part of the spec", NewPut(TopicChange{Name: "a", Spec: with(s, func(s *Spec) { s.Partitions = 3 }), SetAnnotations: true}), OK, Configured, 1, 2},
		{"another topic has the next uid", NewPut(TopicChange{Name: "b", Spec: s}), OK, Created, 2, 1},
		{"delete with another uid is refused", NewDelete(Delete{Name: "a", UID: 2}), NoTopic, Unchanged, 0, 0},
		{"delete", NewDelete(Delete{Name: "a", UID: 1}), OK, Deleted, 1, 0},
		{"delete again", NewDelete(Delete{Name: "a"}), NoTopic, Unchanged, 0, 0},
		{"a new topic with its name", NewCreate(TopicChange{Name: "a", Spec: s}), OK, Created, 3, 1},
		{"not a name", NewCreate(TopicChange{Name: "a b", Spec: s}), BadTopic, Unchanged, 0, 0},
		{"a name that is too long", NewCreate(TopicChange{Name: strings.Repeat("a", 250), Spec: s}), BadTopic, Unchanged, 0, 0},
		{"no partitions", NewCreate(TopicChange{Name: "c"}), Malformed, Unchanged, 0, 0},
		{"too many partitions", NewCreate(TopicChange{Name: "c", Spec: Spec{Partitions: wire.MaxPartitions + 1}}), Malformed, Unchanged, 0, 0},
		{"a shard's command", Request{Kind: KindPublish}, Malformed, Unchanged, 0, 0},
	}
	for _, c := range steps {
		r := g.catalogue(c.r)[0]
		if r.Code != c.code || r.Effect != c.effect || r.UID != c.uid || r.Offset != c.generation {
			t.Fatalf("%s: %+v", c.name, r)
		}
	}
	var names []string
	for _, tp := range g.cat.Topics("", 10) {
		names = append(names, fmt.Sprint(tp.Name, tp.UID))
	}
	if want := []string{"a3", "b2"}; !slices.Equal(names, want) || g.cat.Len() != 2 || g.cat.nextUID != 4 {
		t.Fatalf("%v", names)
	}
	if tp, ok := g.cat.Topic(1); ok {
		t.Fatalf("%+v", tp)
	}
	if tp, ok := g.cat.Lookup("b"); !ok || tp.UID != 2 || tp.CreatedTS == 0 {
		t.Fatalf("%+v", tp)
	}
}

func with(s Spec, change func(*Spec)) Spec {
	change(&s)
	return s
}

// Only the first Form command has an effect. A node that was not running when the cluster was
// formed records its uid later, and only once.
func TestOnlyTheFirstFormIsValid(t *testing.T) {
	c := NewCatalogue()
	g := &group{t: t, cat: c}
	if r := g.catalogue(NewCreate(TopicChange{Name: "a", Spec: DefaultSpec}))[0]; r.Code != NotFormed {
		t.Fatalf("%+v", r)
	}
	if r := g.catalogue(NewEnter(Enter{Name: "n1", UID: [16]byte{1}}))[0]; r.Code != NotFormed {
		t.Fatalf("%+v", r)
	}
	form := Form{ClusterInfo: ClusterInfo{ID: [16]byte{7}, Shards: 4}, Nodes: []Node{{Name: "n1", RaftID: 1, UID: [16]byte{1}}, {Name: "n2", RaftID: 2, UID: [16]byte{}}}}
	if r := g.catalogue(NewForm(form))[0]; r.Effect != Created {
		t.Fatalf("%+v", r)
	}
	if r := g.catalogue(NewForm(Form{ClusterInfo: ClusterInfo{Shards: 9}}))[0]; r.Effect != Unchanged || r.Code != OK {
		t.Fatalf("%+v", r)
	}
	before := c.Nodes()
	for _, e := range []struct {
		name   string
		uid    byte
		code   Code
		effect Effect
	}{{"n2", 2, OK, Configured}, {"n2", 2, OK, Unchanged}, {"n2", 3, Conflict, Unchanged}, {"n1", 1, OK, Unchanged}, {"n9", 1, Conflict, Unchanged}, {"n2", 0, Malformed, Unchanged}} {
		if r := g.catalogue(NewEnter(Enter{Name: e.name, UID: [16]byte{e.uid}}))[0]; r.Code != e.code || r.Effect != e.effect {
			t.Fatalf("%+v: %+v", e, r)
		}
	}
	info, ok := c.Cluster()
	if !ok || info != form.ClusterInfo || len(c.Nodes()) != 2 || c.Nodes()[1].UID != [16]byte{2} || before[1].UID != [16]byte{} {
		t.Fatalf("%+v %+v", info, c.Nodes())
	}
	for p := range uint32(8) {
		if s := Shard(stream(6, p), 4); s != (6+p)%4 {
			t.Fatalf("partition %d is in shard %d", p, s)
		}
	}
}

// A node gets a new raft id each time its folder is replaced. Repeating the request for the same
// new folder changes nothing.
func TestReplacedFolderGetsTheNextRaftID(t *testing.T) {
	c := NewCatalogue()
	g := &group{t: t, cat: c}
	uid := func(n byte) [16]byte { return [16]byte{n} }
	if r := g.catalogue(NewReplace(Replace{"n2", uid(2), uid(3)}))[0]; r.Code != NotFormed {
		t.Fatalf("%+v", r)
	}
	g.catalogue(NewForm(Form{ClusterInfo: ClusterInfo{ID: uid(7), Shards: 4}, Nodes: []Node{{Name: "n1", RaftID: 1, UID: uid(1)}, {Name: "n2", RaftID: 2, UID: uid(2)}, {Name: "n3", RaftID: 3, UID: uid(0)}}}))
	before := c.Nodes()
	next := raftnode.Replacement(2)
	for _, step := range []struct {
		name     string
		node     string
		from, to byte
		code     Code
		effect   Effect
		id       uint64
	}{
		{"the folder that the node has", "n2", 2, 12, OK, Configured, next},
		{"the same request again", "n2", 2, 12, OK, Unchanged, next},
		{"a second new folder for the same old one", "n2", 2, 13, Conflict, Unchanged, 0},
		{"the new folder is lost too", "n2", 12, 13, OK, Configured, raftnode.Replacement(next)},
		{"an unknown node", "n9", 2, 12, Conflict, Unchanged, 0},
		{"a node that never ran", "n3", 0, 12, Malformed, Unchanged, 0},
		{"no new folder", "n1", 1, 0, Malformed, Unchanged, 0},
	} {
		r := g.catalogue(NewReplace(Replace{step.node, uid(step.from), uid(step.to)}))[0]
		if r.Code != step.code || r.Effect != step.effect || r.Offset != step.id {
			t.Errorf("%s: %+v", step.name, r)
		}
	}
	want := []Node{{Name: "n1", RaftID: 1, UID: uid(1)}, {Name: "n2", RaftID: raftnode.Replacement(next), UID: uid(13)}, {Name: "n3", RaftID: 3, UID: uid(0)}}
	if !slices.Equal(c.Nodes(), want) || before[1].RaftID != 2 {
		t.Errorf("%+v; before: %+v", c.Nodes(), before)
	}
}

// A deletion stays pending until it is confirmed, even across a restart and even if later changes
// are confirmed first.
func TestPendingChanges(t *testing.T) {
	g := newGroup(t)
	for i := range 5 {
		g.topic(fmt.Sprint("t", i), nil)
	}
	pending := func(after uint64, most int) (uids []uint64) {
		for _, c := range g.cat.Pending(after, most) {
			uids = append(uids, c.UID)
		}
		return uids
	}
	at := g.cat.Version()
	g.catalogue(NewDelete(Delete{Name: "t1"}), NewDelete(Delete{Name: "t2"}))
	g.catalogue(NewDelete(Delete{Name: "t0"}))
	again := g.topic("t0", nil)
	for _, c := range []struct {
		after uint64
		most  int
		want  []uint64
	}{{at, 9, []uint64{2, 3, 1}}, {at, 1, []uint64{2, 3}}, {at + 1, 9, []uint64{1}}, {at + 2, 9, nil}} {
		if got := pending(c.after, c.most); !slices.Equal(got, c.want) {
			t.Errorf("%d changes above %d: %v, want %v", c.most, c.after, got, c.want)
		}
	}
	if uid, ok := g.cat.Deleting("t0"); !ok || uid != 1 || g.cat.Confirmed(1) || !g.cat.Confirmed(again) {
		t.Error(uid, ok)
	}
	g.catalogue(NewConfirm(Confirm{1, at + 1}), NewConfirm(Confirm{3, at + 1}), NewConfirm(Confirm{3, at + 1}), NewConfirm(Confirm{99, 1}))
	restored := NewCatalogue()
	saved := files{}
	saved.save(t, g.cat.Checkpoint(), false)
	if err := restored.Restore(saved.reader()); err != nil {
		t.Fatal(err)
	}
	g.cat = restored
	if got := pending(0, 9); !slices.Equal(got, []uint64{2, 1}) {
		t.Errorf("%v are pending", got)
	}
	g.catalogue(NewConfirm(Confirm{2, at + 1}), NewConfirm(Confirm{1, at + 2}))
	if got := pending(0, 9); got != nil || len(g.cat.pending) != 0 || len(g.cat.byUID) != 3 || !g.cat.Confirmed(1) {
		t.Errorf("%v are pending", got)
	}
}

func TestCatalogueLeader(t *testing.T) {
	c := NewCatalogue()
	l, err := NewLeader(LeaderOptions{Machine: c, Reference: func() (int64, int64) { return 77, 0 }, Raw: func() (time.Duration, uint32) { return 0, 0 }})
	if err != nil {
		t.Fatal(err)
	}
	l.Reset(1)
	if _, err := c.Apply(Entry{Index: 1, Term: 1}); err != nil {
		t.Fatal(err)
	}
	l.Receive(n1, []Request{
		{Sequence: 1, Kind: KindForm, Body: NewForm(Form{ClusterInfo: ClusterInfo{Shards: 2}}).Body},
		{Sequence: 2, Kind: KindCreate, Body: NewCreate(TopicChange{Name: "a", Spec: DefaultSpec}).Body},
	})
	if !l.Pending() {
		t.Fatal("nothing pending")
	}
	outs, err := c.Apply(Entry{Index: 2, Term: 1, Data: l.NextEntry(1)})
	if err != nil || len(outs) != 2 || outs[1].Effect != Created {
		t.Fatal(outs, err)
	}
	if tp, _ := c.Lookup("a"); tp.CreatedTS != 78 {
		t.Fatalf("%+v", tp)
	}
	l.Tick()
	if l.Pending() {
		t.Fatal("a Clock is due in the catalogue")
	}
}
