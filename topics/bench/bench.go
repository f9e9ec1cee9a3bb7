// Package bench measures the throughput and the latency of a cluster, for "wiberctl bench".
//
// The benchmark often shares a machine with the nodes, so it must use little processor time. For
// Kafka's protocol, it builds record batches itself, and pipelines them on plain connections. It
// does not retry these batches, so a change of leader ends the run. For the text protocol, it uses
// topics/client.
//
// Invariant, with a test of the same name:
//
//	StallCountsForEveryMessage: if a rate is set, the latency of a message is measured from the
//	                            time at which it should have been sent, so a stall of the cluster
//	                            counts for every message that it delays.
//
// Package cmd/cli handles the flags and the output, and creates and deletes the topics. Start
// reading at Run.
package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// stallTimeout is how long a run may make no progress before it fails.
	stallTimeout  = time.Minute
	progressEvery = 500 * time.Millisecond
	retryEvery    = 20 * time.Millisecond
	// If all topics are empty in mode Sub, the run first publishes messages, so that it has something
	// to read. It stops publishing when it reaches one of these limits, or when Options.Duration has
	// passed.
	fillMessages = 1_000_000
	fillBytes    = 256 << 20
	// In mode EndToEnd, the first stampBytes bytes of each payload hold the run's id and the
	// message's intended send time.
	stampBytes = 16
)

// protocol is a client for either Kafka's protocol or the text protocol. Its goroutines belong to
// the run, and report errors with run.fail.
type protocol interface {
	// prepare finds the leaders of the run's partitions.
	prepare() error
	// publisher opens the connections for publisher number i, and returns the function that sends
	// that publisher's batches. acked is called for each batch that is acknowledged.
	publisher(i int, acked func(span)) (sendFunc, error)
	// read starts to read all partitions from their first to their last message, again and again. It
	// counts the messages in m.
	read(m *meter)
	// follow starts to read newly published messages and to count them in m. Every message that is
	// published after follow has returned will be read.
	follow(m *meter) error
}

// sendFunc sends a batch to run.partitions[partition]. It does not wait for the answer. s gives the
// number of messages in the batch and their send times. payloads contains the payloads of all these
// messages, and the caller may reuse that buffer after the call.
type sendFunc func(partition int, s span, payloads []byte) error

// run is the state of a run.
type run struct {
	Options
	Env
	ctx        context.Context
	fail       context.CancelCauseFunc // ends the run; only the first error is kept
	wg         sync.WaitGroup          // tracks all goroutines of the run
	stall      timesvc.Timer
	id         uint64 // distinguishes this run's messages from all others
	random     []byte // random bytes from which the payloads are taken
	partitions []wire.TopicLine
	text       *textClient
	protocol   protocol
}

// Run runs a benchmark. The options must be valid. Any error ends the benchmark, and there is then
// no result.
func Run(ctx context.Context, o Options, env Env) (Result, error) {
	r := &run{Options: o, Env: env, id: rand.Uint64(), random: make([]byte, max(8<<20, 2*o.Batch*o.Size))}
	_, _ = rand.NewChaCha8([32]byte{}).Read(r.random)
	r.ctx, r.fail = context.WithCancelCause(ctx)
	r.stall = env.Clock.AfterFunc(stallTimeout, func() {
		r.fail(fmt.Errorf(`no progress for %s; check the cluster with "wiberctl status"`, stallTimeout))
	})
	defer r.stall.Stop()
	r.text = &textClient{run: r}
	defer r.text.close()
	if r.protocol = r.text; o.Protocol == Kafka {
		r.protocol = &kafkaClient{run: r}
	}

	result, err := r.benchmark()
	if r.ctx.Err() != nil {
		err = context.Cause(r.ctx) // report why the run ended; any other error is only a consequence
	}
	r.fail(nil)
	r.wg.Wait()
	return result, err
}

func (r *run) benchmark() (Result, error) {
	if err := r.locate(0); err != nil {
		return Result{}, err
	}
	m := newMeter()
	switch r.Mode {
	case Pub:
		return r.publish("publishing", math.MaxInt, m, m)
	case EndToEnd:
		if err := r.protocol.follow(m); err != nil {
			return Result{}, err
		}
		return r.publish("publishing and receiving", math.MaxInt, newMeter(), m)
	}
	if err := r.fill(); err != nil {
		return Result{}, err
	}
	return r.measure("reading", m, func(time.Duration) {
		r.protocol.read(m)
		r.sleep(r.Duration)
		for m.count() == 0 && r.sleep(time.Millisecond) {
		}
	})
}

// locate waits until all partitions of the run have leaders, and until the sum of their next
// offsets is at least the given number of messages.
func (r *run) locate(messages int64) error {
	start := r.Clock.Mono()
	for {
		err := r.list(messages)
		if err == nil {
			err = r.protocol.prepare()
		}
		if err == nil || r.Clock.Mono()-start > stallTimeout/2 || !r.sleep(retryEvery) {
			return err
		}
	}
}

func (r *run) list(messages int64) error {
	c, err := r.text.client("")
	if err != nil {
		return err
	}
	lines, err := c.Topics(r.ctx, r.pattern())
	if err != nil {
		return err
	}
	found := map[string]bool{}
	for _, name := range r.TopicNames() {
		found[name] = false
	}
	r.partitions = nil
	for _, p := range lines {
		if _, ours := found[p.Topic]; !ours {
			continue
		}
		if p.Leader == "" {
			return fmt.Errorf("%s/%d has no leader", p.Topic, p.Partition)
		}
		found[p.Topic] = true
		messages -= int64(p.Next)
		r.partitions = append(r.partitions, p)
	}
	for name, ok := range found {
		if !ok {
			return fmt.Errorf("topic %s not found", name)
		}
	}
	if messages > 0 {
		return errors.New("the node has not received all published messages")
	}
	return nil
}

// fill publishes messages if all partitions are empty.
func (r *run) fill() error {
	if slices.ContainsFunc(r.partitions, hasMessages) {
		return nil
	}
	var before int64
	for _, p := range r.partitions {
		before += int64(p.Next)
	}
	m := newMeter()
	total := min(fillMessages, fillBytes/max(r.Size, 1))
	if _, err := r.publish("filling", max(total/r.Publishers, 1), m, m); err != nil {
		return err
	}
	return r.locate(before + m.count())
}

func hasMessages(p wire.TopicLine) bool { return p.Next > p.First }

// publish runs the publishers, each of which sends at most limit messages. The meter acked counts
// the acknowledged messages, and the meter measured provides the result. In mode EndToEnd, measured
// counts the received messages, and publish waits until measured has caught up with acked. In the
// other modes, acked and measured are the same meter.
func (r *run) publish(activity string, limit int, acked, measured *meter) (Result, error) {
	publishers := make([]*publisher, r.Publishers)
	for i := range publishers {
		p := &publisher{run: r, windowc: make(chan struct{}, r.Inflight)}
		p.pace = pace{rate: r.Rate, publishers: r.Publishers, publisher: i, batch: r.Batch, duration: r.Duration, limit: limit}
		var err error
		p.send, err = r.protocol.publisher(i, func(s span) {
			acked.add(r.Clock.Mono(), s.count*r.Size, s)
			<-p.windowc
		})
		if err != nil {
			return Result{}, err
		}
		publishers[i] = p
	}
	return r.measure(activity, measured, func(start time.Duration) {
		var wg sync.WaitGroup
		for _, p := range publishers {
			wg.Go(func() { p.sendLoop(start) })
		}
		wg.Wait()
		for measured.count() < acked.count() && r.sleep(time.Millisecond) {
		}
		// If a rate is set, the last message is due slightly before the end of the run. Wait for the
		// end, so that the throughput is computed over the full duration.
		if r.Rate > 0 {
			r.sleep(start + r.Duration - r.Clock.Mono())
		}
	})
}

// measure calls work, and reports the progress while work runs. When work returns, measure returns
// what m has counted.
func (r *run) measure(activity string, m *meter, work func(start time.Duration)) (Result, error) {
	before, known := r.ServerCPU(r.ctx)
	start := r.Clock.Mono()
	donec := make(chan struct{})
	r.wg.Go(func() {
		defer close(donec)
		work(start)
	})
	ticker := r.Clock.NewTicker(progressEvery)
	defer ticker.Stop()
	for last := int64(0); ; {
		select {
		case <-ticker.C():
			sofar := m.result(r.Clock.Mono() - start)
			if sofar.Messages > last {
				last = sofar.Messages
				r.stall.Reset(stallTimeout)
			}
			r.Progress(activity, sofar)
		case <-donec:
			result := m.result(r.Clock.Mono() - start)
			result.Topic = r.pattern()
			if after, ok := r.ServerCPU(r.ctx); known && ok && after >= before && result.Messages > 0 {
				result.ServerCPUMicrosPerMessage = new((after - before) * 1e6 / float64(result.Messages))
			}
			return result, context.Cause(r.ctx)
		}
	}
}

// start runs a loop in a goroutine. If the loop returns an error, the run ends with that error.
func (r *run) start(loop func() error) {
	r.wg.Go(func() {
		if err := loop(); err != nil {
			r.fail(err)
		}
	})
}

// sleep waits for d. It returns false if the run has ended.
func (r *run) sleep(d time.Duration) bool {
	timer := r.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return true
	case <-r.ctx.Done():
		return false
	}
}

// publisher sends batches to all partitions in turn.
type publisher struct {
	*run
	pace    pace
	send    sendFunc
	windowc chan struct{} // holds a token for each unanswered batch
	stamped []byte
}

// sendLoop sends the publisher's batches. It returns when all of them are acknowledged, or when the
// run has failed.
func (p *publisher) sendLoop(start time.Duration) {
	for turn := p.pace.publisher; p.acquire(); turn++ {
		s, wait := p.pace.next(p.Clock.Mono() - start)
		for wait > 0 && p.sleep(wait) {
			s, wait = p.pace.next(p.Clock.Mono() - start)
		}
		if s.count == 0 {
			break
		}
		s.first += start
		if err := p.send(turn%len(p.partitions), s, p.payloads(s)); err != nil {
			p.fail(err)
			return
		}
	}
	for held := 1; held < p.Inflight && p.acquire(); held++ {
	}
}

// acquire waits until fewer than Options.Inflight batches are unanswered, and reserves a place for
// one more. It returns false if the run has ended.
func (p *publisher) acquire() bool {
	select {
	case p.windowc <- struct{}{}:
		return true
	case <-p.ctx.Done():
		return false
	}
}

// payloads returns random bytes for the messages of a batch. They are valid until the next call.
func (p *publisher) payloads(s span) []byte {
	size := s.count * p.Size
	random := p.random[rand.IntN(len(p.random)-size):][:size]
	if p.Mode != EndToEnd {
		return random
	}
	p.stamped = append(p.stamped[:0], random...)
	for i := range s.count {
		binary.BigEndian.PutUint64(p.stamped[i*p.Size:], p.id)
		binary.BigEndian.PutUint64(p.stamped[i*p.Size+8:], uint64(s.at(i)))
	}
	return p.stamped
}

// receiver collects the send times of messages that have arrived together.
type receiver struct {
	*run
	meter *meter
	spans []span
	bytes int
}

// add collects the send time of a received message. It ignores messages that this run has not
// published.
func (c *receiver) add(payload []byte) {
	if len(payload) < stampBytes || binary.BigEndian.Uint64(payload) != c.id {
		return
	}
	c.bytes += len(payload)
	sent := time.Duration(binary.BigEndian.Uint64(payload[8:]))
	if last := len(c.spans) - 1; last >= 0 && c.spans[last].first == sent {
		c.spans[last].count++
	} else {
		c.spans = append(c.spans, span{count: 1, first: sent})
	}
}

// flush counts the collected messages as received now.
func (c *receiver) flush() {
	c.meter.add(c.Clock.Mono(), c.bytes, c.spans...)
	c.spans, c.bytes = c.spans[:0], 0
}
