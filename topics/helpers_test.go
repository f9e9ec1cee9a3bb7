package topics

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/batch"
)

// makeBatch returns a record batch of n records with this value.
func makeBatch(t testing.TB, n int, value string) []byte {
	t.Helper()
	records := make([]batch.Record, n)
	for i := range records {
		records[i].Value = []byte(value)
	}
	b, err := batch.Build(nil, records)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// group is the test setup for one shard. It has one replica, that replica's Leader, a log in
// memory, and clocks that the test sets.
type group struct {
	t      testing.TB
	cat    *Catalogue
	broker *Broker
	leader *Leader
	log    *memoryLog
	now    int64 // the reference time
	eps    int64
	raw    int64 // the true elapsed time, in microseconds
	index  uint64
	term   uint64
	catIdx uint64
}

func newGroup(t testing.TB) *group {
	g := &group{t: t, cat: NewCatalogue(), broker: NewBroker(), log: newMemoryLog(), now: 1_000_000, eps: -1}
	var err error
	g.leader, err = NewLeader(LeaderOptions{Machine: g.broker, View: g.cat, Reference: func() (int64, int64) { return g.now, g.eps }, Raw: g.steady})
	if err != nil {
		t.Fatal(err)
	}
	g.catalogue(NewForm(Form{ClusterInfo: ClusterInfo{ID: [16]byte{1}, Shards: 1}}))
	g.lead(1)
	return g
}

// pass advances the clocks by us microseconds. After each half hour of a longer period, it lets the
// leader write its entries, because one entry can record only 71 minutes.
func (g *group) pass(us int64) {
	const most = 1800 * 1_000_000
	for ; us > most; us -= most {
		g.now, g.raw = g.now+most, g.raw+most
		g.leader.Tick()
		g.step()
	}
	g.now, g.raw = g.now+us, g.raw+us
}

func (g *group) steady() (time.Duration, uint32) { return time.Duration(g.raw) * time.Microsecond, 0 }

// catalogue applies requests to the catalogue as one entry.
func (g *group) catalogue(requests ...Request) []Result {
	g.t.Helper()
	var data []byte
	for i, r := range requests {
		ts := g.cat.last.TS + 1 + uint64(i)
		data = AppendCommand(data, Command{
			Kind: r.Kind, Session: ForwardingSession{9, g.catIdx + 1}, Sequence: uint64(i + 1), Stamp: Stamp{TS: ts, Eps: -1}, Body: r.Body,
		})
	}
	g.catIdx++
	outs, err := g.cat.Apply(Entry{Index: g.catIdx, Term: 1, Data: data})
	if err != nil {
		g.t.Fatal(err)
	}
	if len(outs) != len(requests) {
		g.t.Fatalf("%d outcomes of %d catalogue requests", len(outs), len(requests))
	}
	var rs []Result
	for _, o := range outs {
		rs = append(rs, o.Result)
	}
	return rs
}

// topic creates or changes a topic and returns its uid.
func (g *group) topic(name string, change func(*Spec)) uint64 {
	g.t.Helper()
	s := DefaultSpec
	if change != nil {
		change(&s)
	}
	r := g.catalogue(NewPut(TopicChange{Name: name, Spec: s}))[0]
	if r.Code != OK {
		g.t.Fatalf("put %s: %v", name, r.Code.Text(0))
	}
	return r.UID
}

// lead begins a term in which the node leads.
func (g *group) lead(term uint64) {
	g.t.Helper()
	g.term = term
	g.leader.Reset(term)
	g.apply(nil)
}

// apply appends an entry to the log and applies it.
func (g *group) apply(data []byte) []Outcome {
	g.t.Helper()
	g.index++
	e := Entry{Index: g.index, Term: g.term, Data: data, Pos: g.log.append(data)}
	g.log.entries = append(g.log.entries, e)
	outs, err := g.broker.Apply(e)
	if err != nil {
		g.t.Fatal(err)
	}
	return outs
}

// step applies the leader's entries until there are no more.
func (g *group) step() []Outcome {
	g.t.Helper()
	var all []Outcome
	for {
		data := g.leader.NextEntry(g.term)
		if data == nil {
			return all
		}
		all = append(all, g.apply(data)...)
	}
}

// send passes requests of a forwarding session to the leader. It gives them consecutive sequence
// numbers, starting with the argument first.
func (g *group) send(from ForwardingSession, first uint64, requests ...Request) ([]Result, *Nack) {
	for i := range requests {
		requests[i].Sequence = first + uint64(i)
		if requests[i].Catalogue == 0 {
			requests[i].Catalogue = g.catIdx
		}
	}
	return g.leader.Receive(from, requests)
}

// publish publishes p and returns the result.
func (g *group) publish(p Publish) Result {
	g.t.Helper()
	return g.send1(NewPublish(p, 0, 0))
}

func (g *group) send1(r Request) Result {
	g.t.Helper()
	o := ForwardingSession{1, 1}
	next, _ := g.broker.NextSequence(o)
	if _, nack := g.send(o, next, r); nack != nil {
		g.t.Fatalf("nack %+v", *nack)
	}
	outs := g.step()
	if len(outs) != 1 {
		g.t.Fatalf("%d outcomes of one publish", len(outs))
	}
	return outs[0].Result
}

// settle applies the catalogue's pending topic changes to the shard, and then confirms them in the
// catalogue.
func (g *group) settle() {
	g.t.Helper()
	from := ForwardingSession{8, 1}
	for _, c := range g.cat.Pending(0, 1000) {
		next, _ := g.broker.NextSequence(from)
		g.send(from, next, c.Request)
		for _, o := range g.step() {
			if o.Code != OK {
				g.t.Fatalf("the shard refuses the change in entry %d: %s", c.Index, o.Code.Text(0))
			}
		}
		g.catalogue(NewConfirm(Confirm{c.UID, c.Index}))
	}
}

// locate looks in the hot index for the batch that contains offset, and returns the position of
// that batch in the log.
func (b *Broker) locate(s Stream, offset uint64) (Located, bool) {
	found, _, _ := b.scanMemory(s, offset, 1)
	if len(found) == 0 || found[0].Base > offset {
		return Located{}, false
	}
	return found[0], true
}

// sumBytes returns the sum that Bytes should return.
func (b *Broker) sumBytes() (n uint64) {
	for _, p := range b.partitions {
		n += p.Bytes
	}
	return n
}

// topicUIDs returns the sorted uids of the shard's topics.
func (b *Broker) topicUIDs() []uint64 { return slices.Sorted(maps.Keys(b.topics)) }

// message returns a publish of one message.
func (g *group) message(s Stream, value string) Publish {
	return Publish{UID: s.UID, Partition: s.Partition, Batch: makeBatch(g.t, 1, value)}
}

// memoryLog is a HotLog in memory.
type memoryLog struct {
	segments map[uint64][]byte
	current  uint64
	limit    int
	index    map[uint64][]StreamRecord // the contents of the index files, by segment number
	entries  []Entry
	reads    int
}

func newMemoryLog() *memoryLog {
	return &memoryLog{segments: map[uint64][]byte{}, current: 1, limit: 1 << 30, index: map[uint64][]StreamRecord{}}
}

func (l *memoryLog) append(data []byte) Pos {
	if len(l.segments[l.current]) >= l.limit {
		l.current++
	}
	seg := l.segments[l.current]
	seg = append(seg, "entry head"...)
	pos := Pos{Segment: l.current, Offset: int64(len(seg))}
	l.segments[l.current] = append(seg, data...)
	return pos
}

func (l *memoryLog) ReadAt(p []byte, pos Pos) error {
	l.reads++
	seg := l.segments[pos.Segment]
	if pos.Offset < 0 || pos.Offset+int64(len(p)) > int64(len(seg)) {
		return fmt.Errorf("read beyond segment %d", pos.Segment)
	}
	copy(p, seg[pos.Offset:])
	return nil
}

// each calls fn, in order, for each record of stream s in the index files.
func (l *memoryLog) each(s Stream, fn func(Located)) {
	for n := uint64(1); n <= l.current; n++ {
		for _, r := range l.index[n] {
			if r.Stream == s {
				fn(Located{StreamRecord: r, Pos: Pos{Segment: n, Offset: r.Offset}})
			}
		}
	}
}

func (l *memoryLog) FindTime(s Stream, ts uint64) (r StreamRecord, p Pos, ok bool, err error) {
	l.each(s, func(f Located) {
		if !ok && f.TS >= ts {
			r, p, ok = f.StreamRecord, f.Pos, true
		}
	})
	return r, p, ok, nil
}

func (l *memoryLog) Scan(s Stream, from uint64, limit int) (found []Located, err error) {
	l.each(s, func(f Located) {
		if f.Base+uint64(f.Count) > from && len(found) < limit {
			found = append(found, f)
		}
	})
	return found, nil
}

func (l *memoryLog) ScanBack(s Stream, until uint64, limit int) (found []Located, err error) {
	var all []Located
	l.each(s, func(f Located) {
		if f.Base < until {
			all = append(all, f)
		}
	})
	for i := len(all) - 1; i >= 0 && len(found) < limit; i-- {
		found = append(found, all[i])
	}
	return found, nil
}

func (l *memoryLog) Pin()   {}
func (l *memoryLog) Unpin() {}
