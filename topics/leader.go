package topics

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/fifo"
)

// CatalogueView gives a shard's Leader access to the node's copy of the catalogue. Its methods are
// called with the shard's lock held, and must take no lock other than the catalogue's.
type CatalogueView interface {
	// Version returns the index of the last catalogue entry that this copy has applied.
	Version() uint64
	// Topic returns the topic with this uid.
	Topic(uid uint64) (Topic, bool)
}

// LeaderOptions has the options of a Leader.
type LeaderOptions struct {
	// ID is this node's raft id.
	ID uint64
	// Replicas returns how much of the log each replica has on disk. The function is called with
	// the group's lock held. This field may be nil.
	Replicas func() []Replica
	// NoSpace reports whether publishes must be refused because disks are full. It may be nil.
	NoSpace func() bool
	// Level returns the cluster's feature level. The Leader writes entries of that level, or of its
	// group's if that is higher. Level is called with the group's lock held, and may be nil.
	Level func() Level
	// MayRaise reports whether the nodes support the level of a request. It is called with the
	// catalogue's lock held. If it is nil, the level cannot be raised.
	MayRaise func(Raise) bool
	// Machine is the group's *Broker or *Catalogue.
	Machine Machine
	// View is the node's copy of the catalogue. Only the Leader of a *Broker needs it.
	View CatalogueView
	// Reference returns the cluster's reference time and its maximum error, in microseconds. The
	// error is -1 if the clock is not synchronised.
	Reference func() (us, eps int64)
	// Raw is the method Raw of this node's timesvc.Clock. That clock is never adjusted, so the
	// Leader uses it to measure elapsed time. The epoch that it returns changes when the host was
	// suspended; it has nothing to do with the epoch of a producer.
	Raw func() (elapsed time.Duration, epoch uint32)
	// DedupIDs is the cluster's setting dedupIds, the number of message ids that a shard remembers
	// (default 1,000,000). Replicas take this limit from the log, so the leader writes it there if
	// the log has a different value.
	DedupIDs uint64
	// EntryBytes is the maximum size of an entry with more than one command (default 1 MiB). A
	// higher value gives more throughput, at the cost of a higher latency.
	EntryBytes int
	// QueueBytes is the maximum total size of waiting requests (default 64 MiB). Further requests are
	// refused with a Nack that has Busy set.
	QueueBytes int
}

func (o LeaderOptions) withDefaults() (LeaderOptions, error) {
	b, isBroker := o.Machine.(*Broker)
	switch {
	case o.Machine == nil || isBroker && b == nil:
		return o, errors.New("topics: a Leader needs a Machine")
	case isBroker && o.View == nil:
		return o, errors.New("topics: a shard's Leader needs a View")
	case o.Raw == nil:
		return o, errors.New("topics: a Leader needs a Raw")
	case o.Reference == nil:
		return o, errors.New("topics: a Leader needs a Reference")
	case o.EntryBytes < 0 || o.QueueBytes < 0 || o.DedupIDs > maxDedupIDs:
		return o, errors.New("topics: a limit of a Leader is out of range")
	}
	o.DedupIDs = cmp.Or(o.DedupIDs, defaultDedupIDs)
	o.EntryBytes = cmp.Or(o.EntryBytes, 1<<20)
	o.QueueBytes = cmp.Or(o.QueueBytes, 64<<20)
	return o, nil
}

// In all size limits, a request counts as the size of its body plus requestOverhead.
const requestOverhead = 96

// A leader writes a Clock command for two reasons:
//   - To let the replicas compare their state, for which a Clock carries the leader's chain hash.
//     The first command of every term is a Clock. If there is nothing else to write, the leader
//     writes that Clock alone, clockSoonestUS after the start of the term. After that, whenever
//     the leader writes a command of another kind, a Clock follows within compareEvery.
//   - To advance the elapsed time while anything can expire. Each entry records the time since the
//     previous entry, so an idle leader writes a Clock when its last entry is clockLatestUS old.
//     It cannot wait much longer, because an entry can record at most 71 minutes (a uint32 of
//     microseconds). A longer wait would also lose more time at a change of leader, because the
//     time between the last entry of a term and the end of that term is never counted.
const (
	clockSoonestUS = 1_000_000
	clockLatestUS  = 3600 * 1_000_000
	compareEvery   = time.Minute
)

// clocksApartUS is one day, a safe upper bound for the difference between two synchronised clocks.
const clocksApartUS = 24 * 3600 * 1_000_000

// Leader handles a group's requests on the node that leads the group. It accepts the requests of
// each forwarding session in order, assigns timestamps, and puts the requests into log entries. It
// is protected by the same lock as its state machine.
type Leader struct {
	o      LeaderOptions
	broker *Broker // nil for the catalogue
	term   uint64  // the term in which this node leads, or 0 if it does not lead

	inbound []*inbound // one for each node that sends requests, sorted by raft id
	turn    int        // selects the element of inbound whose turn is next (round robin)
	queued  int        // size of the waiting requests
	stamper timesvc.Stamper
	given   int64 // the newest timestamp given to a command; a closed timestamp may be higher

	level  Level // the level of this term's last entry
	joined int   // number of requests in the last entry that NextEntry created

	clockDue bool
	first    bool          // set until the first entry of this term is created
	clocked  time.Duration // time of the last Clock command of this term, as read from o.Raw
	formed   time.Duration // time of this term's last entry, or of the term's start if there is none
	epoch    uint32        // the epoch that o.Raw returned when clocked and formed were read

	// Only for a shard:
	catalogue  uint64            // version of the node's copy of the catalogue
	configured map[uint64]uint64 // maps a topic's uid to the generation last proposed in this term
	limits     bool              // set once o.DedupIDs was compared with the log's value in this term
	cuts       []Cut             // expired messages that the next entry trims from their partitions
	ages       bool              // set if messages will expire by age; elapsed time must then advance
	asked      bool              // like ages; set by Ages, and cleared by the next entry
	elapsed    uint64            // the shard's elapsed time once this term's entries are applied; 0 before the first
}

// inbound has the waiting requests of a forwarding session.
type inbound struct {
	from  ForwardingSession
	next  uint64 // the sequence number that is accepted next
	queue fifo.Queue[Request]
}

// NewLeader returns a Leader that does not lead yet.
func NewLeader(o LeaderOptions) (*Leader, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	l := &Leader{o: o}
	l.broker, _ = o.Machine.(*Broker)
	return l, nil
}

// Reset begins a term in which this node leads the group. Calling it with term 0 means that the
// node no longer leads. In both cases the waiting requests are dropped; the nodes that sent them
// will send them again.
func (l *Leader) Reset(term uint64) {
	*l = Leader{o: l.o, broker: l.broker, term: term, first: term != 0, configured: map[uint64]uint64{}}
	l.formed, l.epoch = l.o.Raw()
	l.clocked = l.formed
}

// passed returns the microseconds since the last entry of this term, or since the start of the term
// if there is no entry yet. It also returns the current time, as read from l.o.Raw. Time during
// which the host was suspended is not counted.
func (l *Leader) passed() (us uint32, now time.Duration) {
	now, epoch := l.o.Raw()
	if epoch != l.epoch {
		l.formed = now
		l.clocked = now
		l.epoch = epoch
	}
	return uint32(min(max(now-l.formed, 0).Microseconds(), math.MaxUint32)), now
}

// look reads the version of the node's copy of the catalogue.
func (l *Leader) look() {
	if l.broker != nil {
		l.catalogue = l.o.View.Version()
	}
}

// Receive queues the requests of a forwarding session, which must have consecutive sequence
// numbers. If a request was already applied, its result is returned in answers. A request that is
// already queued or proposed is ignored. Receive returns a nack if a sequence number is missing, or
// if it cannot accept a request now.
func (l *Leader) Receive(from ForwardingSession, requests []Request) (answers []Result, nack *Nack) {
	if l.term == 0 || from.RaftID == 0 || len(requests) == 0 {
		return nil, nil
	}
	applied, ok := l.o.Machine.NextSequence(from)
	if !ok {
		return nil, nil // the session is over, because the sending node has restarted
	}
	if _, term := l.o.Machine.Applied(); term != l.term {
		// The session's next sequence number is unknown until the entries of earlier terms are
		// applied.
		return nil, &Nack{Expect: applied, Busy: true}
	}
	s := l.session(from)
	if s == nil {
		return nil, nil
	}
	s.next = max(s.next, applied)
	for i := range requests {
		r := &requests[i]
		switch {
		case r.Sequence < applied:
			if a, ok := l.o.Machine.Remembered(from, r.Sequence); ok {
				answers = append(answers, a)
			}
		case r.Sequence < s.next:
		case r.Sequence > s.next:
			return answers, &Nack{Expect: s.next}
		case l.queued > 0 && l.queued+len(r.Body)+requestOverhead > l.o.QueueBytes:
			return answers, &Nack{Expect: s.next, Busy: true}
		default:
			s.queue.Push(*r)
			s.next++
			l.queued += len(r.Body) + requestOverhead
		}
	}
	return answers, nil
}

// session returns the queue of a forwarding session. It returns nil if the sending node has
// restarted and already has a newer session. A node's new session replaces its previous one,
// because the results of the previous one are no longer needed.
func (l *Leader) session(from ForwardingSession) *inbound {
	i, ok := slices.BinarySearchFunc(l.inbound, from.RaftID, func(s *inbound, id uint64) int { return cmp.Compare(s.from.RaftID, id) })
	if !ok {
		l.inbound = slices.Insert(l.inbound, i, &inbound{from: from})
	}
	s := l.inbound[i]
	if s.from.Start > from.Start {
		return nil
	}
	if s.from.Start < from.Start {
		for s.queue.Len() > 0 {
			l.pop(s)
		}
		*s = inbound{from: from}
	}
	return s
}

func (l *Leader) pop(s *inbound) { l.queued -= len(s.queue.Pop().Body) + requestOverhead }

// Tick checks whether it is time to write a Clock command. Call it a few times a second.
func (l *Leader) Tick() {
	if l.term == 0 || l.clockDue {
		return
	}
	passed, now := l.passed()
	if l.first {
		l.clockDue = passed >= clockSoonestUS
	} else if now-l.clocked >= compareEvery {
		compared, changed := l.o.Machine.Compared()
		l.clockDue = changed > compared
	}
	if l.broker != nil && passed >= clockLatestUS {
		l.clockDue = l.clockDue || l.ages || l.asked || l.broker.forgets()
	}
	if c, ok := l.o.Machine.(*Catalogue); ok && passed >= clockSoonestUS {
		due, ok := c.nextExpiry()
		l.clockDue = l.clockDue || ok && (c.elapsed+uint64(passed) >= due || passed >= clockLatestUS)
	}
}

// Pending reports whether NextEntry would return an entry. If so, the caller must wake the
// raftnode.Host, which then fetches the entry and proposes it.
func (l *Leader) Pending() bool {
	if l.term == 0 {
		return false
	}
	l.look()
	if l.clockDue || len(l.cuts) > 0 || l.broker != nil && !l.limits {
		return true
	}
	if l.gathering() {
		return false
	}
	for _, s := range l.inbound {
		if s.queue.Len() > 0 && l.knows(s.queue.First()) {
			return true
		}
	}
	return false
}

// Once the waiting requests total gatherBytes, the leader writes an entry without waiting for more.
const gatherBytes = 64 << 10

// gathering reports whether the leader should delay the next entry to collect more requests. If the
// last entry carried several requests, more clients are probably about to send. The leader then
// waits until that entry is applied, so that more requests fit in one entry and share the cost of
// its raft messages and disk syncs.
func (l *Leader) gathering() bool {
	return l.joined > 1 && l.queued < gatherBytes && l.o.Machine.LastStamp().TS < uint64(l.given)
}

// knows reports whether this node's copy of the catalogue is new enough to decide on a request. The
// copy must have reached two catalogue indexes. One is the index at which the sender resolved the
// name of the request's topic. The other is the highest catalogue index that is recorded in the
// shard's log, because a copy older than that may still contain topics that the shard has dropped.
func (l *Leader) knows(r Request) bool {
	if l.broker == nil {
		return true
	}
	inLog := l.broker.catalogueIndex
	if planted.Bug == planted.OlderCatalogue {
		inLog = 0
	}
	return l.catalogue >= max(r.Catalogue, inLog)
}

// NextEntry returns the payload of the next entry of this term, or nil if there is nothing to
// write. It may be called only after all entries of earlier terms have been applied. The caller
// must propose every returned entry, in order. If it cannot, it must end the term.
func (l *Leader) NextEntry(term uint64) []byte {
	if term != l.term || term == 0 {
		return nil
	}
	if !l.Pending() {
		return nil
	}
	l.followLevel()
	f := forming{l: l}
	f.us, f.eps = l.o.Reference()
	applied := l.o.Machine.LastStamp()
	l.stamper.Observe(timesvc.Stamp{TS: int64(applied.TS), Lamport: applied.Lamport})
	l.given = max(l.given, int64(applied.TS))
	if l.clockDue {
		l.clock(&f)
	}
	if l.broker != nil && !l.limits {
		// The limit goes through the log, because Apply must not depend on a node's settings.
		l.limits = true
		if l.broker.dedupIDs != l.o.DedupIDs {
			f.command(KindLimits, ForwardingSession{}, 0, 0, encode(&limits{l.o.DedupIDs}))
		}
	}
	if len(l.cuts) > 0 {
		f.command(KindTrim, ForwardingSession{}, 0, 0, encode(&trim{l.cuts}))
		l.cuts = nil
	}
	l.join(&f)
	if cap(f.data)-len(f.data) > len(f.data)/2 {
		return slices.Clone(f.data) // drop the spare capacity, because the log keeps the entry in memory
	}
	return f.data
}

// forming is an entry that is being created.
type forming struct {
	l       *Leader
	data    []byte
	us, eps int64 // the reference time and its maximum error
	closed  bool  // set when the next request does not fit into the entry
	topic   Topic // the topic that the lookup method returned last
}

// lookup returns a topic from the node's copy of the catalogue. It caches the last topic, because
// consecutive messages often have the same one.
func (f *forming) lookup(uid uint64) (*Topic, bool) {
	if f.topic.UID != uid {
		f.topic, _ = f.l.o.View.Topic(uid)
	}
	return &f.topic, f.topic.UID == uid && uid != 0
}

// command appends a command to the entry. In a shard, only publishes get a new timestamp; other
// commands repeat the previous one. The reason is that each new timestamp is at least a microsecond
// above the last, so giving one to every command could push the timestamps ahead of the clock.
func (f *forming) command(k Kind, from ForwardingSession, sequence, lamport uint64, body []byte) {
	if f.data == nil && f.l.first {
		f.l.clock(f)
	}
	if f.data == nil {
		f.data = f.l.begin(len(body))
	}
	stamper := &f.l.stamper
	s := Stamp{TS: uint64(f.l.given), Eps: timesvc.Unsynchronised, Lamport: stamper.Lamport()}
	if !k.repeatsStamp() {
		// Cap the client's Lamport time. The upper limit for a Lamport time depends on the clock.
		// The node that accepted the message has already checked the limit with its own clock,
		// which may be ahead of the leader's. The cap here therefore allows for a difference of up
		// to a day.
		stamper.Merge(min(lamport, timesvc.LamportLimit(f.us+clocksApartUS, stamper.Lamport())))
		next := stamper.Next(f.us, f.eps)
		s = Stamp{TS: uint64(next.TS), Eps: next.Eps, Lamport: next.Lamport}
		f.l.given = next.TS
	}
	f.data = AppendCommand(f.data, Command{Kind: k, Session: from, Sequence: sequence, Stamp: s, Body: body})
}

// begin starts a new entry. first is the body size of its first command.
func (l *Leader) begin(first int) []byte {
	passed, now := l.passed()
	l.formed = now
	if l.broker != nil {
		l.elapsed, l.asked = max(l.elapsed, l.broker.elapsed)+uint64(passed), false
	}
	return beginEntry(make([]byte, 0, l.entrySize(first)), l.level, passed)
}

// entrySize estimates the size of the next entry, to avoid most reallocations.
func (l *Leader) entrySize(first int) int {
	n := 0
	for _, s := range l.inbound {
		n += s.queue.Len() * (HeaderBytes - requestOverhead)
	}
	return headBytes + HeaderBytes + max(first, min(l.queued+n+first, l.o.EntryBytes))
}

func (f *forming) full() bool { return f.closed || len(f.data) >= f.l.o.EntryBytes }

func (l *Leader) clock(f *forming) {
	l.clockDue, l.first = false, false
	c := clock{Leader: l.o.ID, Chain: l.o.Machine.Chain()}
	c.Index, _ = l.o.Machine.Applied()
	if l.o.Replicas != nil {
		c.Replicas = l.o.Replicas()
	}
	f.command(KindClock, ForwardingSession{}, 0, 0, encode(&c))
	l.clocked = l.formed
}

// join adds waiting requests to the entry. The sessions take turns, and each turn adds one request
// or one stretch of publishes (see takeStretch).
func (l *Leader) join(f *forming) {
	idle := 0
	for l.joined = 0; idle < len(l.inbound) && !f.full(); {
		s := l.inbound[l.turn%len(l.inbound)]
		if l.takeStretch(f, s) {
			idle = 0
		} else {
			idle++
		}
		l.turn++
	}
}

// takeStretch adds the next request of a session to the entry, and reports whether it did. If that
// request is a publish, the publishes to the same partition that directly follow it are added too,
// up to stretchBytes. Together they form one stretch, which needs only one record in the index.
func (l *Leader) takeStretch(f *forming, s *inbound) bool {
	first, start := s.queue.First(), len(f.data)
	if !l.take(f, s) {
		return false
	}
	for len(f.data)-start < stretchBytes && samePartition(first, s.queue.First()) && l.take(f, s) {
	}
	return true
}

// samePartition reports whether two requests are publishes to the same partition.
func samePartition(a, b Request) bool {
	return a.Kind == KindPublish && b.Kind == KindPublish && len(a.Body) > publishFlagsAt &&
		bytes.HasPrefix(b.Body, a.Body[:publishFlagsAt])
}

// take adds the next request of a session to the entry, and reports whether it did. The request is
// not added if it does not fit into the entry, or if it has to wait for a newer copy of the
// catalogue.
func (l *Leader) take(f *forming, s *inbound) bool {
	applied, ok := l.o.Machine.NextSequence(s.from)
	for s.queue.Len() > 0 && (!ok || s.queue.First().Sequence < applied) {
		// Drop the request. Either it was already applied from an earlier leader's entry, or the
		// node that sent it has restarted.
		l.pop(s)
	}
	r := s.queue.First()
	if s.queue.Len() == 0 || !l.knows(r) {
		return false
	}
	// A Level command begins an entry, because it determines the entry's version.
	if f.data != nil && (len(f.data)+HeaderBytes+len(r.Body) > l.o.EntryBytes || r.Kind == KindLevel) {
		f.closed = true
		return false
	}
	if r.Kind == KindSettled { // record what the new voters have, before the previous ones may go
		l.clock(f)
	}
	switch {
	case l.broker != nil:
		l.prepare(f, s.from, &r)
	case r.Kind == KindLevel:
		l.raise(f, s.from, &r)
	default:
		f.command(r.Kind, s.from, r.Sequence, r.Lamport, r.Body)
	}
	l.pop(s)
	l.joined++
	return true
}

// prepare adds a request to a shard's entry. If the shard does not have the topic's current
// settings, prepare first adds a Configure command with them. It adds a Refused command instead of
// the request if the topic or partition does not exist, if there is no disk space for a publish, or
// if a copy is for a topic that is no longer compacted.
//
// Settings are written only on demand, so a topic without publishes costs its shards nothing.
func (l *Leader) prepare(f *forming, from ForwardingSession, r *Request) {
	if kindTable[r.Kind].verbatim {
		f.command(r.Kind, from, r.Sequence, 0, r.Body)
		return
	}
	refuse := func(c Code, s Stream) {
		f.command(KindRefused, from, r.Sequence, r.Lamport, encode(&refused{c, s.UID, s.Partition}))
	}
	var s Stream
	var p Publish
	var err error
	switch r.Kind {
	case KindDrop:
		var d drop
		if err = decode(r.Body, &d); err == nil {
			delete(l.configured, d.UID)
			f.command(KindDrop, from, r.Sequence, 0, r.Body)
			return
		}
	case KindConfigure:
		var c configureRequest
		err = decode(r.Body, &c)
		s.UID = c.UID
	case KindPublish, KindProducer, KindLookup, KindSkip:
		p, err = decodePublish(r.Body)
		s = stream(p.UID, p.Partition)
	default:
		err = ErrMalformed
	}
	if err != nil || p.Span != nil && l.level < CompactionLevel { // older programs compute another checksum
		refuse(Malformed, Stream{})
		return
	}
	t, ok := f.lookup(s.UID)
	switch {
	case !ok:
		refuse(NoTopic, s)
	case s.Partition >= t.Spec.Partitions:
		refuse(OutOfRange, s)
	case p.Span.isCopy() && !t.Spec.Compacted():
		refuse(Conflict, s)
	case r.Kind == KindPublish && l.o.NoSpace != nil && l.o.NoSpace():
		refuse(NoSpace, s)
	case r.Kind == KindConfigure:
		f.command(KindConfigure, from, r.Sequence, 0, l.configure(t))
	default:
		l.settings(f, t)
		// A message from a backup keeps its original stamp. Make sure that all later messages get
		// higher stamps than that.
		if m := p.Restored; m != nil {
			l.stamper.Observe(timesvc.Stamp{TS: min(int64(min(m.TS, maxStampTS)), f.us+clocksApartUS)})
			r.Lamport = m.Lamport
		}
		f.command(r.Kind, from, r.Sequence, r.Lamport, r.Body)
	}
}

// settings adds the topic's settings to the entry, unless the shard already has them or they were
// already proposed in this term.
func (l *Leader) settings(f *forming, t *Topic) {
	if g, ok := l.broker.Generation(t.UID); ok && g >= t.Generation || l.configured[t.UID] >= t.Generation {
		return
	}
	f.command(KindConfigure, ForwardingSession{}, 0, 0, l.configure(t))
}

// configure returns the body of a Configure with the topic's current settings.
func (l *Leader) configure(t *Topic) []byte {
	if len(l.configured) >= 1<<16 {
		maps.DeleteFunc(l.configured, func(uid, generation uint64) bool {
			applied, ok := l.broker.Generation(uid)
			return ok && applied >= generation
		})
	}
	l.configured[t.UID] = t.Generation
	return encode(&configure{t.UID, l.catalogue, t.Spec.Partitions, t.Generation, t.Spec.DedupWindowUS})
}
