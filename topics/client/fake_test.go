package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

const fakeMax = 10_000

// fakeCluster holds the state that several fake nodes share: topics, message ids and producers. The
// nodes behave as docs/protocol.md describes.
type fakeCluster struct {
	mu        sync.Mutex
	topics    map[string][]*fakePartition
	producers map[string]*fakeProducer // by producer name, partition and topic uid
	epochs    uint64
	ids       map[string]wire.Receipt
	forgets   bool           // ids are forgotten at once, as with a dedupWindow of 0
	asked     map[string]int // the number of requests received, by verb
	nodes     map[string]*fakeNode
	grown     *sync.Cond // signals new messages and topics
	dups      int
	age       int // added to the timestamp of each new message
	// older is subtracted from age whenever a topic is deleted. If it is positive, a recreated
	// topic has older timestamps than the deleted one.
	older    int
	uids     map[string]uint64
	uid      uint64   // the uid of the newest topic
	password string   // the password that clients must send; empty if none is required
	id       string   // the cluster id in the greeting; without one, the nodes are those of a release
	listed   []string // the nodes in the reply to NODES
}

type fakePartition struct {
	messages []wire.Message
	of       int // the topic's number of partitions, as far as this partition's shard knows
	first    int // messages before this one have expired
}

// fakeNode is one node of a fakeCluster. Its fields may be changed only while fakeCluster.mu is
// held.
type fakeNode struct {
	c    *fakeCluster
	addr string
	down bool // connections are refused
	// paused makes the node act like a suspended process: it accepts connections, but answers nothing.
	paused bool
	full   bool // connections are greeted with BUSY
	mute   bool // PRODUCER requests are never answered
	// batches makes the node hold back its acknowledgements until it has read all buffered
	// requests, and then send them together.
	batches bool
	// script decides how to handle the n-th request of a connection; the first request has n = 1.
	// If script is nil, the node answers every request normally.
	script func(n int, q *wire.Request) fakeAction
	// behind is how many messages of each partition the node does not have yet.
	behind int
	stale  uint64 // subtracted from the topic uids that the node reports, so that it seems to lag
	conns  map[net.Conn]bool
	dialed int
	told   []*fakeQueue // the connections that have sent NODES
}

// fakeAction is what a node does with a request.
type fakeAction struct {
	drop   bool        // close the connection without processing the request
	lose   bool        // process the request, and close the connection without an answer
	silent bool        // do not respond any more
	refuse *wire.Error // answer with this error, without processing the request
	late   *wire.Error // process the request, but answer with this error
}

func newFakeCluster(nodes ...string) *fakeCluster {
	c := &fakeCluster{topics: make(map[string][]*fakePartition), producers: make(map[string]*fakeProducer),
		ids: make(map[string]wire.Receipt), asked: make(map[string]int), uids: make(map[string]uint64), nodes: make(map[string]*fakeNode)}
	c.grown = sync.NewCond(&c.mu)
	for _, addr := range nodes {
		c.nodes[addr] = &fakeNode{c: c, addr: addr, conns: make(map[net.Conn]bool)}
	}
	return c
}

// create creates a topic with messages, distributed over its partitions.
func (c *fakeCluster) create(name string, partitions, messages int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.madeLocked(name)
	for range partitions {
		c.topics[name] = append(c.topics[name], &fakePartition{of: partitions})
	}
	for i := range messages {
		c.appendLocked(wire.TopicSelector{Name: name, Partition: i % partitions}, &wire.Request{Payload: fmt.Appendf(nil, "%d", i)})
	}
	c.grown.Broadcast()
}

func (c *fakeCluster) createLocked(name string) {
	c.madeLocked(name)
	c.topics[name] = []*fakePartition{{of: 1}}
	c.grown.Broadcast()
}

func (c *fakeCluster) madeLocked(name string) {
	c.uid++
	c.uids[name] = c.uid
}

// expire sets the first offset of each partition of a topic. The messages before it have expired.
func (c *fakeCluster) expire(name string, first int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.topics[name] {
		p.first = first
	}
	c.grown.Broadcast()
}

// remove deletes a topic.
func (c *fakeCluster) remove(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.topics, name)
	c.age -= c.older
}

func (c *fakeCluster) publish(name string, partition int, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.appendLocked(wire.TopicSelector{Name: name, Partition: partition}, &wire.Request{Payload: []byte(text)})
}

// duplicates returns how many duplicate messages the cluster has received.
func (c *fakeCluster) duplicates() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dups
}

// dials returns how many connections were opened to a node.
func (c *fakeCluster) dials(node string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[node].dialed
}

// questions returns how many requests with the given verb the cluster has received.
func (c *fakeCluster) questions(verb string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.asked[verb]
}

func (c *fakeCluster) values(name string, partition int) (out []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if partition < len(c.topics[name]) {
		for _, m := range c.topics[name][partition].messages {
			out = append(out, string(m.Value))
		}
	}
	return out
}

func (c *fakeCluster) dial(_ context.Context, addr string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[addr]
	if n == nil || n.down {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	n.conns[far] = true
	n.dialed++
	go n.serve(far)
	return near, nil
}

// set changes a node's behaviour.
func (c *fakeCluster) set(addr string, change func(n *fakeNode)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c.nodes[addr])
}

// cut closes all connections of a node.
func (c *fakeCluster) cut(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn := range c.nodes[addr].conns {
		conn.Close()
	}
}

// serve handles one connection. Replies go through an unbounded queue, so that the node can keep
// reading requests even if the client does not read the replies.
func (n *fakeNode) serve(conn net.Conn) {
	out := newFakeQueue()
	var writer sync.WaitGroup
	writer.Go(func() {
		for {
			p := out.take()
			if p == nil {
				return
			}
			if _, err := conn.Write(p); err != nil {
				return
			}
		}
	})
	var subs sync.WaitGroup
	over := make(chan struct{})
	defer func() {
		n.c.mu.Lock()
		close(over)
		delete(n.conns, conn)
		n.c.grown.Broadcast()
		n.c.mu.Unlock()
		conn.Close()
		subs.Wait()
		out.put(nil)
		writer.Wait()
	}()
	if n.isPaused() {
		_, _ = io.Copy(io.Discard, conn)
		return
	}
	if n.isFull() {
		_, _ = conn.Write(wire.AppendError(nil, wire.Errorf(wire.Busy, "too many connections")))
		return
	}
	out.put(wire.AppendHelloWithID(nil, &wire.Hello{Node: n.addr, Cluster: "fake", Now: 5_000_000, Eps: -1, Max: fakeMax, Auth: n.c.password != ""}, n.c.id))
	known := n.c.password == ""
	in := wire.NewReader(conn, fakeMax)
	var q wire.Request
	var batch []byte
	for i := 1; ; i++ {
		err := in.Next(&q)
		var refused *wire.Error
		if errors.As(err, &refused) {
			out.put(wire.AppendError(nil, refused))
			if refused.Close {
				return
			}
			continue
		}
		if err != nil {
			return
		}
		n.c.mu.Lock()
		script, batches := n.script, n.batches
		n.c.asked[q.Verb.String()]++
		n.c.mu.Unlock()
		switch {
		case q.Verb == wire.Auth && q.Password == n.c.password:
			known = true
			out.put(wire.AppendOK(nil))
			continue
		case !known:
			out.put(wire.AppendError(nil, wire.Errorf(wire.NoPassword, "a password is required")))
			continue
		}
		if q.Verb == wire.Nodes {
			n.follow(out)
			continue
		}
		var do fakeAction
		if script != nil && q.Verb != wire.Producer {
			do = script(i, &q)
		}
		switch {
		case do.drop:
			return
		case do.silent || n.isPaused() || q.Verb == wire.Producer && n.isMute():
			_, _ = io.Copy(io.Discard, conn)
			return
		case do.refuse != nil:
			out.put(wire.AppendError(nil, do.refuse))
			continue
		}
		switch q.Verb {
		case wire.Pubn:
			r, gap := n.c.apply(&q)
			switch {
			case do.lose:
				return
			case do.late != nil:
				out.put(wire.AppendError(nil, do.late))
			case gap != nil:
				out.put(wire.AppendError(nil, gap))
			case batches && in.Buffered() > 0:
				batch = wire.AppendAck(batch, &r, "")
			default:
				out.put(wire.AppendAck(batch, &r, ""))
				batch = nil
			}
		case wire.Producer:
			out.put(n.c.begin(&q))
		case wire.Topics:
			out.put(n.topics(q.Topics))
		case wire.Info:
			out.put(wire.AppendEndCount(wire.AppendNodeLine(nil, &wire.NodeLine{Node: n.addr}), 1))
		case wire.Time:
			out.put(wire.AppendEndCount(wire.AppendClockLine(nil, &wire.ClockLine{Node: n.addr, State: "synchronised"}), 1))
		case wire.History:
			answer, cut := n.history(&q, do.lose)
			out.put(answer)
			if cut {
				// Queue an empty item after the answer. Once the writer goroutine has taken the
				// empty item, the answer has been written, and the connection can be closed.
				out.put([]byte{})
				out.drained()
				return
			}
		case wire.Sub:
			sub, refused := n.subscribe(&q)
			if refused != nil {
				out.put(wire.AppendError(nil, refused))
				continue
			}
			out.put(wire.AppendSub(nil, sub.sid))
			subs.Go(func() { n.deliver(sub, out, over) })
		default:
			out.put(wire.AppendError(nil, wire.Errorf(wire.UnknownVerb, "%v", q.Verb)))
		}
	}
}

func (n *fakeNode) isPaused() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.paused
}

func (n *fakeNode) isMute() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.mute
}

func (n *fakeNode) isFull() bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.full
}

func (n *fakeNode) topics(asked []wire.TopicSelector) (out []byte) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	count := 0
	for name, all := range n.c.topics {
		for i, p := range all {
			wanted := len(asked) == 0
			for _, t := range asked {
				wanted = wanted || t.Matches(name, i)
			}
			if wanted {
				count++
				out = wire.AppendTopicLine(out, &wire.TopicLine{Topic: name, Partition: i, Partitions: len(all), Leader: "n1", Next: uint64(n.end(p)), UID: n.uid(name)})
			}
		}
	}
	return wire.AppendEndCount(out, count)
}

// uid returns the uid of a topic as this node knows it.
func (n *fakeNode) uid(topic string) uint64 { return n.c.uids[topic] - n.stale }

func (n *fakeNode) end(p *fakePartition) int { return max(0, len(p.messages)-n.behind) }

// history answers HISTORY. If half is set, only the first half of the messages is sent.
func (n *fakeNode) history(q *wire.Request, half bool) (out []byte, cut bool) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	all := n.c.topics[q.Topic.Name]
	if all == nil {
		return wire.AppendError(nil, wire.Errorf(wire.NoTopic, "topic %s does not exist", q.Topic.Name)), false
	}
	var found []wire.Message
	for i, p := range all {
		if q.Topic.Partition == wire.AnyPartition || q.Topic.Partition == i {
			end := uint64(n.end(p))
			from, until := uint64(0), end
			if q.From.Kind == wire.AtOffset {
				if from = q.From.Offset; from > end {
					return wire.AppendError(nil, wire.PastEndError(from, end)), false
				}
				if from < uint64(p.first) {
					return wire.AppendError(nil, wire.BelowStartError(wire.TopicSelector{Name: q.Topic.Name, Partition: wire.AnyPartition}, from, uint64(p.first))), false
				}
			}
			if q.Until.Kind == wire.AtOffset {
				until = min(until, q.Until.Offset)
			}
			if from < until {
				found = append(found, p.messages[from:until]...)
			}
		}
	}
	if q.Last > 0 && uint64(len(found)) > q.Last {
		found = found[uint64(len(found))-q.Last:]
	}
	if q.Reverse {
		for i, j := 0, len(found)-1; i < j; i, j = i+1, j-1 {
			found[i], found[j] = found[j], found[i]
		}
	}
	if q.Limit > 0 && uint64(len(found)) > q.Limit {
		found = found[:q.Limit]
	}
	if half {
		found = found[:(len(found)+1)/2]
	}
	for i := range found {
		out = wire.AppendMessage(out, "-", &found[i])
	}
	if half {
		return out, true
	}
	var next uint64
	if len(found) > 0 {
		next = found[len(found)-1].Offset
		if !q.Reverse {
			next++
		}
	}
	return wire.AppendEnd(out, &wire.End{Topic: q.Topic.Name, N: uint64(len(found)), Next: wire.OffsetPosition(next), AsOf: 77}), false
}

// fakeSub is a subscription on a fake node. The node delivers the partitions one after the other,
// even if order by time is requested.
type fakeSub struct {
	sid    string
	topics []wire.TopicSelector
	uids   []uint64                  // the uid that the client expects for each element of topics; 0 matches any
	at     map[string]uint64         // the next offset, by topic/partition
	of     map[string]*fakePartition // by topic/partition: the partition that the next offset belongs to
}

func (n *fakeNode) subscribe(q *wire.Request) (*fakeSub, *wire.Error) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	s := &fakeSub{q.SID, slices.Clone(q.Topics), slices.Clone(q.UIDs), make(map[string]uint64), make(map[string]*fakePartition)}
	for i, t := range q.Topics {
		from := q.From
		if len(q.Froms) > 0 {
			from = q.Froms[i]
		}
		key := fmt.Sprintf("%s/%d", t.Name, max(t.Partition, 0))
		if _, ok := s.at[key]; ok || t.IsPattern() {
			continue
		}
		all := n.c.topics[t.Name]
		if all == nil || q.UIDs[i] != 0 && q.UIDs[i] != n.uid(t.Name) {
			s.at[key] = from.Offset
			continue
		}
		if t.Partition >= len(all) {
			return nil, wire.Errorf(wire.Range, "topic has %d partitions", len(all))
		}
		p := all[max(t.Partition, 0)]
		first, refused := n.start(p, from)
		if refused != nil {
			return nil, refused
		}
		s.at[key], s.of[key] = first, p
	}
	return s, nil
}

func (n *fakeNode) start(p *fakePartition, from wire.Position) (uint64, *wire.Error) {
	end := uint64(n.end(p))
	switch from.Kind {
	case wire.Latest, wire.Unset:
		return end, nil
	case wire.AtOffset:
		if from.Offset > end {
			return 0, wire.PastEndError(from.Offset, end)
		}
		return from.Offset, nil
	case wire.AtTime, wire.BackInTime:
		micros, _ := from.Time(5_000_000)
		return min(end, uint64(max(0, int64(micros)-1000))), nil
	default:
		return 0, nil
	}
}

func (n *fakeNode) deliver(s *fakeSub, out *fakeQueue, over chan struct{}) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	for {
		select {
		case <-over:
			return
		default:
		}
		for name, all := range n.c.topics {
			for i, p := range all {
				named := slices.IndexFunc(s.topics, func(t wire.TopicSelector) bool { return t.Matches(name, i) })
				if named < 0 || n.uid(name) < s.uids[named] {
					continue
				}
				key := fmt.Sprintf("%s/%d", name, i)
				if before := s.of[key]; before != p {
					if before != nil || s.uids[named] != 0 && s.uids[named] < n.uid(name) {
						s.at[key] = 0
					}
					s.of[key] = p
				}
				if s.at[key] < uint64(p.first) {
					e := wire.BelowStartError(wire.TopicSelector{Name: name, Partition: i}, s.at[key], uint64(p.first))
					e.Text = "sub=" + s.sid + " " + e.Text
					out.put(wire.AppendError(nil, e))
					return
				}
				for ; s.at[key] < uint64(n.end(p)); s.at[key]++ {
					m := p.messages[s.at[key]]
					m.UID = n.uid(name)
					out.put(wire.AppendMessage(nil, s.sid, &m))
				}
			}
		}
		n.c.grown.Wait()
	}
}

// fakeQueue is an unbounded queue of byte slices; a nil item marks the end of the queue.
type fakeQueue struct {
	mu    sync.Mutex
	cond  *sync.Cond
	items [][]byte
	idle  bool
}

func newFakeQueue() *fakeQueue {
	q := &fakeQueue{}
	q.cond = sync.NewCond(&q.mu)
	return q
}

func (q *fakeQueue) put(p []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = append(q.items, p)
	q.cond.Broadcast()
}

func (q *fakeQueue) take() []byte {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.idle = true
	q.cond.Broadcast()
	for len(q.items) == 0 {
		q.cond.Wait()
	}
	q.idle = false
	p := q.items[0]
	q.items = q.items[1:]
	return p
}

// drained waits until everything has been written.
func (q *fakeQueue) drained() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.items) > 0 || !q.idle {
		q.cond.Wait()
	}
}

// client returns a client of the cluster's nodes, in the order given.
func (c *fakeCluster) client(t testing.TB, change func(*Options), nodes ...string) *Client {
	t.Helper()
	opt := Options{Nodes: nodes, Clock: timesvc.NewSystem(timesvc.Skew{}), Dial: c.dial}
	if change != nil {
		change(&opt)
	}
	cl, err := New(opt)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

// within fails the test unless f returns within d of synctest time.
func within(t *testing.T, d time.Duration, f func()) {
	t.Helper()
	start := time.Now()
	f()
	if took := time.Since(start); took > d {
		t.Errorf("took %v, more than %v", took, d)
	}
}
