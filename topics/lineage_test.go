package topics

import (
	"reflect"
	"testing"
)

// history returns a shard that has applied an entry for each pair of term and timestamp. The
// timestamp 0 stands for the empty entry with which a term begins.
func history(t *testing.T, level Level, entries ...[2]uint64) *Broker {
	t.Helper()
	b := NewBroker()
	for i, e := range entries {
		var data []byte
		if e[1] != 0 {
			data = AppendCommand(nil, Command{Kind: KindRefused, Stamp: Stamp{TS: e[1]}, Body: encode(&refused{Code: Conflict})})
			data[0] = level.Formats().Entry
		}
		if _, err := b.Apply(Entry{Index: uint64(i + 1), Term: e[0], Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	return b
}

func TestDescent(t *testing.T) {
	type log = [][2]uint64
	own := log{{1, 10}, {3, 0}, {3, 30}, {3, 31}}
	point := history(t, LineageLevel, own...).PointAt(4)
	for name, c := range map[string]struct {
		log  log
		want Descent
	}{
		"the same entries":            {own, Descends},
		"further terms":               {append(own[:4:4], [2]uint64{4, 0}, [2]uint64{4, 40}), Descends},
		"behind in the same term":     {own[:3], Undecided},
		"behind its first change":     {own[:2], Undecided},
		"behind in an earlier term":   {own[:1], Undecided},
		"nothing applied":             {nil, Undecided},
		"the term ends earlier":       {log{{1, 10}, {3, 0}, {3, 30}, {4, 0}, {4, 40}}, Forked},
		"a shorter log, a later term": {log{{1, 10}, {4, 0}}, Forked},
		"an earlier term":             {log{{1, 10}, {2, 0}, {2, 30}, {2, 31}}, Forked},
		"the term is repeated":        {log{{1, 10}, {3, 0}, {3, 50}, {3, 51}}, Forked},
		"a shorter, repeated term":    {log{{1, 10}, {3, 0}, {3, 50}}, Forked},
		"an earlier term is repeated": {log{{1, 11}, {3, 0}, {3, 30}, {3, 31}}, Forked},
	} {
		if got := history(t, LineageLevel, c.log...).Descent(point); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
	if got := history(t, 2, own...).Descent(point); got != Forked {
		t.Errorf("the raise of the level is lost: %d", got)
	}
	if got := history(t, LineageLevel, own...).Descent(Point{Index: 4, Term: 3}); got != Descends {
		t.Errorf("a point without a lineage: %d", got)
	}
}

func TestLineageIsLimitedAndSaved(t *testing.T) {
	var entries [][2]uint64
	for term := range uint64(maxMarks + 10) {
		entries = append(entries, [2]uint64{term + 1, term + 1})
	}
	b := history(t, LineageLevel, entries...)
	if got := b.Descent(history(t, LineageLevel, entries[:5]...).PointAt(5)); got != Descends {
		t.Errorf("a replica that is behind the oldest mark: %d", got)
	}
	for range 2 {
		b.ForgetCheckpoints()
		restored := NewBroker()
		if err := restored.Restore(SnapshotRecords(b.Checkpoint().Snapshot())); err != nil || !reflect.DeepEqual(restored.lineage, b.lineage) {
			t.Errorf("%d of %d marks are restored: %v", len(restored.lineage.marks), len(b.lineage.marks), err)
		}
	}
	if marks := history(t, 2, entries[:5]...).lineage.marks; marks != nil {
		t.Errorf("level 2 has marks: %v", marks)
	}
}

func FuzzLineageCheck(f *testing.F) {
	f.Add((&LineageCheck{Point{1, 2, 3}, Forked}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := DecodeLineageCheck(b); err == nil {
			if again, err := DecodeLineageCheck(c.Encode()); err != nil || again != c {
				t.Errorf("%+v becomes %+v: %v", c, again, err)
			}
		}
	})
}
