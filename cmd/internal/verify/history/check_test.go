package history

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

const ms = time.Millisecond

// The clients of the story.
const (
	producer = iota
	publisher
	reader
	subscriber
	group
)

func stampAt(offset uint64) wire.Stamp { return wire.Stamp{TS: 100 + offset, Eps: -1, Lamport: offset} }

func messageAt(offset uint64, client, number int) Message {
	return Message{Key: Key{client, number}, Offset: offset, Stamp: stampAt(offset)}
}

func acknowledged(client, number int, start, end time.Duration, offset uint64) Publish {
	return Publish{Key: Key{client, number}, Span: Span{start * ms, end * ms}, Outcome: Acknowledged,
		Receipt: wire.Receipt{Topic: "t", Ack: wire.Ack{Offset: offset, Stamp: stampAt(offset), Term: 2, Index: 8 + offset}}}
}

// story returns a correct record with one partition. Its readers stop at offset 3, so a case can
// change the later messages without also violating the property delivery.
func story() *Record {
	again := acknowledged(publisher, 2, 130, 131, 3)
	again.Again, again.Receipt.Duplicate, again.Receipt.Synced = true, true, 3
	r := &Record{
		Setup: Setup{Topic: "t", Partitions: 1, Nodes: []string{"n1", "n2", "n3"}, WantFaults: true},
		Clients: []Client{
			{Name: "producer", Role: Producer}, {Name: "publisher", IDs: true},
			{Name: "reader", Role: Reader}, {Name: "subscriber", Role: Subscriber}, {Name: "group", Role: Group},
		},
		Publishes: []Publish{
			0: acknowledged(producer, 0, 1, 5, 0),
			1: acknowledged(producer, 1, 2, 6, 1),
			2: {Key: Key{publisher, 0}, Span: Span{7 * ms, 8 * ms}},
			3: {Key: Key{publisher, 1}, Span: Span{9 * ms, 10 * ms}, Outcome: Refused},
			4: acknowledged(publisher, 2, 101, 102, 3),
			5: acknowledged(producer, 2, 120, 125, 4),
			6: acknowledged(producer, 3, 121, 126, 5),
			7: again,
			8: {Key: Key{producer, 4}, Span: Span{Start: 140 * ms}},
			9: {Key: Key{producer, 5}, Span: Span{Start: 141 * ms}},
		},
		Reads: []Read{{reader, Span{20 * ms, 21 * ms}, "n1", 0, 3}, {reader, Span{22 * ms, 23 * ms}, "n2", 0, 3}, {reader, Span{110 * ms, 111 * ms}, "n3", 0, 4}},
		Commits: []Commit{
			{group, Span{30 * ms, 31 * ms}, 0, 2, Acknowledged}, {group, Span{112 * ms, 113 * ms}, 0, 4, Acknowledged},
		},
		Lookups: []Lookup{{group, Span{3 * ms, 4 * ms}, 0, -1}, {group, Span{114 * ms, 115 * ms}, 0, 4}},
		Faults:  []Fault{{Span: Span{50 * ms, 99 * ms}, Action: "Kill", Nodes: []string{"n1"}, Effective: true}},
		Leaders: []Leader{{1 * ms, 0, "n1"}, {50 * ms, 0, ""}, {60 * ms, 0, "n2"}},
		Exits:   []Exit{{At: 50 * ms, Node: "n1", Killed: true}},
		Healed:  100 * ms, End: time.Minute,
	}
	log := []Message{
		messageAt(0, producer, 0), messageAt(1, producer, 1), messageAt(2, publisher, 0), messageAt(3, publisher, 2),
		messageAt(4, producer, 2), messageAt(5, producer, 3), messageAt(6, producer, 4), messageAt(7, producer, 5),
	}
	for _, node := range r.Nodes {
		r.Logs = append(r.Logs, Log{Node: node, Messages: slices.Clone(log)})
	}
	for _, client := range []int{subscriber, group} { // deliveries 0 to 3, and 4 to 7
		for _, m := range log[:4] {
			r.Deliveries = append(r.Deliveries, Delivery{client, 105 * ms, m})
		}
	}
	return r
}

// inLogs returns a change of the messages of all replicas.
func inLogs(change func([]Message) []Message) func(*Record) {
	return func(r *Record) {
		for i := range r.Logs {
			r.Logs[i].Messages = change(r.Logs[i].Messages)
		}
	}
}

func store(client, number int) func(*Record) {
	return inLogs(func(m []Message) []Message { return append(m, messageAt(8, client, number)) })
}

func swapLastTwo(m []Message) []Message {
	m[6].Key, m[7].Key = m[7].Key, m[6].Key
	return m
}

func violated(res *Result) (found []Property) {
	for p := range Properties {
		if res.Count(p) > 0 {
			found = append(found, p)
		}
	}
	return found
}

func TestEachPropertyIsViolatedAlone(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		want   Property
		text   string
		change func(*Record)
	}{
		{Lost, "0.3 was acknowledged at 0@5 but is missing on n1, n2, n3", inLogs(func(m []Message) []Message { return m[:5] })},
		{Lost, "at 0@7 but is at 0@5", func(r *Record) { r.Publishes[6].Receipt.Offset = 7 }},
		{Lost, "at 9@5 but is at 0@5", func(r *Record) { r.Publishes[6].Receipt.Partition = 9 }},
		{Lost, `of topic "u"`, func(r *Record) { r.Publishes[6].Receipt.Topic = "u" }},
		{Lost, "with the stamp", func(r *Record) { r.Publishes[6].Receipt.Lamport = 9 }},
		{Lost, "an unknown offset of partition 0 but is at", func(r *Record) { r.Publishes[6].Receipt.Offset = wire.NoOffset }},
		{Lost, "an unknown offset of partition 0 but is missing", func(r *Record) {
			r.Publishes[6].Receipt.Offset, r.Publishes[6].Receipt.Duplicate = wire.NoOffset, true
			inLogs(func(m []Message) []Message { return m[:5] })(r)
		}},
		{Duplicate, "0.1 is stored at 0@1 and again at 0@8", store(producer, 1)},
		{Duplicate, "does not report a duplicate", func(r *Record) { r.Publishes[7].Receipt.Duplicate = false }},
		{Duplicate, "differs", func(r *Record) { r.Publishes[7].Receipt.Offset++ }},
		{Duplicate, "differs", func(r *Record) { r.Publishes[7].Receipt.TS++ }},
		{Duplicate, "differs", func(r *Record) { r.Publishes[7].Receipt.Term++ }},
		{Duplicate, "differs", func(r *Record) { r.Publishes[7].Receipt.Index++ }},
		{Phantom, "1.1 was refused, but is stored at 0@8", store(publisher, 1)},
		{Phantom, "message 1.7, which no client sent", store(publisher, 7)},
		{Phantom, "the value junk, which no client sent", inLogs(func(m []Message) []Message { m[7].Damage = "junk"; return m })},
		{Order, "offset 9 where 7 should be", inLogs(func(m []Message) []Message { m[7].Offset = 9; return m })},
		{Order, "the stamp 106 at 0@7", inLogs(func(m []Message) []Message { m[7].Stamp.TS--; return m })},
		{Order, "0.4 is stored at 0@7 on n1, n2, n3, after the later message 0.5", inLogs(swapLastTwo)},
		{Order, "after the later message 0.2", func(r *Record) { // in another session, but acknowledged before the other began
			r.Publishes[6].Span, r.Publishes[6].Session = Span{117 * ms, 118 * ms}, 1
		}},
		{Diverged, "the log on n2 ends before it", func(r *Record) { r.Logs[1].Messages = r.Logs[1].Messages[:7] }},
		{Diverged, "the log on n3 has the stamp", func(r *Record) { r.Logs[2].Messages[7].Stamp.TS++ }},
		{Stale, "offset 3 had already been acknowledged", func(r *Record) { r.Reads[2].Next = 3 }},
		{Stale, "offset 2 had already been read", func(r *Record) { r.Reads[1].Next = 2 }},
		{WrongDelivery, "the final log ends before 8", func(r *Record) { r.Reads[2].Next = 9 }},
		{WrongDelivery, "subscriber got message 1.0 at 0@2, and skipped 1", func(r *Record) { r.Deliveries = slices.Delete(r.Deliveries, 1, 2) }},
		{WrongDelivery, "group got message 0.1 at 0@1, and skipped 1", func(r *Record) { r.Deliveries = slices.Delete(r.Deliveries, 4, 5) }},
		{WrongDelivery, "although it had reached offset 3", func(r *Record) { r.Deliveries = append(r.Deliveries, r.Deliveries[3]) }},
		{WrongDelivery, "the final log has message 0.1 there", func(r *Record) { r.Deliveries[1].Number = 0 }},
		{WrongDelivery, "with the stamp", func(r *Record) { r.Deliveries[1].Stamp.Eps = 5 }},
		{WrongDelivery, "does not have that offset", func(r *Record) {
			r.Deliveries = append(r.Deliveries, Delivery{reader, 200 * ms, messageAt(8, producer, 5)})
		}},
		{LostCommit, "is 2, although the commit of 4", func(r *Record) { r.Lookups[1].Offset = 2 }},
		{LostCommit, "has no offset in partition 0, although", func(r *Record) { r.Lookups[1].Offset = -1 }},
		{LostCommit, "never committed", func(r *Record) { r.Lookups[0].Offset = 2 }},
		{LostCommit, "is 4, although the commit of 2", func(r *Record) {
			r.Commits = append(r.Commits, Commit{group, Span{150 * ms, 151 * ms}, 0, 4, Acknowledged})
			r.Commits[1].Outcome = Refused
		}},
		{Crash, "n1 exited although no fault killed it", func(r *Record) { r.Exits[0].Killed = false }},
		{Stuck, "reader made no progress", func(r *Record) { r.Reads = r.Reads[:2] }},
		{Stuck, "subscriber made no progress", func(r *Record) { r.Deliveries = slices.Delete(r.Deliveries, 3, 4) }},
		{Stuck, "group made no progress", func(r *Record) { r.Commits[1].Outcome = Unknown }},
		{Stuck, "producer made no progress", func(r *Record) { r.Publishes[5].End, r.Publishes[6].End = 31*time.Second, 31*time.Second }},
	} {
		r := story()
		c.change(r)
		res := Check(r)
		if res.Verdict != Fail || !slices.Equal(violated(res), []Property{c.want}) || !strings.Contains(res.Violations[0].Text, c.text) {
			t.Errorf("want only %s with %q, got %s: %+v", c.want, c.text, res.Reason, res.Violations)
		}
	}
}

func TestCorrectRecordsPass(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Record){
		"the story":                     func(*Record) {},
		"unknown messages are missing":  inLogs(func(m []Message) []Message { return m[:6] }),
		"a new session overtakes":       func(r *Record) { r.Publishes[9].Session = 1; inLogs(swapLastTwo)(r) },
		"a publisher's messages swap":   func(r *Record) { r.Clients[producer].Role = Publisher; inLogs(swapLastTwo)(r) },
		"a group repeats a message":     func(r *Record) { r.Deliveries = append(r.Deliveries, r.Deliveries[5]) },
		"a Kafka reader sees no stamp":  func(r *Record) { r.Deliveries[5].Stamp = wire.Stamp{} },
		"a read overlaps a publish":     func(r *Record) { r.Reads[2].Start, r.Reads[2].Next = 102*ms, 3 },
		"an unknown commit comes late":  func(r *Record) { r.Commits[0].Outcome, r.Lookups[1].Offset = Unknown, 2 },
		"a group commits less":          func(r *Record) { r.Commits[1].Offset, r.Lookups[1].Offset = 1, 1 },
		"a lookup overlaps a commit":    func(r *Record) { r.Lookups[1].Start, r.Lookups[1].Offset = 112*ms, 2 },
		"an occasional client is idle":  func(r *Record) { r.Clients = append(r.Clients, Client{Occasional: true}) },
		"no faults were wanted":         func(r *Record) { r.Faults, r.WantFaults = nil, false },
		"a duplicate without an offset": func(r *Record) { r.Publishes[6].Receipt.Ack = wire.Ack{Offset: wire.NoOffset, Duplicate: true} },
		"a batch shares a stamp": func(r *Record) {
			r.Clients[producer].Batches = true
			inLogs(func(m []Message) []Message { m[7].Stamp = m[6].Stamp; return m })(r)
		},
		"a refused message is sent again": func(r *Record) {
			r.Publishes = append(r.Publishes, Publish{Key: Key{publisher, 1}, Span: Span{Start: 150 * ms}})
			store(publisher, 1)(r)
		},
	} {
		r := story()
		change(r)
		if res := Check(r); res.Verdict != Pass || len(res.Unchecked) > 0 {
			t.Errorf("%s: %s: %+v %q", name, res.Reason, res.Violations, res.Unchecked)
		}
	}
}

func TestNoVerdict(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*Record){
		"no message was acknowledged":                func(r *Record) { *r = Record{Setup: r.Setup} },
		"no fault took effect":                       func(r *Record) { r.Faults[0].Effective = false },
		"partition 0 on n3 was not read":             func(r *Record) { r.Logs = r.Logs[:2] },
		"partition 0 on n2 was not read: timed out":  func(r *Record) { r.Logs[1] = Log{Node: "n2", Err: errors.New("timed out")} },
		"the run ended before reader had progressed": func(r *Record) { r.Reads, r.End = r.Reads[:2], time.Second },
	} {
		r := story()
		change(r)
		if res := Check(r); res.Verdict != NoVerdict || res.Reason != want {
			t.Errorf("%s (%s), want none (%s)", res.Verdict, res.Reason, want)
		}
		if r.Exits = []Exit{{Node: "n1"}}; Check(r).Verdict != Fail {
			t.Errorf("%s: this hides a violation", want)
		}
	}
}

func TestLeaderAcksTolerateOnlyDuplicatesAndOrder(t *testing.T) {
	t.Parallel()
	r := story()
	r.Foreign, r.LeaderAcks, r.Logs = true, true, []Log{{Messages: r.Logs[0].Messages}}
	inLogs(swapLastTwo)(r)
	store(producer, 1)(r)
	res := Check(r)
	checked := Finding{Checked: true}
	want := [Properties]Finding{Lost: checked, Duplicate: {Tolerated: 1}, Phantom: checked, Order: {Tolerated: 1}, WrongDelivery: checked, LostCommit: checked, Stuck: checked}
	if res.Verdict != Pass || res.Findings != want {
		t.Errorf("%s: %+v", res.Reason, res.Findings)
	}
	if r.Logs[0].Messages = r.Logs[0].Messages[:5]; Check(r).Count(Lost) != 1 {
		t.Error("a lost message is tolerated")
	}
}

func TestFigures(t *testing.T) {
	t.Parallel()
	res := Check(story())
	if want := (Counts{Acknowledged: 5, Refused: 1, Unknown: 3, Suppressed: 1, Stored: 8, Reads: 3, Deliveries: 8, Commits: 2, Faults: 1, LeaderChanges: 1}); res.Counts != want {
		t.Errorf("%+v, want %+v", res.Counts, want)
	}
	if want := []time.Duration{96 * ms}; !slices.Equal(res.Pauses, want) {
		t.Errorf("pauses %v, want %v", res.Pauses, want)
	}
}

func TestViolationNamesItsOperations(t *testing.T) {
	t.Parallel()
	r := story()
	r.Reads[2].Next = 3
	want := []Operation{
		{Span{101 * ms, 102 * ms}, "publisher", "publish 1.2: acknowledged at 0@3 (term 2, index 11, ts 103)"},
		{Span{110 * ms, 111 * ms}, "reader", "read partition 0 on n3: the next offset is 3"},
	}
	if got := Check(r).Violations[0].Operations; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func TestFloodOfOneViolationHidesNoOther(t *testing.T) {
	t.Parallel()
	r := story()
	r.Reads[2].Next = 3
	for i := range 50 {
		r.Exits = append(r.Exits, Exit{At: time.Duration(50-i) * ms, Node: "n2"})
	}
	res := Check(r)
	if v := res.Violations; res.Count(Crash) != 50 || len(v) != MaxViolations || v[0].At != ms || v[18].At != 19*ms || v[19].Property != Stale {
		t.Errorf("%s: %+v", res.Reason, v)
	}
}
