package topics

import (
	"io"
	"slices"
	"testing"
)

// copyState restores a full checkpoint of one state machine into another.
func copyState(t *testing.T, p *Checkpoint, restore func(func() (key, value []byte, err error)) error) {
	t.Helper()
	p.Sort()
	i := 0
	err := restore(func() (key, value []byte, err error) {
		for deleted := true; deleted; i++ {
			if i == p.Len() {
				return nil, nil, io.EOF
			}
			key, value, deleted = p.Record(i)
		}
		return key, value, nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestRecoveredGivesUpTheLostFolders(t *testing.T) {
	c := scaledCatalogue(t, "a", "b", "c")
	r := Recovered{Number: 1, TargetVersion: 6, Nodes: []Node{
		{Name: "a", RaftID: 1}, {Name: "b", RaftID: 2, UID: [16]byte{2}, Address: Address{Host: "b.example"}},
		{Name: "c", RaftID: 3 + replacement}, {Name: "d", RaftID: 4, UID: [16]byte{4}},
	}}
	for range 2 {
		c.expect(OK, NewRecovered(r))
		c.hasNodes("a:10001:joining b:2:member c:20003:joining d:4:joining")
	}
	restored := NewCatalogue()
	copyState(t, c.cat.Checkpoint(), restored.Restore)
	l := restored.Layout()
	if l.Recovery != 1 || l.Target.Version != 7 || !slices.Equal(l.Target.Voters, []uint64{2, 4}) || len(l.Moving) != 3 || l.Nodes[1].Address.Host != "b.example" {
		t.Errorf("%+v", l)
	}
	c.expect(OK, NewEnter(Enter{"a", [16]byte{9}}))

	c.expect(Malformed, NewRecovered(Recovered{Number: 2, Nodes: r.Nodes[:1]})) // no survivor
	c.expect(Malformed, NewRecovered(Recovered{Number: 2, Nodes: r.Nodes[1:]})) // the numbers do not match
}

// The shard has all entries, but the catalogue has lost its last ones.
func TestRecoveredRepeatsWhatOnlyShardsKnow(t *testing.T) {
	g := newGroup(t)
	g.leader.o.Level = func() Level { return LayoutLevel }
	publish := func(uid uint64, partition uint32) Result { return g.publish(g.message(stream(uid, partition), "m")) }
	kept, widened, deleted := g.topic("kept", nil), g.topic("widened", nil), g.topic("deleted", nil)
	for _, uid := range []uint64{kept, widened, deleted} {
		publish(uid, 0)
	}
	survivor := NewCatalogue()
	copyState(t, g.cat.Checkpoint(), survivor.Restore)

	g.topic("widened", func(s *Spec) { s.Partitions = 3 })
	g.catalogue(NewDelete(Delete{Name: "deleted"}))
	g.settle()
	orphan := g.topic("orphan", nil)
	publish(orphan, 0)
	publish(widened, 2)

	var applied, logged Traces
	shard := NewBroker()
	copyState(t, g.broker.Checkpoint(), shard.Restore)
	applied.AddState(shard, survivor)
	for _, e := range g.log.entries {
		logged.AddEntry(e.Data, survivor)
	}
	applied.Merge(Traces{})
	logged.Merge(Traces{})
	if len(applied.Topics) != 3 || !slices.Equal(applied.Topics, logged.Topics) || applied.CatalogueIndex != g.catIdx || logged.CatalogueIndex != g.catIdx {
		t.Fatalf("the state has %+v, and the log %+v", applied, logged)
	}

	*g.cat = *survivor
	data := RecoveredEntry(NewRecovered(Recovered{Number: 1, Nodes: []Node{{Name: "a", RaftID: 1, UID: [16]byte{1}}}, Topics: applied.Topics}).Body)
	for ; g.cat.Version() < applied.CatalogueIndex; data = nil {
		if _, err := g.cat.Apply(Entry{Index: g.cat.Version() + 1, Term: 1, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	g.settle()
	if _, ok := g.cat.Lookup("deleted"); ok || !slices.Equal(g.broker.topicUIDs(), []uint64{kept, widened}) {
		t.Errorf("the deleted topic exists: %v; the shard has %v", ok, g.broker.topicUIDs())
	}
	if r := publish(widened, 2); r.Code != OK || r.Offset != 1 {
		t.Errorf("a publish to an added partition: %+v", r)
	}
	if uid := g.topic("orphan", nil); uid <= orphan {
		t.Errorf("a new topic has the uid %d, and a lost one had %d", uid, orphan)
	}
}

func FuzzRecovered(f *testing.F) {
	f.Add(NewRecovered(Recovered{Number: 1, Nodes: []Node{{Name: "a", RaftID: 1, UID: [16]byte{1}}},
		Topics: []TopicTrace{{UID: 1, Generation: 5, Partitions: 2}, {UID: 9, Partitions: 1}}}).Body)
	f.Fuzz(func(t *testing.T, body []byte) {
		c := scaledCatalogue(t, "a", "b")
		c.expect(OK, NewCreate(TopicChange{Name: "orders", Spec: DefaultSpec}))
		c.write(Request{Kind: KindRecovered, Body: body})
		copyState(t, c.cat.Checkpoint(), NewCatalogue().Restore)
	})
}
