package kafkaload

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/cmd/internal/verify/history"
)

// commitEvery is the pause between two rounds of a member.
const commitEvery = 100 * time.Millisecond

// group is a consumer group. Its members are one client in the record, because they take over each
// other's partitions.
type group struct {
	*Load
	client  int
	members []*kgo.Client
}

func newGroup(l *Load) (*group, error) {
	g := &group{Load: l}
	for range members {
		start := kgo.NewOffset().AtStart()
		cl, err := l.o.client(l.open, kgo.ConsumerGroup(l.o.Group), kgo.ConsumeTopics(l.topic),
			kgo.ConsumeStartOffset(start), kgo.ConsumeResetOffset(start), kgo.Balancers(kgo.RoundRobinBalancer()),
			kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
			// 6 s is the shortest session that Apache Kafka allows by default.
			kgo.SessionTimeout(6*time.Second), kgo.RebalanceTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond))
		if err != nil {
			g.close()
			return nil, err
		}
		g.members = append(g.members, cl)
	}
	g.client = l.rec.AddClient(history.Client{Name: "kafka-group", Role: history.Group})
	return g, nil
}

func (g *group) run() {
	var wg sync.WaitGroup
	for _, cl := range g.members {
		wg.Go(func() {
			// The lookup comes between two commits, because the next commit would hide a lost one.
			for g.o.sleep(g.running, commitEvery) {
				if g.lookUp(g.running, cl) {
					g.consume(cl)
				}
			}
		})
	}
	wg.Wait()
	g.lookUp(g.open, g.members[0])
	g.close()
}

func (g *group) close() {
	for _, cl := range g.members {
		cl.CloseAllowingRebalance()
	}
}

// consume records the messages that have arrived, and then commits them. If there are none, it
// returns at once.
func (g *group) consume(cl *kgo.Client) {
	defer cl.AllowRebalance()
	var noWait context.Context // franz-go's way to poll without waiting
	next := map[int32]kgo.EpochOffset{}
	// Errors of fetches need no handling: the client retries, and is stuck if that does not help.
	cl.PollFetches(noWait).EachRecord(func(r *kgo.Record) {
		g.rec.Deliver(g.client, messageOf(r))
		next[r.Partition] = kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1}
	})
	if len(next) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(g.open, requestTimeout)
	defer cancel()
	// A commit that fails is never recorded as refused, because the client may have sent it before.
	outcomes := map[int32]history.Outcome{}
	span := history.Span{Start: g.rec.Now()}
	cl.CommitOffsetsSync(ctx, map[string]map[int32]kgo.EpochOffset{g.topic: next}, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
		if err != nil {
			return
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 {
					outcomes[p.Partition] = history.Acknowledged
				}
			}
		}
	})
	span.End = g.rec.Now()
	for partition, o := range next {
		g.rec.AddCommit(history.Commit{Client: g.client, Span: span, Partition: int(partition), Offset: o.Offset, Outcome: outcomes[partition]})
	}
}

// lookUp records the group's committed offsets, and reports whether the coordinator returned them.
func (g *group) lookUp(ctx context.Context, cl *kgo.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	topic := kmsg.OffsetFetchRequestTopic{Topic: g.topic}
	for p := range g.rec.Setup().Partitions {
		topic.Partitions = append(topic.Partitions, int32(p))
	}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group, req.Topics = g.o.Group, []kmsg.OffsetFetchRequestTopic{topic}
	start := g.rec.Now()
	resp, err := req.RequestWith(ctx, cl)
	if err != nil || resp.ErrorCode != 0 {
		return false
	}
	span := history.Span{Start: start, End: g.rec.Now()}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 {
				g.rec.AddLookup(history.Lookup{Client: g.client, Span: span, Partition: int(p.Partition), Offset: p.Offset})
			}
		}
	}
	return true
}
