package topics

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// scaledCatalogue is a catalogue of level 4 that was formed from the named nodes, with two shards.
func scaledCatalogue(t *testing.T, names ...string) *leadingCatalogue {
	c := newLeadingCatalogue(t)
	c.mayRaise = true
	f := Form{ClusterInfo: ClusterInfo{Shards: 2}}
	for i, name := range names {
		f.Nodes = append(f.Nodes, Node{Name: name, RaftID: uint64(i + 1), UID: [16]byte{byte(i + 1)}})
	}
	c.expect(OK, NewForm(f))
	c.expect(OK, NewRaise(Raise{Level: LayoutLevel}))
	return c
}

func (c *leadingCatalogue) expect(want Code, r Request) {
	c.t.Helper()
	if _, codes := c.write(r); !slices.Equal(codes, []Code{want}) {
		c.t.Fatalf("a command of kind %d has the results %v, want %v", r.Kind, codes, want)
	}
}

func layoutOf(revision uint64, names ...string) Request {
	l := LayoutChange{Revision: revision}
	for i, name := range names {
		l.Nodes = append(l.Nodes, WantedNode{name, Address{Host: name + ".example", Port: uint16(9101 + i), PeerPort: 2, HTTPPort: 3, KafkaPort: 4, KafkaAdvertise: "k:5"}})
	}
	return NewLayout(l)
}

func (c *leadingCatalogue) place(want Code, voters ...uint64) {
	c.t.Helper()
	l := c.cat.Layout()
	c.expect(want, NewPlace(Place{l.Revision, Target{l.Target.Version + 1, voters}}))
}

func (c *leadingCatalogue) moved(groups ...uint32) {
	c.t.Helper()
	for _, g := range groups {
		c.expect(OK, NewMoved(Moved{g, c.cat.Layout().Target.Version}))
	}
}

func (c *leadingCatalogue) hasNodes(want string) {
	c.t.Helper()
	var got []string
	for _, n := range c.cat.Nodes() {
		got = append(got, fmt.Sprintf("%s:%x:%s", n.Name, n.RaftID, n.State))
	}
	if strings.Join(got, " ") != want {
		c.t.Fatalf("the nodes are %v, want %s", got, want)
	}
}

func TestNodesJoinLeaveAndReturn(t *testing.T) {
	c := scaledCatalogue(t, "a")
	c.expect(OK, layoutOf(1, "c", "a", "b"))
	c.hasNodes("a:1:member c:2:joining b:3:joining")
	c.place(Conflict, 1, 2, 3) // the new nodes have no folders yet
	c.expect(OK, NewEnter(Enter{"c", [16]byte{2}}))
	c.expect(OK, NewEnter(Enter{"b", [16]byte{3}}))
	c.place(OK, 1, 2, 3)
	c.moved(2, 0, 0)
	c.hasNodes("a:1:member c:2:joining b:3:joining")
	c.moved(1)
	c.hasNodes("a:1:member c:2:member b:3:member")

	c.expect(OK, layoutOf(5, "b"))
	c.hasNodes("a:1:leaving c:2:leaving b:3:member")
	c.place(OK, 3)
	c.expect(Conflict, NewMoved(Moved{0, 1}))
	c.moved(0, 1, 2)
	c.hasNodes("a:10001:removed c:10002:removed b:3:member")
	c.expect(Conflict, NewEnter(Enter{"a", [16]byte{9}}))
	c.place(Conflict, 1, 3)

	c.expect(OK, layoutOf(6, "a", "b"))
	c.expect(OK, NewEnter(Enter{"a", [16]byte{9}}))
	c.hasNodes("a:10001:joining c:10002:removed b:3:member")
	if got := c.cat.Layout().Founders; got != 1 {
		t.Errorf("the cluster was formed from one node, but has %d founders", got)
	}
}

func TestLeavingNodeThatIsWantedAgainKeepsItsRaftID(t *testing.T) {
	c := scaledCatalogue(t, "a", "b", "c")
	c.expect(OK, layoutOf(1, "a"))
	c.place(OK, 1)
	c.moved(1, 2)
	c.expect(OK, layoutOf(2, "a", "b", "c"))
	c.moved(0)
	c.hasNodes("a:1:member b:2:joining c:3:joining")
}

func TestOutdatedLayoutsAndTargetsAreRefused(t *testing.T) {
	c := scaledCatalogue(t, "a", "b", "c")
	c.place(Conflict, 1)
	c.expect(OK, layoutOf(2, "a", "b"))
	c.expect(OK, layoutOf(2, "a", "b"))
	c.expect(Conflict, layoutOf(2, "a"))
	c.expect(Conflict, layoutOf(1, "a", "b", "c"))
	c.expect(Malformed, layoutOf(3))
	c.expect(Malformed, layoutOf(3, "a", "a"))
	c.expect(Conflict, NewPlace(Place{1, Target{1, []uint64{1, 2}}}))
	c.expect(Conflict, NewPlace(Place{2, Target{2, []uint64{1, 2}}}))
	c.place(Malformed, 2, 1)
	c.hasNodes("a:1:member b:2:member c:3:leaving")

	c.expect(OK, NewAssign(Target{2, []uint64{1, 2}}))
	c.expect(Conflict, NewAssign(Target{1, []uint64{1}}))
	c.expect(Conflict, NewSettled(1))
	c.expect(OK, NewSettled(2))
	c.expect(Conflict, NewAssign(Target{2, []uint64{1, 2}}))
	if got, want := c.cat.Assignment(), (Assignment{Target{2, []uint64{1, 2}}, true}); !reflect.DeepEqual(got, want) {
		t.Errorf("the assignment is %+v, want %+v", got, want)
	}
}

func movingCatalogue(t *testing.T) *Catalogue {
	c := scaledCatalogue(t, "a", "b")
	c.expect(OK, layoutOf(7, "a", "c"))
	c.place(OK, 1)
	c.moved(1)
	c.expect(OK, NewAssign(c.cat.Layout().Target))
	c.expect(OK, NewSettled(1))
	return c.cat
}

func TestLayoutSurvivesACheckpoint(t *testing.T) {
	cat, restored := movingCatalogue(t), NewCatalogue()
	p, i := cat.Checkpoint(), 0
	p.Sort()
	var records []byte
	err := restored.Restore(func() (key, value []byte, err error) {
		if i == p.Len() {
			return nil, nil, io.EOF
		}
		key, value, _ = p.Record(i)
		if i++; key[0] == stateLayout || key[0] == stateAssigned {
			records = slices.Concat(records, key, value)
		}
		return key, value, nil
	})
	if err != nil || !reflect.DeepEqual(restored.Layout(), cat.Layout()) || !reflect.DeepEqual(restored.Assignment(), cat.Assignment()) {
		t.Errorf("restored %+v and %+v (%v), want %+v and %+v", restored.Layout(), restored.Assignment(), err, cat.Layout(), cat.Assignment())
	}
	golden(t, "state-layout.hex", records, "a level never changes: put the new format behind the next one")
}

func layoutRequests() []Request {
	target := Target{3, []uint64{1, 2 + replacement}}
	return []Request{layoutOf(2, "a", "b"), NewPlace(Place{2, target}), NewAssign(target), NewSettled(3), NewMoved(Moved{1, 3})}
}

func TestGoldenLayoutEntry(t *testing.T) {
	data := beginEntry(nil, LayoutLevel, 1_234_567)
	for i, r := range layoutRequests() {
		data = AppendCommand(data, Command{Kind: r.Kind, Session: ForwardingSession{3, 7}, Sequence: uint64(i + 1),
			Stamp: Stamp{TS: 1795341600000000, Eps: 5, Lamport: 100}, Body: r.Body})
	}
	golden(t, "entry-v12.hex", data, "a level never changes: put the new format behind the next one")
}

func FuzzLayout(f *testing.F) {
	for _, r := range layoutRequests() {
		f.Add(r.Body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, into := range []fields{new(LayoutChange), new(Place), new(Target), new(settled), new(Moved)} {
			if decode(body, into) == nil && !slices.Equal(encode(into), body) {
				t.Fatalf("%+v is encoded differently", into)
			}
		}
		for _, into := range []stateRecord{&Layout{Nodes: make([]Node, 2)}, new(Assignment)} {
			in, out := coder{b: body, decoding: true}, coder{}
			if into.value(&in); in.end("") == nil {
				if into.value(&out); !slices.Equal(out.b, body) {
					t.Fatalf("%+v is encoded differently", into)
				}
			}
		}
	})
}
