package verify

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// readEvery is the time between two reads from a node. Reads do not wait for each other: a stale
	// read is one that starts while the node is paused, and is answered when it resumes.
	readEvery   = 100 * time.Millisecond
	readTimeout = 2 * time.Second
)

// subscribeLoop follows the topic from its start. If the subscription fails, a new one continues at
// its position.
func (w *Workload) subscribeLoop(index int, c *client.Client) {
	o := client.SubscribeOptions{From: wire.Position{Kind: wire.Earliest}}
	w.every(stall, func() {
		s := c.Subscribe(w.running, w.topic, o)
		defer s.Close()
		for s.Next() {
			w.rec.Deliver(index, s.Message())
		}
		if w.running.Err() == nil {
			w.surprise("the subscription has ended: %v", s.Err())
		}
		if place := s.Place(); place != "" {
			o.After = place
		}
	})
}

// readLoop reads the end of each partition in turn from one node.
func (w *Workload) readLoop(index, node int) {
	inFlight := make(slots, readTimeout/readEvery)
	turn := 0
	w.every(readEvery, func() {
		partition := turn % w.rec.Setup().Partitions
		turn++
		inFlight.try(&w.wg, func() {
			ctx, cancel := context.WithTimeout(w.running, w.timeout(readTimeout))
			defer cancel()
			start := w.rec.Now()
			next, err := readEnd(ctx, w.pinned[node], w.topic, partition, func(m *wire.Message) { w.rec.Deliver(index, m) })
			if err != nil {
				return
			}
			w.rec.AddRead(history.Read{Client: index, Span: history.Span{Start: start, End: w.rec.Now()}, Node: w.cluster.Nodes[node].ID, Partition: partition, Next: next})
			w.reads[node][partition].Store(int64(start))
		})
	})
}

// serves reports whether a node has answered a read of every partition that began after a time.
func (w *Workload) serves(node int, since time.Duration) bool {
	for i := range w.reads[node] {
		if w.reads[node][i].Load() < int64(since) {
			return false
		}
	}
	return true
}

// readEnd makes a linearizable read of a partition's last message, and returns the offset after it.
func readEnd(ctx context.Context, c *client.Client, topic string, partition int, each func(*wire.Message)) (next uint64, err error) {
	end, err := read(ctx, c, topic, partition, client.HistoryOptions{Last: 1, Read: wire.ReadLinearizable}, each)
	return end.Next.Offset, err
}

func read(ctx context.Context, c *client.Client, topic string, partition int, o client.HistoryOptions, each func(*wire.Message)) (wire.End, error) {
	h := c.History(ctx, fmt.Sprintf("%s/%d", topic, partition), o)
	defer h.Close()
	for h.Next() {
		each(h.Message())
	}
	return h.End(), h.Err()
}

// replica is one node's copy of a partition, as far as it has been read.
type replica struct {
	history.Log
	client *client.Client
	next   uint64 // the offset after the last message read
}

// ReadReplicas records what each node has stored. Call it after the workload has stopped. A replica
// is recorded as unreadable if it makes no progress for the time patience.
//
// A publish with an unknown outcome may still take effect, so that a replica which is read later
// has more messages. ReadReplicas therefore reads on until a round over all of them adds nothing.
func ReadReplicas(c *Cluster, rec *history.Recorder, patience time.Duration) error {
	const maxRounds = 20
	var replicas []*replica
	for _, n := range c.Nodes {
		pinned, err := c.client(client.Options{}, n)
		if err != nil {
			return err
		}
		defer pinned.Close()
		for partition := range rec.Setup().Partitions {
			replicas = append(replicas, &replica{Log: history.Log{Node: n.ID, Partition: partition}, client: pinned})
		}
	}
	for round, before := 0, -1; ; round++ {
		var wg sync.WaitGroup
		for _, r := range replicas {
			wg.Go(func() { r.readOn(c, rec, patience) })
		}
		wg.Wait()
		total := 0
		for _, r := range replicas {
			total += len(r.Messages)
		}
		if total == before {
			break
		}
		if before = total; round == maxRounds {
			return errors.New("the topic keeps growing after the workload has stopped; does another client publish to it?")
		}
	}
	for _, r := range replicas {
		rec.AddLog(r.Log)
	}
	return nil
}

// readOn waits until the replica has caught up, and reads its new messages from its own disk.
func (r *replica) readOn(c *Cluster, rec *history.Recorder, patience time.Duration) {
	if r.Err != nil {
		return
	}
	topic := rec.Setup().Topic
	r.Err = retry(context.Background(), c.API.Clock, patience, func(ctx context.Context) error {
		if _, err := readEnd(ctx, r.client, topic, r.Partition, func(*wire.Message) {}); err != nil {
			return fmt.Errorf("it has not caught up: %w", err)
		}
		o := client.HistoryOptions{From: wire.OffsetPosition(r.next), Read: wire.ReadLocal}
		// A long log may take more time than ctx has. The client ends a read that stalls.
		_, err := read(context.WithoutCancel(ctx), r.client, topic, r.Partition, o, func(m *wire.Message) {
			r.Messages, r.next = append(r.Messages, rec.Observe(m)), m.End()
		})
		return err
	})
}
