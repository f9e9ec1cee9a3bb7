package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics/wire"
)

// refreshEvery is how often a Subscription refreshes its list of topics.
const refreshEvery = 2 * time.Second

// SubscribeOptions select what a Subscription delivers.
type SubscribeOptions struct {
	// From is where to begin, as in HistoryOptions. The default is latest, which delivers only new
	// messages. An offset needs a topic with one partition, or topic/partition.
	From wire.Position
	// After, if set, is a position that Subscription.Place has returned. The subscription continues
	// there, without gaps or repeated messages, and From has no effect.
	After string
	// Limit ends the subscription after this many messages; 0: no limit.
	Limit uint64
	// MaxValue limits the bytes of each value; 0 means no limit. A longer value is truncated, and
	// the field Size of its message is set.
	MaxValue uint64
	// ByTime merges all partitions by timestamp. A message that arrives after a newer one was
	// delivered has Late set.
	ByTime bool
	// MaxDelay applies only with ByTime. It limits how long a message is held back to wait for
	// older messages from other partitions. The default is wire.DefaultMaxDelay.
	MaxDelay time.Duration
	// Expired, if not nil, is called by Next when messages expire before they are delivered. The
	// subscription continues after them.
	Expired func(Gap)
}

// Subscription is like a History, but instead of ending it waits for new messages:
//
//	s := c.Subscribe(ctx, "orders,payments.*", client.SubscribeOptions{})
//	defer s.Close()
//	for s.Next() {
//		use(s.Message())
//	}
//	err := s.Err()
//
// A Subscription is not safe for concurrent use. New topics that match a pattern, new partitions
// and recreated topics are read from their beginning.
//
// A Subscription tracks the next offset of each partition. On each connection it sends one SUB. The
// SUB first lists the known partitions with their offsets. It then repeats the caller's topics and
// patterns, to catch partitions that are not known yet.
type Subscription struct {
	reader
	opt   SubscribeOptions
	asked []wire.TopicSelector
	after *place // parsed from SubscribeOptions.After, or nil

	cursors map[stream]*cursor
	// partitions is one more than the highest partition in cursors.
	partitions int
	begun      bool   // the topics have been listed and From has been applied
	held       bool   // a node has accepted a SUB, so the positions in cursors are valid
	past       lag    // set while nodes report that a cursor is past the end of its partition
	high       uint64 // the newest timestamp delivered
	got        uint64 // messages delivered

	subState
	sids int // how many SUBs were sent; the latest SUB has this number as its id

	using sync.Mutex // held while Next runs; Close first interrupts Next, and then takes the lock
}

// subState is the part of a Subscription's state that is reset for each connection.
type subState struct {
	asking *atomic.Bool     // a TOPICS request is outstanding
	lines  []wire.TopicLine // the lines of its answer so far
	sid    string           // id of the current SUB; "" until one is sent
}

// stream is one partition of a topic.
type stream struct {
	topic     string
	partition int
}

// cursor is the position in a partition; next is the offset of the next message. If the topic has
// been recreated with another uid, the node ignores this position and starts at the first message
// of the new topic.
type cursor struct {
	uid   uint64        // the uid of the topic that the position is in; 0 matches any topic with the name
	from  wire.Position // where to start, as long as the offset of the next message is unknown
	next  uint64
	known bool
	old   lag // set while nodes still report an older, deleted topic with the same name
}

// lag records whether nodes answer with data that is older than a cursor's position, and since when
// they have done so.
type lag struct {
	is    bool
	since time.Duration // monotonic time
}

func (c *cursor) position() wire.Position {
	if c.known {
		if planted.Bug == planted.ResumeSkipsOne {
			return wire.OffsetPosition(c.next + 1)
		}
		return wire.OffsetPosition(c.next)
	}
	return c.from
}

// Subscribe subscribes to a comma-separated list of topics, partitions (topic/partition) and
// patterns. In a pattern, * matches one dot-separated word and > matches all remaining words. If a
// topic does not exist yet, the subscription waits for it. Nothing is sent until the first call to
// Next or Begin.
func (c *Client) Subscribe(ctx context.Context, topics string, opt SubscribeOptions) *Subscription {
	// The client requests the list of topics every refreshEvery, so a healthy node is never silent
	// for much longer than that.
	s := &Subscription{reader: c.newReader(ctx, wire.Sub, c.opt.Stall+refreshEvery, c.opt.Timeout), opt: opt, cursors: make(map[stream]*cursor)}
	if s.opt.From.Kind == wire.Unset {
		s.opt.From.Kind = wire.Latest
	}
	if s.opt.ByTime && s.opt.MaxDelay == 0 {
		s.opt.MaxDelay = wire.DefaultMaxDelay
	}
	if err := s.parse(topics); err != nil {
		s.end(err)
	}
	return s
}

// parse checks the options.
func (s *Subscription) parse(topics string) error {
	if s.opt.MaxDelay < 0 || s.opt.MaxDelay > wire.MaxMaxDelay || s.opt.MaxDelay != 0 && !s.opt.ByTime {
		return fmt.Errorf("client: MaxDelay %v: requires ByTime, and is at most %v", s.opt.MaxDelay, wire.MaxMaxDelay)
	}
	for arg := range strings.SplitSeq(topics, ",") {
		t, err := wire.ParsePattern(arg)
		if err != nil {
			return err
		}
		s.asked = append(s.asked, t)
	}
	if s.opt.After == "" {
		return nil
	}
	after, err := parsePlace(s.opt.After)
	switch {
	case err != nil:
		return err
	case len(s.asked) > 1 || after.partition != s.asked[0].Partition:
		return wire.Errorf(wire.Range, "%s is a position in another topic or partition than %s", s.opt.After, topics)
	}
	s.after, s.opt.From = after, after.from
	return nil
}

// Begin waits until the subscription has its start position. With Latest, every message published
// after Begin returns is delivered. Like Next, it returns false when the subscription has ended.
// Next calls Begin if necessary.
func (s *Subscription) Begin() bool { return s.advance(true) }

// Waiting reports whether the subscription has begun and none of its topics exists yet.
func (s *Subscription) Waiting() bool { return s.begun && s.partitions == 0 }

// Next waits for the next message. It returns false at the end: after Limit messages, when ctx
// has ended, after Close, or after an error.
func (s *Subscription) Next() bool { return s.advance(false) }

// advance reads the next message. If begin is true, it returns as soon as the subscription has
// begun instead.
func (s *Subscription) advance(begin bool) bool {
	s.using.Lock()
	defer s.using.Unlock()
	switch {
	case s.over:
	case s.opt.Limit > 0 && s.got >= s.opt.Limit:
		s.end(nil)
	default:
		if err := s.do(func() error { return s.read(begin) }); err != nil {
			s.end(err)
		}
	}
	return !s.over
}

func (s *Subscription) read(begin bool) error {
	if s.cn == nil {
		if err := s.list(); err != nil {
			return err
		}
	}
	for !begin || !s.begun {
		if err := s.cn.next(&s.reply); err != nil {
			return err
		}
		var err error
		switch s.reply.Kind {
		case wire.KindMessage:
			if s.deliver(&s.reply.Message) {
				s.got++
				return nil
			}
		case wire.KindTopic:
			s.lines = append(s.lines, s.reply.Topic)
		case wire.KindEnd:
			err = s.listed()
		case wire.KindSub:
			s.held, s.past = true, lag{}
		case wire.KindError:
			err = s.refused(s.reply.Err)
		default:
			err = fmt.Errorf("%w: unexpected response to SUB or TOPICS", wire.ErrMalformed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// list connects and requests the list of topics, immediately and then every refreshEvery. The
// answers also show that the node is alive.
func (s *Subscription) list() error {
	q := wire.Request{Verb: wire.Topics, Topics: s.asked}
	if err := s.connect(&q); err != nil {
		return err
	}
	asking := new(atomic.Bool)
	asking.Store(true)
	s.subState = subState{asking: asking}
	cn, clock := s.cn, s.c.opt.Clock
	return s.c.start(func() {
		tick := clock.NewTicker(refreshEvery)
		defer tick.Stop()
		for {
			select {
			case <-cn.ctx.Done():
				return
			case <-tick.C():
			}
			if asking.CompareAndSwap(false, true) {
				if _, err := cn.Write(wire.AppendRequest(nil, &q)); err != nil {
					cn.close(err)
				}
			}
		}
	})
}

// deliver reports whether a message is new. If so, it moves the cursor of the message's partition
// past the message.
func (s *Subscription) deliver(m *wire.Message) bool {
	c := s.cursorOf(stream{m.Topic, m.Partition})
	if m.UID < c.uid || m.UID == c.uid && c.known && m.Offset < c.next {
		return false
	}
	*c = cursor{uid: m.UID, from: c.from, next: m.Offset + 1, known: true}
	if s.opt.ByTime {
		// After a reconnect, the new node does not know which timestamps were already delivered, so
		// the client must also check whether the message is late.
		m.Late = m.Late || m.TS < s.high
		s.high = max(s.high, m.TS)
	}
	return true
}

// cursorOf returns the cursor of a partition. If there is none, it creates one that points to the
// beginning of the partition.
func (s *Subscription) cursorOf(key stream) *cursor {
	c := s.cursors[key]
	if c == nil {
		c = &cursor{from: wire.Position{Kind: wire.Earliest}}
		s.cursors[key] = c
		s.partitions = max(s.partitions, key.partition+1)
	}
	return c
}

// listed is called when the node has listed the topics. It updates the cursors, and sends the SUB
// if none was sent on this connection yet.
func (s *Subscription) listed() error {
	lines := s.lines
	s.lines = nil
	s.asking.Store(false)
	for i := range lines {
		l := &lines[i]
		ask := slices.IndexFunc(s.asked, func(t wire.TopicSelector) bool { return t.Matches(l.Topic, l.Partition) })
		if ask < 0 {
			continue
		}
		c := s.cursorOf(stream{l.Topic, l.Partition})
		if !s.begun {
			if err := s.begin(c, l, s.asked[ask]); err != nil {
				return err
			}
		}
		if l.UID < c.uid {
			if !s.lagging(&c.old) {
				*c = cursor{from: wire.Position{Kind: wire.Earliest}}
			}
			return fmt.Errorf("%w: it has an older version of topic %s", errLags, l.Topic)
		}
		c.old = lag{}
	}
	s.begun, s.limit = true, forever
	if s.sid == "" {
		return s.subscribe()
	}
	return nil
}

// begin applies From to a partition that exists when the subscription begins.
func (s *Subscription) begin(c *cursor, l *wire.TopicLine, ask wire.TopicSelector) error {
	c.uid, c.from = l.UID, s.opt.From
	if s.after != nil && s.after.uid != 0 {
		if l.UID > s.after.uid { // the topic was deleted and created again
			c.from = wire.Position{Kind: wire.Earliest}
			return nil
		}
		c.uid = s.after.uid
		if next := s.after.offset(l.Partition); next != unknownOffset {
			c.next, c.known = next, true
			return nil
		}
	}
	switch s.opt.From.Kind {
	case wire.Latest:
		c.next, c.known = l.Next, true
	case wire.AtOffset:
		if l.Partitions > 1 && ask.Partition == wire.AnyPartition {
			return wire.Errorf(wire.Range, "topic %s has %d partitions: an offset needs %s/<partition>", l.Topic, l.Partitions, l.Topic)
		}
	case wire.BackInTime:
		micros, _ := s.opt.From.Time(s.cn.hello.Now)
		s.opt.From = wire.Position{Kind: wire.AtTime, Micros: micros} // all partitions start at the same time
		c.from = s.opt.From
	}
	return nil
}

// subscribe sends the SUB.
func (s *Subscription) subscribe() error {
	s.sids++
	s.sid = strconv.Itoa(s.sids)
	q := wire.Request{Verb: wire.Sub, SID: s.sid, ByTime: s.opt.ByTime, MaxDelay: s.opt.MaxDelay, MaxValue: s.opt.MaxValue}
	add := func(t wire.TopicSelector, from wire.Position, uid uint64) {
		q.Topics = append(q.Topics, t)
		q.Froms = append(q.Froms, from)
		q.UIDs = append(q.UIDs, uid)
	}
	for _, key := range slices.SortedFunc(maps.Keys(s.cursors), func(a, b stream) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	}) {
		c := s.cursors[key]
		add(wire.TopicSelector{Name: key.topic, Partition: key.partition}, c.position(), c.uid)
	}
	for _, t := range s.asked {
		add(t, s.toCome(t), 0)
	}
	if len(q.Froms) == 1 {
		q.From, q.Froms = q.Froms[0], nil
	}
	_, err := s.cn.Write(wire.AppendRequest(nil, &q))
	return err
}

// toCome returns the start position for partitions that match t but do not exist yet. They normally
// start at their first message. If SubscribeOptions.From is a time, they start at that time. If
// From is an offset, they start at that offset, but only if t is not a pattern and the subscription
// has never seen the topic. The last condition keeps the offset from being applied to a recreated
// topic.
func (s *Subscription) toCome(t wire.TopicSelector) wire.Position {
	switch from := s.opt.From; {
	case from.Kind == wire.AtTime, from.Kind == wire.AtOffset && !t.IsPattern() && !s.knows(t):
		return from
	}
	return wire.Position{Kind: wire.Earliest}
}

// knows reports whether the subscription has seen a topic that t selects.
func (s *Subscription) knows(t wire.TopicSelector) bool {
	for key, c := range s.cursors {
		if c.uid != 0 && t.Matches(key.topic, key.partition) {
			return true
		}
	}
	return false
}

// lagging is called when a node's data is older than the subscription's position. It records in l
// when that first happened. For the duration of Options.Deadline after that, it returns true,
// because the nodes may still catch up. Later it returns false, and the position is assumed to be
// wrong.
func (s *Subscription) lagging(l *lag) bool {
	now := s.c.opt.Clock.Mono()
	if !l.is {
		*l = lag{true, now}
	}
	return now-l.since <= s.c.opt.Deadline
}

// refused handles an error from the node. If the node ended the subscription for being too far
// behind, or if the next message has expired, refused subscribes again. Other errors are returned.
func (s *Subscription) refused(e *wire.Error) error {
	sid, ended := e.Field("sub")
	if ended && sid != s.sid {
		return nil
	}
	if at, first, ok := e.Start(); ok {
		s.skip(at, first)
		return s.subscribe()
	}
	if ended && e.Code == wire.Busy {
		if next, _ := e.Field("next"); s.partitions == 0 {
			if at, err := wire.ParsePosition(next); err == nil {
				s.opt.From = at
			}
		}
		return s.subscribe()
	}
	if e.Code == wire.Range && s.given() && s.lagging(&s.past) {
		return fmt.Errorf("%w: %w", errLags, e)
	}
	return e
}

// given reports whether the subscription's position is known to be valid: a cursor has a known next
// offset, or a node has accepted the SUB. If the position is valid, a RANGE error means that the
// current node is behind. Otherwise such an error means that the caller gave a wrong offset.
func (s *Subscription) given() bool {
	for _, c := range s.cursors {
		if c.known {
			return true
		}
	}
	return s.held
}

// Close ends the subscription. It may be called from another goroutine; Next
// then returns false.
func (s *Subscription) Close() error {
	s.cancel(ErrClosed)
	s.using.Lock()
	defer s.using.Unlock()
	s.end(ErrClosed)
	return nil
}
