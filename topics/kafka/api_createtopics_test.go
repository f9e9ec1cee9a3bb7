package kafka

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	examples[kmsg.CreateTopics] = example{versions: "0-7", allowed: "billing", request: func(int16) kmsg.Request {
		return createRequest("new", 2, 3, "retention.ms", "3600000")
	}}
}

// createAll sends the topics of several requests in one, and returns the result for each name.
func (c *client) createAll(requests ...*kmsg.CreateTopicsRequest) (results []string) {
	c.t.Helper()
	req := *requests[0]
	for _, other := range requests[1:] {
		req.Topics = append(req.Topics, other.Topics...)
	}
	for _, t := range ask[*kmsg.CreateTopicsResponse](c, &req).Topics {
		results = append(results, fmt.Sprint(t.Topic, ":", t.ErrorCode))
	}
	return results
}

func TestCreateTopicsDecidesForEachTopic(t *testing.T) {
	null := createRequest("null", 1, 1, "retention.ms", "")
	null.Topics[0].Configs[0].Value = nil
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("results", c.createAll(
			createRequest("twice", 1, 1), createRequest("twice", 2, 1), null,
			createRequest("orders", 0, 9, "cleanup.policy", "shrink"),
			createRequest("bad", 0, 9, "cleanup.policy", "shrink"),
			createRequest("streams", 3, 1, "segment.bytes", "52428800", "min.insync.replicas", "1", "segment.ms", "0", "segment.ms", "5"),
		), "[twice:42 null:40 orders:36 bad:40 streams:0]")
		r.equal("topics", c.topics(metadataRequest(false)), "[orders:2 streams:3 __consumer_offsets:1]")
	})
}

func TestCreateTopicsWithAnAssignment(t *testing.T) {
	// Each row has a partition and its replicas.
	assigned := func(name string, partitions int32, rows ...[]int32) *kmsg.CreateTopicsRequest {
		req := createRequest(name, partitions, -1)
		for _, row := range rows {
			req.Topics[0].ReplicaAssignment = append(req.Topics[0].ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: row[0], Replicas: row[1:]})
		}
		return req
	}
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("results", c.createAll(
			assigned("good", -1, []int32{1, 3, 1}, []int32{0, 1, 2}),
			assigned("count", 1, []int32{0, 1}),
			assigned("gap", -1, []int32{1, 1}),
			assigned("again", -1, []int32{0, 1}, []int32{0, 1}),
			assigned("stranger", -1, []int32{0, 7}),
			assigned("double", -1, []int32{0, 1, 1}),
			assigned("empty", -1, []int32{0}),
			assigned("uneven", -1, []int32{0, 1}, []int32{1, 1, 2}),
		), "[good:0 count:42 gap:39 again:39 stranger:39 double:39 empty:39 uneven:39]")
		r.equal("topics", c.topics(metadataRequest(false)), "[good:2 orders:2 __consumer_offsets:1]")
	})
}

func TestCreateTopicsHasItsOwnTimeout(t *testing.T) {
	serve(t, func(r *rig) {
		r.OnBarrier(func(ctx context.Context, _ wire.Consistency, _ []backend.MinIndex) error {
			<-ctx.Done()
			return wire.Errorf(wire.NoQuorum, "no majority")
		})
		for ms, want := range map[int32]time.Duration{0: requestTimeout, 1: time.Second, 2500: 2500 * time.Millisecond, 25_000: 25 * time.Second} {
			req, start := createRequest("a", 1, 1), time.Now()
			req.ValidateOnly, req.TimeoutMillis = true, ms
			r.equal("results", r.dial().createAll(req), "[a:7]")
			r.equal("time", time.Since(start), want)
		}
	})
}

// autoCreator is a Backend that records the withheld names.
type autoCreator struct {
	Backend
	withheld []string
}

func (*autoCreator) AutoCreatePartitions() int { return 6 }

func (b *autoCreator) WithholdTopic(_ context.Context, name, _ string) error {
	b.withheld = append(b.withheld, name)
	return nil
}

func TestOnlyUnsupportedSettingsWithholdATopic(t *testing.T) {
	b := &autoCreator{}
	serveWith(t, func(o *Options) { b.Backend, o.Backend = o.Backend, b }, func(r *rig) {
		r.set(func(s *nodeState) { s.level = topics.CompactionLevel - 1 })
		c, trial := r.dial(), createRequest("trial", 1, 1, "cleanup.policy", "compact")
		trial.ValidateOnly = true
		c.createAll(trial)
		c.createAll(
			createRequest("compacted", 1, 1, "cleanup.policy", "compact"), createRequest("orders", 1, 1, "cleanup.policy", "compact"),
			createRequest("typo", 1, 1, "cleanup.policy", "compcat"), createRequest("default", -1, -1),
		)
		r.equal("withheld", b.withheld, "[compacted]")
		r.equal("topics", c.topics(metadataRequest(false)), "[default:6 orders:2 __consumer_offsets:1]")
	})
}
