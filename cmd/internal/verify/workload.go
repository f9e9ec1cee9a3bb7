package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// tick is the time between two batches of a text publisher.
	tick = 25 * time.Millisecond
	// stall is how long a text client waits for a silent node before it tries the next one.
	stall = time.Second
	// calmTimeout replaces the clients' short timeouts once the faults have ended, because a slow
	// machine must not make a client look stuck.
	calmTimeout = history.StuckAfter / 3
	// maxSurprises limits the number of errors that Workload.Stop returns.
	maxSurprises = 10
)

// Workload is Wiber's own clients: text and HTTP publishers, a subscription, a linearizable
// reader for each node, and those of the compacted topic. They write what they do to a recorder.
type Workload struct {
	cluster *Cluster
	clock   timesvc.Clock
	rec     *history.Recorder
	topic   string

	roaming []*client.Client // clients that use all nodes
	patient *client.Client   // uses all nodes, and waits long for each; for the time after the faults
	pinned  []*client.Client // for each node, a client that uses only that node
	ids     *idPublisher
	filler  int              // the client that fills segments
	reads   [][]atomic.Int64 // by node and partition, the start of a recent successful read

	running context.Context
	stop    context.CancelFunc
	wg      sync.WaitGroup
	calm    atomic.Bool

	mu        sync.Mutex
	surprises []error
}

// StartWorkload starts clients that publish about rate messages a second to the recorder's topic.
// The caller must call Stop.
func StartWorkload(c *Cluster, rec *history.Recorder, rate int) (*Workload, error) {
	w := &Workload{cluster: c, clock: c.API.Clock, rec: rec, topic: rec.Setup().Topic}
	w.running, w.stop = context.WithCancel(context.Background())
	if err := w.connect(rate); err != nil {
		w.Stop()
		return nil, err
	}
	rate = max(rate-w.startHTTP(), rate/2)
	w.ids = newIDPublisher(w, w.roaming[0])
	w.filler = rec.AddClient(history.Client{Name: "filler", Role: history.Publisher, Padding: fillPadding, Occasional: true})
	numbers := rec.AddClient(history.Client{Name: "text-numbers", Role: history.Producer})
	subscriber := rec.AddClient(history.Client{Name: "subscription", Role: history.Subscriber})
	w.wg.Go(func() { w.ids.publishLoop(rate / 3) })
	w.wg.Go(w.ids.resendLoop)
	w.wg.Go(func() { w.produceLoop(numbers, w.roaming[1], rate-rate/3) })
	w.wg.Go(func() { w.subscribeLoop(subscriber, w.roaming[2]) })
	if table := rec.TableTopic(); table != "" {
		w.wg.Go(func() { w.writeLoop(table) })
		w.wg.Go(func() { w.replayLoop(table) })
	}
	for i, n := range c.Nodes {
		reader := rec.AddClient(history.Client{Name: "reader-" + n.ID, Role: history.Reader})
		w.wg.Go(func() { w.readLoop(reader, i) })
	}
	return w, nil
}

// connect creates the text clients. The roaming ones begin with different nodes.
//
// A client has progressed only when its backlog is gone, so its window has half a second's messages.
func (w *Workload) connect(rate int) (err error) {
	nodes := w.cluster.Nodes
	if w.patient, err = w.cluster.client(client.Options{Stall: calmTimeout}, nodes...); err != nil {
		return err
	}
	for i := range 3 {
		first := i % len(nodes)
		c, err := w.cluster.client(client.Options{Stall: stall, WindowMessages: rate / 2}, slices.Concat(nodes[first:], nodes[:first])...)
		if err != nil {
			return err
		}
		w.roaming = append(w.roaming, c)
	}
	for _, n := range nodes {
		c, err := w.cluster.client(client.Options{}, n)
		if err != nil {
			return err
		}
		w.pinned, w.reads = append(w.pinned, c), append(w.reads, make([]atomic.Int64, w.rec.Setup().Partitions))
	}
	return nil
}

// Settle waits until every client has progressed, for at most limit. Call it when the faults have
// ended. It then sends the messages again that have an id and an unknown outcome.
//
// It reports whether the record now tells if a client is stuck. It does not if the wait was cut
// short by the limit or by giveUp, or if this process was itself held up.
func (w *Workload) Settle(limit time.Duration, giveUp func() bool) bool {
	w.calm.Store(true)
	progressed, conclusive := awaitProgress(w.clock, w.rec, limit, giveUp)
	if progressed {
		w.ids.resendUnknown()
	}
	return conclusive
}

// awaitProgress records the healing, and waits as Workload.Settle describes.
func awaitProgress(clock timesvc.Clock, rec *history.Recorder, limit time.Duration, giveUp func() bool) (progressed, conclusive bool) {
	const every, longestDelay = 100 * time.Millisecond, 500 * time.Millisecond
	rec.Heal()
	var awake time.Duration // the time waited, without long delays of this process
	for start, now := clock.Mono(), clock.Mono(); len(rec.Waiting()) > 0; {
		if giveUp() {
			return false, false
		}
		if now-start >= limit {
			return false, awake >= history.StuckAfter*2/3
		}
		pause(context.Background(), clock, every)
		before := now
		now = clock.Mono()
		awake += min(now-before, longestDelay)
	}
	return true, true
}

// Stop ends the clients. It returns the errors that no fault explains, such as a response with the
// status 500.
func (w *Workload) Stop() []error {
	w.stop()
	w.wg.Wait()
	for _, c := range slices.Concat(w.roaming, w.pinned, []*client.Client{w.patient}) {
		if c != nil {
			c.Close()
		}
	}
	return w.surprises
}

func (w *Workload) surprise(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.surprises) < maxSurprises {
		w.surprises = append(w.surprises, fmt.Errorf(format, args...))
	}
}

// timeout returns the timeout of a request. During faults it is short, so that there are
// operations with an unknown outcome.
func (w *Workload) timeout(short time.Duration) time.Duration {
	if w.calm.Load() {
		return calmTimeout
	}
	return short
}

// every calls do at an interval until the workload stops. Calls that are missed are not made up for.
func (w *Workload) every(interval time.Duration, do func()) {
	ticker := w.clock.NewTicker(interval)
	defer ticker.Stop()
	for w.running.Err() == nil {
		do()
		select {
		case <-w.running.Done():
		case <-ticker.C():
		}
	}
}

// paced calls send at each tick with the number of messages that a rate requires, unless that is 0.
func (w *Workload) paced(rate int, send func(n int)) {
	const ticksPerSecond = int(time.Second / tick)
	due := 0
	w.every(tick, func() {
		if due += rate; due >= ticksPerSecond {
			send(due / ticksPerSecond)
			due %= ticksPerSecond
		}
	})
}

// slots limits the number of requests that a client has in flight.
type slots chan struct{}

// try calls do in a new goroutine of wg, unless all slots are in use.
func (s slots) try(wg *sync.WaitGroup, do func()) {
	select {
	case s <- struct{}{}:
		wg.Go(func() {
			defer func() { <-s }()
			do()
		})
	default:
	}
}

// finish records the result of a publish in the text protocol, and returns its outcome.
func (w *Workload) finish(a history.Attempt, r client.Result) history.Outcome {
	outcome := outcomeOf(r)
	if errors.Is(r.Err, client.ErrReused) {
		w.surprise("message %s: %v", a.Key, r.Err)
	}
	w.rec.Finish(a, outcome, r.Receipt, r.Err)
	return outcome
}

func outcomeOf(r client.Result) history.Outcome {
	if failed, ok := errors.AsType[*client.PublishError](r.Err); ok && failed.Class == wire.NotWritten {
		return history.Refused
	}
	if r.Err != nil {
		return history.Unknown
	}
	return history.Acknowledged
}
