// Package kafkaload is the part of the workload of "wiberctl verify" that uses Kafka's protocol:
// producers, a consumer group, and for other clusters than Wiber also the topic and the final read.
//
// It uses nothing that only Wiber has, and checks nothing: it writes what it sees to a
// history.Recorder. Start reading at [Start].
package kafkaload

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

const (
	producers = 2
	members   = 2
	// retryAfter is the pause before a request is repeated. franz-go's own pauses grow to seconds,
	// which the report would show as the cluster's.
	retryAfter = 100 * time.Millisecond
	// requestTimeout limits a request with all its retries.
	requestTimeout = 10 * time.Second
	// stopTimeout is how long Stop waits for outstanding responses.
	stopTimeout = 5 * time.Second
)

// Options says how to reach the cluster.
type Options struct {
	Brokers []string // there is no default
	// Dial opens connections; nil means plain TCP.
	Dial  func(ctx context.Context, network, address string) (net.Conn, error)
	Extra []kgo.Opt // for all clients, such as SASL and TLS
	Group string
	Rate  int // messages per second of all producers together
	Clock timesvc.Clock
}

// client returns a client whose requests end with ctx.
func (o Options) client(ctx context.Context, own ...kgo.Opt) (*kgo.Client, error) {
	if len(o.Brokers) == 0 { // franz-go would use 127.0.0.1:9092
		return nil, errors.New("no address of a Kafka broker")
	}
	options := []kgo.Opt{
		kgo.WithContext(ctx), kgo.SeedBrokers(o.Brokers...), kgo.ClientID("wiberctl-verify"), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(retryAfter), kgo.RetryBackoffFn(func(int) time.Duration { return retryAfter }),
		kgo.RequestTimeoutOverhead(2 * time.Second), kgo.FetchMaxWait(500 * time.Millisecond),
	}
	if o.Dial != nil {
		options = append(options, kgo.Dialer(o.Dial))
	}
	return kgo.NewClient(slices.Concat(options, o.Extra, own)...)
}

// sleep waits for d, and reports whether ctx is still live.
func (o Options) sleep(ctx context.Context, d time.Duration) bool {
	timer := o.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Load is a running workload.
type Load struct {
	o     Options
	rec   *history.Recorder
	topic string

	// When running ends, no new operations start. When open ends, those in flight are given up.
	running, open context.Context
	stop, abort   context.CancelFunc
	wg            sync.WaitGroup
}

// Start starts the producers and the consumer group on the recorder's topic, which must exist. If
// the cluster is foreign, the load also records its leaders. The caller must call Stop.
func Start(o Options, rec *history.Recorder) (*Load, error) {
	l := &Load{o: o, rec: rec, topic: rec.Setup().Topic}
	l.open, l.abort = context.WithCancel(context.Background())
	l.running, l.stop = context.WithCancel(l.open)
	if err := l.start(); err != nil {
		l.abort()
		l.wg.Wait()
		return nil, err
	}
	return l, nil
}

func (l *Load) start() error {
	for i := range producers {
		p, err := newProducer(l, i)
		if err != nil {
			return err
		}
		l.wg.Go(p.run)
	}
	g, err := newGroup(l)
	if err != nil {
		return err
	}
	l.wg.Go(g.run)
	if !l.rec.Setup().Foreign {
		return nil
	}
	cl, err := l.o.client(l.running)
	if err == nil {
		l.wg.Go(func() { l.watchLeaders(cl) })
	}
	return err
}

// Stop ends the workload. It waits a few seconds for the outcomes of operations in flight, and
// reads the group's offsets a last time. Nothing is recorded after it returns.
func (l *Load) Stop() {
	l.stop()
	defer l.abort()
	defer l.o.Clock.AfterFunc(stopTimeout, l.abort).Stop()
	l.wg.Wait()
}

func messageOf(r *kgo.Record) *wire.Message {
	return &wire.Message{Topic: r.Topic, Partition: int(r.Partition), Offset: uint64(r.Offset), Unstamped: true, Value: r.Value}
}
