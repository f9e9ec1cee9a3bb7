package history

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// rows returns the rows of tableStory with these numbers, which are also their offsets.
func rows(numbers ...int) (list []Row) {
	for _, n := range numbers {
		list = append(list, Row{Change(n), uint64(n), stampAt(uint64(n))})
	}
	return list
}

// tableStory adds a compacted topic to story. Message 6 deletes the key of message 0, message 8
// replaces message 2, and message 5 is another tombstone. Only message 9 follows the healing.
func tableStory() *Record {
	r := story()
	r.Clients = append(r.Clients, Client{Name: "compaction", Role: Cleaner})
	r.Table.Topic = "t-keys"
	for i := range uint64(10) {
		at := time.Duration(i*12) * ms
		r.Table.Writes = append(r.Table.Writes, Write{Span{at, at + ms}, Acknowledged, wire.Ack{Offset: i, Stamp: stampAt(i)}})
	}
	r.Table.Replays = []Replay{
		{Span: Span{200 * ms, 201 * ms}, Node: "n1", Next: 10, Rows: rows(0, 1, 2, 3, 4, 5, 6, 7, 8, 9)},
		{Span: Span{time.Second, 2 * time.Second}, Node: "n2", Next: 10, Rows: rows(1, 3, 4, 5, 6, 7, 8, 9)},
		{Span: Span{20 * time.Second, 21 * time.Second}, Node: "n1", Next: 10, Rows: rows(1, 3, 4, 7, 8, 9), Final: true},
		{Span: Span{21 * time.Second, 22 * time.Second}, Node: "n2", Next: 10, Rows: rows(1, 3, 4, 7, 8, 9), Final: true},
	}
	return r
}

func TestReplaysOfTheCompactedTopic(t *testing.T) {
	t.Parallel()
	if res := Check(tableStory()); res.Verdict != Pass || !res.Findings[Compaction].Checked {
		t.Fatalf("%s: %+v", res.Reason, res.Violations)
	}
	for want, change := range map[string]func(*Table){
		"lacks the latest value of key often-1, at offset 8": func(t *Table) { t.Replays[1].Rows = rows(1, 2, 3, 4, 5, 6, 7, 9) },
		"lacks the tombstone of key often-0":                 func(t *Table) { t.Replays[1].Rows = rows(1, 3, 4, 5, 7, 8, 9) },
		"has key often-0 at offset 0, which was deleted":     func(t *Table) { t.Replays[3].Rows, t.Replays[3].Final = rows(0, 1, 3, 4, 7, 8, 9), false },
		"has kept other messages than n1":                    func(t *Table) { t.Replays[3].Rows = rows(1, 3, 4, 5, 7, 8, 9) },
		"lacks its last message":                             func(t *Table) { t.Replays[1].Next = 11 },
		"ends before offset 9":                               func(t *Table) { t.Replays[1].Rows, t.Replays[1].Next = rows(1, 3, 4, 5, 6, 7, 8), 9 },
		"with ts 7 that was at offset 1 with ts 101":         func(t *Table) { t.Replays[1].Rows[0].Stamp.TS = 7 },
		"at offset 2 with ts 101 that was at offset 1":       func(t *Table) { t.Replays[1].Rows[0].Offset = 2 },
		"has offset 1 after offset 3":                        func(t *Table) { t.Replays[1].Rows = rows(3, 1, 4, 5, 6, 7, 8, 9) },
		"at offset 0 that is damaged":                        func(t *Table) { t.Replays[0].Rows[0].Change = -1 },
		"at offset 2 that is damaged, or was never accepted": func(t *Table) { t.Writes[2].Outcome = Refused },
	} {
		r := tableStory()
		change(&r.Table)
		if res := Check(r); !slices.Equal(violated(res), []Property{Compaction}) || !strings.Contains(res.Violations[0].Text, want) {
			t.Errorf("%s: %s: %+v", want, res.Reason, res.Violations)
		}
	}
}

func TestAValueMayBeReplacedDuringAReplay(t *testing.T) {
	t.Parallel()
	r := tableStory()
	// The replay ends before message 8, which replaces message 2 while the replay runs.
	r.Table.Replays[0] = Replay{Span: Span{90 * ms, 300 * ms}, Node: "n1", Next: 8, Rows: rows(1, 3, 4, 5, 6, 7)}
	if res := Check(r); res.Verdict != Pass {
		t.Errorf("%s: %+v", res.Reason, res.Violations)
	}
	if r.Table.Replays[0].End = 91 * ms; Check(r).Count(Compaction) != 1 {
		t.Error("a value may be missing before it was replaced")
	}
}

func TestOldValuesMustGo(t *testing.T) {
	t.Parallel()
	r := tableStory()
	r.Table.Replays = r.Table.Replays[:1]
	if res := Check(r); !slices.Equal(violated(res), []Property{Stuck}) || !strings.HasPrefix(res.Violations[0].Text, "compaction made no progress") {
		t.Errorf("%s: %+v", res.Reason, res.Violations)
	}
}

func TestNoVerdictWithoutFinalReplays(t *testing.T) {
	t.Parallel()
	r := tableStory()
	r.Table.Err = errors.New("not read")
	if res := Check(r); res.Verdict != NoVerdict || res.Reason != "not read" {
		t.Errorf("%s: %s", res.Verdict, res.Reason)
	}
}

func TestRowOfNoticesOtherContent(t *testing.T) {
	t.Parallel()
	for c := range Change(7) {
		intact := wire.Message{ID: c.ID(), Key: []byte(c.Key()), Value: c.Value(), RecordFields: wire.RecordFields{Null: c.Deletes()}}
		if got := RowOf(&intact).Change; got != c {
			t.Errorf("message %d is taken for %d", c, got)
		}
		for i, change := range []func(*wire.Message){
			func(m *wire.Message) { m.Null = !m.Null }, func(m *wire.Message) { m.Key = nil },
			func(m *wire.Message) { m.ID = nil }, func(m *wire.Message) { m.Value = []byte("x") },
		} {
			m := intact
			if change(&m); RowOf(&m).Change >= 0 {
				t.Errorf("message %d: change %d is not noticed", c, i)
			}
		}
	}
}
