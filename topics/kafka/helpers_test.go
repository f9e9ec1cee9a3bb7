package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

const testShards = 2

// node is a fake of node 1 in a cluster of 3. It keeps topics and messages in a backendtest.Fake,
// and consumer groups in a real topics.Broker. At first it leads all raft groups, and has the topic
// "orders" with two partitions.
type node struct {
	*backendtest.Fake

	mu sync.Mutex // guards the fields below
	nodeState
	groups  *topics.Broker
	index   uint64
	changes []func(error) // group changes delayed by holdChanges; see releaseChanges
}

// nodeState is the part of a node that tests read and set.
type nodeState struct {
	level       topics.Level
	leader      int
	term        uint64 // the latest raft term that the node knows of
	missedTerms uint64 // the number of later terms that the node does not know of
	behind      bool   // the node's copy of the catalogue is behind, so Deleted returns false
	unconfirmed bool   // no majority confirms a read, so Barrier blocks until its context ends
	holdChanges bool
	refusal     error         // if not nil, every publish fails with this error
	readTime    time.Duration // how long each Read takes
	follows     []bool        // the value of Publish.Follows in each publish so far
	limits      []string      // the same for Publish.Term and Publish.WhileLed
}

func newNode() *node {
	n := &node{Fake: backendtest.New(), nodeState: nodeState{level: topics.HighestLevel(), leader: 1, term: 1}, groups: topics.NewBroker()}
	n.Shards = testShards
	n.create("orders", 2)
	return n
}

func (n *node) create(name string, partitions int) {
	t := v1alpha1.NewTopic()
	t.Name = name
	t.Spec.Partitions, t.Spec.DeletionPolicy = partitions, v1alpha1.DeletionDelete
	if _, _, err := n.PutTopic(context.Background(), t); err != nil {
		panic(err)
	}
}

func (n *node) set(change func(*nodeState)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change(&n.nodeState)
}

func (n *node) state() nodeState {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.nodeState
}

func (n *node) Leadership(uint64) backend.Leadership {
	s := n.state()
	return backend.Leadership{Node: s.leader, Term: s.term, Serving: s.leader == 1}
}

func (n *node) Level() topics.Level { return n.state().level }

func (n *node) Barrier(ctx context.Context, c wire.Consistency, indexes []backend.MinIndex) (uint64, error) {
	if n.state().unconfirmed {
		<-ctx.Done()
		return 0, ctx.Err()
	}
	return n.Fake.Barrier(ctx, c, indexes)
}

func (n *node) Brokers() []Broker {
	return []Broker{{ID: 1, Host: "n1", Port: 9401, Up: true}, {ID: 2, Host: "n2", Port: 9402, Up: true}, {ID: 3, Host: "n3", Port: 9403}}
}

func (n *node) Publish(p *backend.Publish) {
	n.set(func(s *nodeState) {
		s.follows, s.limits = append(s.follows, p.Follows), append(s.limits, fmt.Sprint(p.Term, p.WhileLed))
	})
	if err := n.state().refusal; err != nil {
		p.Done.Complete(wire.Receipt{}, err)
		return
	}
	p.Batch = bytes.Clone(p.Batch)
	n.Fake.Publish(p)
}

func (n *node) Read(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	pass(n.state().readTime)
	return n.Fake.Read(s, from, maxBytes)
}

func (n *node) ReadAtMost(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	return n.Read(s, from, maxBytes)
}

func (n *node) BytesAt(s topics.Stream, offset uint64) int {
	if batches, _ := n.Fake.Read(s, offset, 1); len(batches) > 0 {
		return len(batches[0].Batch)
	}
	return 0
}

func (n *node) SeekClientTime(s topics.Stream, _ uint64) (uint64, error) { return n.Seek(s, 0) }

func (n *node) DeleteMessages(_ context.Context, s topics.Stream, offset uint64) error {
	t, _ := n.TopicByUID(s.UID)
	if first, _, _ := n.Bounds(s); offset > first {
		n.Trim(t.Name, s.Partition, offset)
	}
	return nil
}

func (n *node) TopicByUID(uid uint64) (*topics.Topic, bool) {
	for _, t := range n.Topics("", 1000) {
		if t.UID == uid {
			return t, true
		}
	}
	return nil, false
}

func (n *node) Deleted(uid uint64) bool {
	_, exists := n.TopicByUID(uid)
	return !exists && !n.state().behind
}

func (n *node) ConsumerGroup(name string) (topics.ConsumerGroup, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.groups.ConsumerGroup(name)
}

func (n *node) ConsumerGroups(shard int) []topics.ConsumerGroup {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(n.groups.ConsumerGroups(), func(g topics.ConsumerGroup) bool { return topics.GroupShard(g.Name, testShards) != shard })
}

func (n *node) Committed(name string) []topics.Committed {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.groups.Committed(name)
}

func (n *node) ChangeGroup(c topics.GroupChange, done func(error)) {
	request := topics.NewGroupChange(c)
	finish := func(err error) {
		if err == nil {
			err = n.apply(request)
		}
		done(err)
	}
	if !n.state().holdChanges {
		finish(nil)
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.changes = append(n.changes, finish)
}

// releaseChanges applies the held changes of groups, or fails them with err.
func (n *node) releaseChanges(err error) {
	n.mu.Lock()
	held := n.changes
	n.changes, n.holdChanges = nil, false
	n.mu.Unlock()
	for _, finish := range held {
		finish(err)
	}
}

func (n *node) apply(r topics.Request) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.index++
	command := topics.Command{Kind: r.Kind, Body: r.Body, Session: topics.ForwardingSession{RaftID: 1, Start: 1}, Sequence: n.index, Stamp: topics.Stamp{TS: n.index}}
	data := topics.AppendCommand(nil, command)
	data[0] = n.level.Formats().Entry
	outcomes, err := n.groups.Apply(topics.Entry{Index: n.index, Term: n.term + n.missedTerms, Data: data})
	if err != nil {
		panic(err)
	}
	err, known := map[topics.Code]error{
		topics.OK: nil, topics.NoGroup: backend.ErrNoGroup, topics.GroupInUse: backend.ErrGroupInUse,
		topics.NotCoordinator: backend.ErrNotCoordinator, topics.GroupsFull: wire.Errorf(wire.Busy, "full"),
	}[outcomes[0].Code]
	if !known {
		panic("a change of a group was refused: " + outcomes[0].Code.Text(0))
	}
	return err
}

// pass advances the time of a synctest bubble.
func pass(d time.Duration) {
	if d > 0 {
		<-time.After(d)
	}
}

// rig runs a Server in a synctest bubble. The rig also acts as that server's net.Listener and
// Options.Shared.
type rig struct {
	*node
	t        *testing.T
	shutDown func() // returns when Serve has returned

	requests, arriving, sending          *web.Budget
	acknowledged, refused, sent, clients atomic.Int64
	dialled                              atomic.Uint64
	untrusted                            atomic.Bool
	list                                 access.List
	acceptc                              chan net.Conn
	closedc                              chan struct{}
}

const (
	testBudget      = 4 << 20
	testConnections = 16
)

// serve runs a test with a server, and then checks that the server has released everything.
func serve(t *testing.T, test func(r *rig)) { serveWith(t, func(*Options) {}, test) }

// serveWith is like serve, but calls change to change the server's options.
func serveWith(t *testing.T, change func(*Options), test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{
			node: newNode(), t: t, acceptc: make(chan net.Conn), closedc: make(chan struct{}),
			requests: web.NewBudget(testBudget), arriving: web.NewBudget(testBudget), sending: web.NewBudget(testBudget),
		}
		o := Options{
			Backend: r.node, Shared: r, Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: slog.New(slog.DiscardHandler),
			Guard:     access.New(access.Options{List: &r.list, Passwords: func(string) string { return password }, IsLocal: func(net.Conn) bool { return !r.untrusted.Load() }}),
			ClusterID: "demo", Node: 1, Shards: testShards, MaxConnections: testConnections,
		}
		change(&o)
		s := New(o)
		ctx, cancel := context.WithCancel(context.Background())
		served := make(chan error, 1)
		go func() { served <- s.Serve(ctx, r) }()
		r.shutDown = sync.OnceFunc(func() {
			cancel()
			if err := <-served; err != nil {
				t.Error(err)
			}
		})
		defer r.shutDown()
		test(r)
		r.shutDown()
		r.equal("budgets, clients and watches in use", fmt.Sprint(r.requests.InUse(), r.arriving.InUse(), r.sending.InUse(), r.clients.Load(), r.Watches()), "0 0 0 0 0")
	})
}

func (r *rig) Budgets() (_, _, _ *web.Budget) { return r.requests, r.arriving, r.sending }

func (r *rig) CountAcknowledged(n, _ int, _ bool, _ time.Duration) { r.acknowledged.Add(int64(n)) }

func (r *rig) CountRefused(n int, _ wire.Code) { r.refused.Add(int64(n)) }
func (r *rig) CountSent(n int)                 { r.sent.Add(int64(n)) }
func (r *rig) CountClients(n int)              { r.clients.Add(int64(n)) }
func (r *rig) Addr() net.Addr                  { return loopback }

func (r *rig) Accept() (net.Conn, error) {
	select {
	case c := <-r.acceptc:
		return c, nil
	case <-r.closedc:
		return nil, net.ErrClosed
	}
}

func (r *rig) Close() error {
	close(r.closedc)
	return nil
}

// equal compares the printed forms of two values.
func (r *rig) equal(what string, got, want any) {
	r.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

var loopback = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}

// acceptedConn is the server's end of a net.Pipe, with the methods of a connection of access.Listen.
type acceptedConn struct {
	loopbackConn
	number uint64
	ended  *atomic.Bool
}

func (c acceptedConn) Number() uint64 { return c.number }
func (c acceptedConn) Ended() bool    { return c.ended.Load() }

type loopbackConn struct{ net.Conn }

func (loopbackConn) RemoteAddr() net.Addr { return loopback }

// client is a connection to a rig. Its writes do not block.
type client struct {
	t              *testing.T
	conn           net.Conn
	outc           chan []byte
	written        atomic.Int64 // the number of writes that the server has read completely
	ended          atomic.Bool  // the server's end reports that the client has closed the connection
	sent, received int32        // the correlation ids of the last request and the last response
}

func (r *rig) dial() *client {
	near, far := net.Pipe()
	c := &client{t: r.t, conn: near, outc: make(chan []byte, 1024)}
	r.acceptc <- acceptedConn{loopbackConn{far}, r.dialled.Add(1), &c.ended}
	go func() {
		for b := range c.outc {
			if _, err := near.Write(b); err == nil {
				c.written.Add(1)
			}
		}
	}()
	r.t.Cleanup(func() {
		near.Close()
		close(c.outc)
	})
	synctest.Wait()
	return c
}

// frame returns a request with its size and header.
func frame(req kmsg.Request, correlation int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, correlation)
}

// send sends a request. If the request's version is 0, send replaces it with the newest one that
// has the request's fields.
func (c *client) send(req kmsg.Request) {
	if find, ok := req.(*kmsg.FindCoordinatorRequest); ok && find.Version == 0 && find.CoordinatorKeys == nil {
		find.Version = 3
	}
	if req.GetVersion() == 0 {
		req.SetVersion(apis[kmsg.Key(req.Key())].newest)
	}
	c.sent++
	c.outc <- frame(req, c.sent)
}

// readFrame returns the next response with its size and header.
func (c *client) readFrame() ([]byte, error) {
	_ = c.conn.SetReadDeadline(time.Now().Add(time.Hour))
	b := make([]byte, 4)
	if _, err := io.ReadFull(c.conn, b); err != nil {
		return nil, err
	}
	b = append(b, make([]byte, binary.BigEndian.Uint32(b))...)
	_, err := io.ReadFull(c.conn, b[4:])
	return b, err
}

// decodeResponse fails unless b is exactly one response to this kind of request.
func decodeResponse(t *testing.T, key, version int16, b []byte) kmsg.Response {
	t.Helper()
	resp := kmsg.ResponseForKey(key)
	resp.SetVersion(version)
	if b = b[8:]; resp.IsFlexible() && key != kmsg.ApiVersions.Int16() {
		b = b[1:]
	}
	if err := resp.ReadFrom(b); err != nil || len(resp.AppendTo(nil)) != len(b) {
		t.Fatalf("malformed response to %s v%d (%v): %.200x", kmsg.NameForKey(key), version, err, b)
	}
	return resp
}

// receive returns the response to the oldest unanswered request. It decodes the response in the
// given version.
func receive[R kmsg.Response](c *client, version int16) R {
	c.t.Helper()
	b, err := c.readFrame()
	if c.received++; err != nil || int32(binary.BigEndian.Uint32(b[4:])) != c.received {
		c.t.Fatalf("response %d: %.20x, %v", c.received, b, err)
	}
	var none R
	return decodeResponse(c.t, none.Key(), version, b).(R)
}

func ask[R kmsg.Response](c *client, req kmsg.Request) R {
	c.t.Helper()
	c.send(req)
	return receive[R](c, req.GetVersion())
}

// silent checks that no response is ready.
func (c *client) silent() {
	c.t.Helper()
	_ = c.conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	if n, err := c.conn.Read(make([]byte, 1)); n > 0 || err == io.EOF {
		c.t.Fatalf("read %d bytes and %v, but the server should be waiting", n, err)
	}
}

// closed checks that the server closes the connection without a response, and returns how long
// that took.
func (c *client) closed() time.Duration {
	c.t.Helper()
	start := time.Now()
	if b, err := c.readFrame(); err != io.EOF {
		c.t.Fatalf("read %.20x and %v, but the connection should be closed", b, err)
	}
	return time.Since(start)
}

// alive checks that the server answers.
func (c *client) alive() {
	c.t.Helper()
	ask[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{})
}

// records returns a batch with one record for each timestamp. Each value has the given size.
func records(size int, timestamps ...int64) batch.Batch {
	var all []batch.Record
	for _, ms := range timestamps {
		all = append(all, batch.Record{Value: bytes.Repeat([]byte{'v'}, size), Timestamp: ms})
	}
	b, err := batch.Build(nil, all)
	if err != nil {
		panic(err)
	}
	return b
}

// show formats a request or a response on one line, without the fields that are zero or empty.
func show(message any) string { return showValue(reflect.ValueOf(message)) }

func showValue(v reflect.Value) string {
	var parts []string
	switch {
	case v.Kind() == reflect.Pointer:
		return showValue(v.Elem())
	case v.Kind() == reflect.Struct:
		for f, value := range v.Fields() {
			if f.IsExported() && f.Name != "Version" && !value.IsZero() {
				parts = append(parts, f.Name+":"+showValue(value))
			}
		}
		return "{" + strings.Join(parts, " ") + "}"
	case v.Kind() == reflect.Array:
		return fmt.Sprintf("%x", v)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return fmt.Sprintf("(%d bytes)", v.Len())
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, showValue(v.Index(i)))
		}
		return "[" + strings.Join(parts, " ") + "]"
	}
	return fmt.Sprint(v)
}
