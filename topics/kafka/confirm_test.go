package kafka

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// commitOf returns a commit in partition 0 of "orders" by a client that is not a member.
func commitOf(offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: "g", Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}}
}

func (c *client) commit(offset int64) code {
	c.t.Helper()
	return ask[*kmsg.OffsetCommitResponse](c, commitOf(offset)).Topics[0].Partitions[0].ErrorCode
}

func (c *client) committed() int64 {
	c.t.Helper()
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}
	p := ask[*kmsg.OffsetFetchResponse](c, req).Topics[0].Partitions[0]
	if p.ErrorCode != none {
		c.t.Fatalf("OffsetFetch: error %d", p.ErrorCode)
	}
	return p.Offset
}

// recreateUnseen deletes "orders" and creates it again with two messages. The node learns that only
// when it catches up with the catalogue, or when the returned function is called.
func (r *rig) recreateUnseen() (learn func()) {
	learn = sync.OnceFunc(func() {
		if err := r.DeleteTopic(context.Background(), "orders", true); err != nil {
			r.t.Error(err)
		}
		r.create("orders", 2)
		r.Append("orders", 0, records(1, 1, 2))
	})
	r.OnBarrier(func(_ context.Context, _ wire.Consistency, indexes []backend.MinIndex) error {
		if slices.Contains(indexes, backend.MinIndex{Group: backend.Catalogue}) {
			learn()
		}
		return nil
	})
	return learn
}

func TestRequestsUseATopicThatWasJustCreatedAgain(t *testing.T) {
	for name, check := range map[string]func(r *rig, c *client, learn func()){
		"OffsetCommit": func(r *rig, c *client, learn func()) {
			r.equal("code", c.commit(2), none)
			learn()
			r.equal("the acknowledged offset", c.committed(), 2)
		},
		"OffsetFetch": func(r *rig, c *client, _ func()) { r.equal("offset", c.committed(), -1) },
		"ListOffsets": func(r *rig, c *client, _ func()) { r.equal("end", c.listOffset("orders", latest), "2 at -1") },
		"Fetch": func(r *rig, c *client, _ func()) {
			r.equal("beyond the old topic's end", c.fetch(fetchRequest(2, 0)), "error 3 after 0s")
		},
		"DeleteRecords": func(r *rig, c *client, _ func()) {
			p := ask[*kmsg.DeleteRecordsResponse](c, deleteRecordsRequest("orders", latest)).Topics[0].Partitions[0]
			r.equal("result", show(p), "{LowWatermark:2}")
		},
	} {
		t.Run(name, func(t *testing.T) {
			serve(t, func(r *rig) {
				c := r.dial()
				r.equal("a commit in the old topic", c.commit(70), none)
				check(r, c, r.recreateUnseen())
			})
		})
	}
}

// The node is cut off, and notices after a second that it no longer leads.
func TestDeposedLeaderDoesNotAnswerFromItsState(t *testing.T) {
	for name, c := range map[string]struct {
		ask  func(*client) any
		want string
	}{
		"latest":   {func(c *client) any { return c.listOffset("orders", latest) }, "error 6"},
		"earliest": {func(c *client) any { return c.listOffset("orders", earliest) }, "error 6"},
		"by time":  {func(c *client) any { return c.listOffset("orders", 500) }, "error 6"},
		"Fetch":    {func(c *client) any { return c.fetch(fetchRequest(0, 0)) }, "error 6 after 1.5s"},
		"commit":   {func(c *client) any { return c.commit(1) }, "16"},
		"DescribeGroups": {func(c *client) any {
			return ask[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Groups: []string{"g"}}).Groups[0].ErrorCode
		}, "16"},
		"ListGroups": {func(c *client) any { return len(ask[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{}).Groups) }, "0"},
	} {
		t.Run(name, func(t *testing.T) {
			serve(t, func(r *rig) {
				r.Append("orders", 0, records(1, 100))
				conn := r.dial()
				conn.commit(0)
				r.set(func(s *nodeState) { s.unconfirmed = true })
				defer time.AfterFunc(time.Second, func() { r.set(func(s *nodeState) { s.leader = 0 }) }).Stop()
				r.equal("answer", c.ask(conn), c.want)
			})
		})
	}
}

func TestSlowConfirmationIsAwaited(t *testing.T) {
	serve(t, func(r *rig) {
		r.OnBarrier(func(ctx context.Context, _ wire.Consistency, _ []backend.MinIndex) error {
			select {
			case <-time.After(800 * time.Millisecond):
			case <-ctx.Done():
			}
			return ctx.Err()
		})
		c := r.dial()
		r.equal("commit, offset, end", fmt.Sprint(c.commit(5), c.committed(), " ", c.listOffset("orders", latest)), "0 5 0 at -1")
	})
}

func TestFetchesShareAConfirmation(t *testing.T) {
	serve(t, func(r *rig) {
		var barriers atomic.Int64
		r.OnBarrier(func(context.Context, wire.Consistency, []backend.MinIndex) error {
			barriers.Add(1)
			return nil
		})
		r.Append("orders", 0, records(1, 100))
		a, b := r.dial(), r.dial()
		for range 20 {
			a.fetch(fetchRequest(0, 0, 1))
			b.fetch(fetchRequest(0, 0, 1))
			pass(fetchLease / 10)
		}
		r.equal("barriers", barriers.Load(), 2)
	})
}
