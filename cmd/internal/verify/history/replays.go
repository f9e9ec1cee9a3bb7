package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/wiber/wiber/topics/wire"
)

// tableChecker checks the replays of a Table against its writes.
type tableChecker struct {
	*checker
	places map[Change]Row      // where each message is, according to its receipt or the first replay with it
	byKey  map[string][]Change // the messages that were not refused
}

func (c *checker) checkTable() {
	t := tableChecker{c, map[Change]Row{}, map[string][]Change{}}
	for i, w := range c.Table.Writes {
		change := Change(i)
		if w.Outcome != Refused {
			t.byKey[change.Key()] = append(t.byKey[change.Key()], change)
		}
		if w.Outcome == Acknowledged && w.Ack.Offset != wire.NoOffset {
			t.places[change] = Row{change, w.Ack.Offset, w.Ack.Stamp}
		}
	}
	if err := c.Table.Err; err != nil {
		c.incomplete = cmp.Or(c.incomplete, err.Error())
	}
	for i := range c.Table.Replays {
		t.checkRows(&c.Table.Replays[i])
	}
	var final *Replay
	for i := range c.Table.Replays {
		r := &c.Table.Replays[i]
		t.checkKeys(r)
		if !r.Final {
			continue
		}
		if final != nil && !slices.Equal(final.Rows, r.Rows) {
			t.violation(r, fmt.Sprintf("has kept other messages than %s: %d and %d", final.Node, len(r.Rows), len(final.Rows)))
		}
		final = r
	}
}

// checkRows checks that each message is as it was written, and that the replay reaches the end.
func (t tableChecker) checkRows(r *Replay) {
	var next uint64
	for _, row := range r.Rows {
		place, known := t.places[row.Change]
		switch {
		case !t.Table.wasSent(row.Change) || t.Table.Writes[row.Change].Outcome == Refused:
			t.violation(r, fmt.Sprintf("has a message at offset %d that is damaged, or was never accepted", row.Offset))
		case row.Offset < next:
			t.violation(r, fmt.Sprintf("has offset %d after offset %d", row.Offset, next-1), row.Change)
		case known && (place.Offset != row.Offset || place.Stamp.TS != 0 && place.Stamp != row.Stamp):
			t.violation(r, fmt.Sprintf("has a message at offset %d with ts %d that was at offset %d with ts %d", row.Offset, row.Stamp.TS, place.Offset, place.Stamp.TS), row.Change)
		default:
			t.places[row.Change] = row
		}
		next = row.Offset + 1
	}
	// The last message can go only if a later one was written during the replay.
	if next < r.Next && !t.mayFollow(r, slices.Concat(slices.Collect(maps.Values(t.byKey))...)) {
		t.violation(r, fmt.Sprintf("lacks its last message, at offset %d", r.Next-1))
	}
}

// mayFollow reports whether one of the messages may have been stored behind a replay's end before
// the replay was over.
func (t tableChecker) mayFollow(r *Replay, changes []Change) bool {
	return slices.ContainsFunc(changes, func(c Change) bool {
		place, known := t.places[c]
		return t.Table.Writes[c].Start <= r.End && (!known || place.Offset >= r.Next)
	})
}

// checkKeys checks that a replay gives each key its latest value.
func (t tableChecker) checkKeys(r *Replay) {
	seen := map[string]Row{}
	for _, row := range r.Rows {
		if t.Table.wasSent(row.Change) {
			seen[row.Key()] = row
		}
	}
	for _, key := range slices.Sorted(maps.Keys(t.byKey)) {
		changes := t.byKey[key]
		latest := Row{Change: -1}
		for _, c := range changes {
			place, known := t.places[c]
			switch w := &t.Table.Writes[c]; {
			case !known:
			case place.Offset >= r.Next && w.Outcome == Acknowledged && w.End < r.Start:
				t.violation(r, fmt.Sprintf("ends before offset %d, which was acknowledged earlier", place.Offset), c)
			case place.Offset < r.Next && (latest.Change < 0 || place.Offset > latest.Offset):
				latest = place
			}
		}
		got, has := seen[key]
		if latest.Change < 0 || has && got.Offset >= latest.Offset || t.mayFollow(r, changes) {
			continue
		}
		switch {
		case !latest.Deletes():
			t.violation(r, fmt.Sprintf("lacks the latest value of key %s, at offset %d", key, latest.Offset), latest.Change)
		case r.End-t.Table.Writes[latest.Change].Start < KeepTombstones:
			t.violation(r, fmt.Sprintf("lacks the tombstone of key %s at offset %d, which is younger than %s", key, latest.Offset, KeepTombstones), latest.Change)
		case has && !got.Deletes() && r.End-r.Start < KeepTombstones:
			t.violation(r, fmt.Sprintf("has key %s at offset %d, which was deleted at offset %d", key, got.Offset, latest.Offset), got.Change, latest.Change)
		}
	}
}

func (t tableChecker) violation(r *Replay, text string, involved ...Change) {
	t.report(Compaction, r.End, func() (string, []Operation) {
		var operations []Operation
		for _, c := range involved {
			w := &t.Table.Writes[c]
			operations = append(operations, Operation{w.Span, "compaction", fmt.Sprintf("publish message %d with key %s: %s", c, c.Key(), w.Outcome)})
		}
		return fmt.Sprintf("the compacted topic on %s %s", r.Node, text), append(operations, replayed(r))
	})
}

func replayed(r *Replay) Operation {
	return Operation{r.Span, "compaction", fmt.Sprintf("read the compacted topic on %s: %d messages below offset %d", r.Node, len(r.Rows), r.Next)}
}
