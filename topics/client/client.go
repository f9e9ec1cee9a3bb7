// Package client publishes messages to the topics of a cluster and reads them, over the text
// protocol. If a connection breaks, the client continues with another node.
//
//	c, err := client.New(client.Options{Nodes: []string{"127.0.0.1:9101", "127.0.0.1:9102", "127.0.0.1:9103"}})
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//	receipt, err := c.Publish(ctx, client.Message{Topic: "orders", Value: []byte("two coffees")})
//
// Publish stores a message only once, even across retries, and returns its receipt. To publish
// many messages, use one of these:
//
//	PublishAll   several messages, in order, and their results
//	Producer     any number of messages, in order, without waiting for each acknowledgement
//
// To read, use History for the existing messages of a topic, and Subscribe to follow new ones too.
//
// Every message is published by a Producer; Publish and PublishAll share a pool of them. A message
// that was sent but not answered has an unknown outcome. The client sends such a message again. The
// cluster recognises a duplicate by the message's ID, or by the Producer's name and the message's
// sequence number. PublishError says whether a failed message may have been stored.
//
// Invariants, each with a test of the same name:
//
//	ResendsInOrder:          after a disconnect a Producer sends all unanswered messages again,
//	                         oldest first, before new ones.
//	NoResendWithoutIdentity: a message without an identity is sent at most once, unless
//	                         the node answered that it was not written.
//	StoredOnce:              Publish stores a message once, after any number of
//	                         disconnects, and its failure does not affect others.
//	NoGapNoRepeat:           a Subscription delivers every offset of a partition once,
//	                         in order, after any number of disconnects.
//	StaysInItsCluster:       a learned address is used only if the node there belongs to
//	                         the cluster that has named it.
//
// The client does not track leaders, because any node accepts any request. The protocol is
// described in docs/protocol.md. Start reading at Producer.Send and Producer.run.
package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

// Options configure a Client. Zero fields mean the default.
type Options struct {
	// Nodes are the client addresses (host:port) of the cluster's nodes, at least one. The
	// client connects to the first one, and after a failure to the next one.
	//
	// Once it has reached a node, the client keeps one more connection open, on which it learns the
	// cluster's current nodes. It uses those if the ones listed here are unreachable or removed.
	Nodes []string
	// OnlyNodes restricts the client to the addresses in Nodes.
	OnlyNodes bool
	// Clock defaults to the system clock; tests replace it.
	Clock timesvc.Clock
	// Login returns the name and password for nodes that require them; "wiberctl password NAME"
	// prints the password. Login may be called concurrently. On Linux, a process needs no password
	// if it runs on the same machine and as the same user as the node.
	Login func() (name, password string, err error)
	// TLS makes the client use TLS, which nodes require except on loopback. Its RootCAs must contain
	// the output of "wiberctl certificate", unless the nodes have a certificate that the system
	// trusts. Default: plain text.
	TLS *tls.Config
	// Dial opens connections; default TCP. If the field TLS is set, the client runs TLS over these
	// connections. If Dial returns an *access.SettingError, the client does not retry.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Timeout has two uses. It is how long a node may wait for a leader when a Producer publishes,
	// and how long the client retries a read that gets no answer. The default is 10 s.
	Timeout time.Duration
	// Deadline is the total time for which the client retries a message, across all nodes;
	// default 60 s.
	Deadline time.Duration
	// Stall is how long a node with unanswered requests may stay silent before the client tries
	// another node; default 5 s. A smaller value detects a hung node sooner, but causes more
	// messages to be sent twice. A healthy node is also silent while it waits for a leader. Publish
	// therefore tells the node to wait at most Stall minus one second (or half of Stall, if that is
	// longer), so that the node answers before the client gives up.
	Stall time.Duration
	// WindowMessages is the largest number of unanswered messages; default 4,096.
	// When the window is full, Send waits.
	WindowMessages int
	// WindowBytes limits the total size of unanswered messages; default 8 MiB. A larger message is
	// still sent, but only when no other message is unanswered.
	WindowBytes int
	// Connections limits the number of concurrent Publish and PublishAll calls, each of which uses
	// its own connection; default 64. Further calls wait.
	Connections int
	// Direct is set only by a node's own HTTP server. That server's client talks to the node in the
	// same process, and has no other node to try. Publish then sends messages without a sequence
	// number.
	Direct bool
	// DialTimeout limits the wait for a connection, and again the wait for its greeting; default 1 s.
	//
	// Deprecated: Keep the default. After a timeout the client tries the next node.
	DialTimeout time.Duration
	// Lanes is used if Connections is 0.
	//
	// Deprecated: Use Connections.
	Lanes int
}

func (o Options) withDefaults() (Options, error) {
	if len(o.Nodes) == 0 {
		return o, errors.New("client: no node address given")
	}
	if o.Clock == nil {
		o.Clock = timesvc.NewSystem(timesvc.Skew{})
	}
	for _, f := range []struct {
		v   *time.Duration
		def time.Duration
	}{{&o.DialTimeout, dialTimeout}, {&o.Timeout, 10 * time.Second}, {&o.Deadline, time.Minute}, {&o.Stall, 5 * time.Second}} {
		if *f.v == 0 {
			*f.v = f.def
		}
		if *f.v < 0 {
			return o, fmt.Errorf("client: negative duration %v in Options", *f.v)
		}
	}
	if o.WindowMessages <= 0 {
		o.WindowMessages = 4096
	}
	if o.WindowBytes <= 0 {
		o.WindowBytes = 8 << 20
	}
	if o.Connections <= 0 {
		o.Connections = cmp.Or(max(o.Lanes, 0), 64)
	}
	if o.Dial == nil {
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	return o, nil
}

// Client publishes to and reads from one cluster. All methods may be called
// concurrently. It connects when it is first used.
type Client struct {
	opt   Options
	pool  pool
	nodes directory
	node  atomic.Int64 // which node readers connect to; see route.at
	max   atomic.Int64 // the message size limit in the latest greeting of a node; 0 until one arrives

	sender func() (*Producer, error) // returns the Producer of Send, which the first call starts

	ctx     context.Context // cancelled by Close
	cancel  context.CancelCauseFunc
	mu      sync.Mutex // held during running.Go, so that no goroutine starts after Close
	running sync.WaitGroup
}

// New returns a Client that is not connected yet. The caller must close it.
func New(opt Options) (*Client, error) {
	opt, err := opt.withDefaults()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	c := &Client{opt: opt, pool: pool{tokens: make(chan struct{}, opt.Connections)}, ctx: ctx, cancel: cancel}
	c.nodes.init(opt.Nodes)
	c.sender = sync.OnceValues(c.newSender)
	return c, nil
}

// Close fails unanswered messages and closes all connections, including those of Producers,
// Histories and Subscriptions. It must not be called from a done function of Producer.Send.
func (c *Client) Close() error {
	c.mu.Lock()
	c.cancel(ErrClosed)
	c.mu.Unlock()
	c.running.Wait()
	return nil
}

// start runs f in a goroutine that Close waits for.
func (c *Client) start(f func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return ErrClosed
	}
	c.running.Go(f)
	return nil
}

// Message is a message to publish.
type Message struct {
	// Topic is name or name/partition. By default the partition is chosen by the key, or else
	// by the ID, or else round-robin.
	Topic string
	Key   []byte // nil if the message has no key
	// ID identifies the message across all publishers; nil means no ID. If the same message is
	// published again within the topic's dedupWindow (default 10 minutes), it is not stored again,
	// and the original receipt is returned with Duplicate set. Duplicate may also be set if this
	// client retried the message. Never reuse an ID for a different message, because IDs may be
	// remembered for longer than dedupWindow.
	ID      []byte
	Headers []wire.Header
	Value   []byte
	// RecordFields gives the message its own timestamp or a null value, as Kafka clients do.
	wire.RecordFields
	// Restored holds the original offset and stamp of a message from a backup, and is nil for a new
	// message. For a restored message, Topic must name the partition. The partition accepts
	// restored messages only in order, and only if it contains no other messages. As a special
	// case, if Restored.TS is 0, no message is stored, and the request advances the partition to
	// Restored's offset and drops the messages below that offset.
	Restored *wire.Restored
	// Gap is the number of offsets directly before Restored's that compaction has removed, at most
	// wire.MaxGap. If Batch is set and Value is empty, only the gap is restored.
	Gap uint64
	// Batch is set if Value is a Kafka record batch, whose messages are restored together from
	// Restored's offset on. The Message then has no key, ID, headers or RecordFields.
	Batch bool
	// Timeout replaces Options.Deadline for this message, if not 0. The result may take up to a
	// second longer, because the client waits for the answer to the last attempt.
	Timeout time.Duration
}

// Result is the outcome of publishing a message.
type Result struct {
	// N is the position of the message among those of its Producer or PublishAll call. The first
	// message has N = 1.
	N uint64
	// Receipt is the acknowledgement, if Err is nil.
	Receipt wire.Receipt
	// Err is nil or a *PublishError.
	Err error
}

// PublishError says why a message was not acknowledged, and whether it may
// be stored nevertheless. Get it with errors.As.
type PublishError struct {
	// Class is wire.NotWritten if the message is not stored and never will be, so it is safe to
	// publish it again. With wire.Unknown and wire.Fault the message may be stored. To avoid a
	// duplicate, publish it again only if it has an ID, and only within the topic's dedupWindow.
	Class wire.Class
	// Err is the node's *wire.Error, or a context's or connection's error.
	Err error
}

// Error returns the class and the cause.
func (e *PublishError) Error() string {
	if refused, ok := e.Err.(*wire.Error); ok && e.Class == wire.Unknown && refused.Code.Class() == wire.NotWritten {
		return fmt.Sprintf("publish: %v: an earlier attempt timed out, and the last one failed: %v", e.Class, e.Err)
	}
	return fmt.Sprintf("publish: %v: %v", e.Class, e.Err)
}

// Unwrap returns the cause.
func (e *PublishError) Unwrap() error { return e.Err }

// Is reports whether the node's error corresponds to ErrReused or ErrFenced.
func (e *PublishError) Is(target error) bool {
	var refused *wire.Error
	if !errors.As(e.Err, &refused) {
		return false
	}
	return target == ErrReused && refused.Code == wire.Reused || target == ErrFenced && refused.Code == wire.Fenced
}

// Errors of this package. They are wrapped: use errors.Is.
var (
	// ErrClosed means that the Client, Producer or iterator was closed.
	ErrClosed = errors.New("client: closed")
	// ErrReused means that the message was not written, because its ID belongs to a message with a
	// different key, value or headers. Give it a different ID.
	ErrReused = errors.New("client: the ID was already used for a different message")
	// ErrFenced means that another program has started to publish under the Producer's name. Stop
	// one of them, or give them different names.
	ErrFenced = errors.New("client: another program publishes under this name")
	// ErrDeadline means that Options.Deadline, or the message's Timeout, has passed without an
	// acknowledgement.
	ErrDeadline = errors.New("client: no acknowledgement before the deadline")
	// ErrProducerEnded means that an earlier message of the same Producer or PublishAll call
	// failed. To preserve the order, this message was not written. Create a new Producer.
	ErrProducerEnded = errors.New("client: the producer has ended: an earlier message failed")
)
