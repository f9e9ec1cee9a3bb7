package verify

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// The compacted topic gets writeCount messages after each writeEvery.
	writeEvery = 200 * time.Millisecond
	writeCount = 8
	// replayEvery is the time between two reads of the whole compacted topic.
	replayEvery = time.Second
)

// tableOf returns the name of the compacted topic of a run.
func tableOf(topic string) string { return topic + "-keys" }

// createTable creates the compacted topic, which is cleaned as often as possible. If the cluster's
// feature level is too low for that, it only says so in the record.
func (c *Cluster) createTable(ctx context.Context, rec *history.Recorder) error {
	levels := nodestatus.Levels{Level: 1}
	if err := retry(ctx, c.API.Clock, requestTimeout, func(ctx context.Context) error {
		err := c.nodeAPI(c.Nodes[0]).Get(ctx, "/v1/level", nil, &levels)
		if apiclient.RefusalCode(err) == http.StatusNotFound { // the node knows only level 1
			return nil
		}
		return err
	}); err != nil {
		return fmt.Errorf("get the feature level: %w", err)
	}
	if levels.Level < int(topics.CompactionLevel) {
		rec.AddUnchecked(fmt.Sprintf("compaction: it needs feature level %d, but the cluster has %d", topics.CompactionLevel, levels.Level))
		return nil
	}
	name := tableOf(rec.Setup().Topic)
	_, err := c.createTopic(ctx, name, func(s *v1alpha1.TopicSpec) {
		s.Compaction = v1alpha1.Compaction{Policy: v1alpha1.Compact, DirtyPercent: 1,
			Interval: v1alpha1.Duration(writeEvery), KeepTombstones: v1alpha1.Duration(history.KeepTombstones)}
	})
	if err == nil {
		rec.AddTable(name)
	}
	return err
}

// writeLoop sets and deletes the keys of the compacted topic. It waits long for each outcome, because
// the checker can say little about a key while a write of it may still take effect.
func (w *Workload) writeLoop(topic string) {
	w.every(writeEvery, func() {
		var changes []history.Change
		var messages []client.Message
		for range writeCount {
			c := w.rec.BeginWrite()
			changes = append(changes, c)
			messages = append(messages, client.Message{Topic: topic, ID: c.ID(), Key: []byte(c.Key()), Value: c.Value(), RecordFields: wire.RecordFields{Null: c.Deletes()}})
		}
		for i, r := range w.roaming[0].PublishAll(w.running, messages) {
			w.rec.FinishWrite(changes[i], outcomeOf(r), r.Receipt.Ack)
		}
	})
}

// replayLoop reads the compacted topic from each node in turn.
func (w *Workload) replayLoop(topic string) {
	inFlight := make(slots, len(w.pinned))
	turn := 0
	w.every(replayEvery, func() {
		node := turn % len(w.pinned)
		turn++
		inFlight.try(&w.wg, func() {
			ctx, cancel := context.WithTimeout(w.running, w.timeout(readTimeout))
			defer cancel()
			if r, err := replay(ctx, w.pinned[node], w.rec, topic, w.cluster.Nodes[node].ID); err == nil {
				w.rec.AddReplay(r)
			}
		})
	})
}

func replay(ctx context.Context, c *client.Client, rec *history.Recorder, topic, node string) (history.Replay, error) {
	r := history.Replay{Span: history.Span{Start: rec.Now()}, Node: node}
	o := client.HistoryOptions{From: wire.Position{Kind: wire.Earliest}, Read: wire.ReadLinearizable}
	end, err := read(ctx, c, topic, 0, o, func(m *wire.Message) { r.Rows = append(r.Rows, history.RowOf(m)) })
	r.End, r.Next = rec.Now(), end.Next.Offset
	return r, err
}

// replayReplicas records what each node has kept of the compacted topic, if the run has one. A pass
// may still be running, so it reads all nodes until two rounds give the same.
func replayReplicas(c *Cluster, rec *history.Recorder, patience time.Duration) error {
	const maxRounds = 100
	topic := rec.TableTopic()
	if topic == "" {
		return nil
	}
	var before []history.Replay
	for range maxRounds {
		round := make([]history.Replay, len(c.Nodes))
		for i, n := range c.Nodes {
			pinned, err := c.client(client.Options{}, n)
			if err != nil {
				return err
			}
			err = retry(context.Background(), c.API.Clock, patience, func(ctx context.Context) (err error) {
				round[i], err = replay(ctx, pinned, rec, topic, n.ID)
				return err
			})
			if pinned.Close(); err != nil {
				return fmt.Errorf("the compacted topic on %s was not read: %w", n.ID, err)
			}
		}
		if slices.EqualFunc(before, round, func(a, b history.Replay) bool { return slices.Equal(a.Rows, b.Rows) }) {
			for _, r := range round {
				r.Final = true
				rec.AddReplay(r)
			}
			return nil
		}
		before = round
	}
	return errors.New("the compacted topic keeps changing after the workload has stopped")
}
