package topics

import (
	"fmt"
	"testing"
)

func TestWithheldNames(t *testing.T) {
	c := newLeadingCatalogue(t)
	c.mayRaise = true
	withhold := func(name string) Request { return NewWithhold(Withhold{name, "why"}) }
	create := func(name string) Request { return NewCreate(TopicChange{Name: name, Spec: DefaultSpec}) }
	check := func(when string, want map[string]bool) {
		t.Helper()
		restored := NewCatalogue()
		if err := restored.Restore(SnapshotRecords(wholeSnapshot(c.cat))); err != nil {
			t.Fatal(err)
		}
		for name, want := range want {
			_, applied := c.cat.Withheld(name)
			if reason, saved := restored.Withheld(name); applied != want || saved != want || want && reason != "why" {
				t.Errorf("%s: %s is withheld: %v; after a restart: %v, %q", when, name, applied, saved, reason)
			}
		}
	}
	c.write(NewForm(Form{ClusterInfo: ClusterInfo{Shards: 1}}), NewRaise(Raise{Level: KafkaLevel - 1}), withhold("a"))
	check("below the level", map[string]bool{"a": false})
	c.write(NewRaise(Raise{Level: KafkaLevel}), create("b"), withhold("a"), withhold("b"))
	check("withheld", map[string]bool{"a": true, "b": false})

	c.write(create("a"))
	delta := c.cat.Checkpoint()
	delta.Sort()
	if key, _, deleted := delta.Record(delta.Len() - 1); key[0] != stateWithheld || !deleted {
		t.Errorf("the checkpoint does not delete the empty list: its last key is %x", key)
	}
	check("created", map[string]bool{"a": false})

	for i := range maxWithheld + 1 {
		c.write(withhold(fmt.Sprint("t", i)))
	}
	check("too many", map[string]bool{"t0": false, "t1": true})
}

func TestGoldenWithholdEntry(t *testing.T) {
	data := AppendCommand(beginEntry(nil, KafkaLevel, 1_234_567), Command{Kind: KindWithhold, Session: ForwardingSession{3, 7}, Sequence: 1,
		Stamp: Stamp{TS: 1795341600000000, Eps: 5, Lamport: 100}, Body: NewWithhold(Withhold{"orders", "why"}).Body})
	golden(t, "entry-withhold.hex", data, "a level never changes: put the new format behind the next one")
}
