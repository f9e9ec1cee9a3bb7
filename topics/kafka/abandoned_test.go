package kafka

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// abandon sends a request that has to wait for 5 s behind a fetch, and gives up.
func (r *rig) abandon(req kmsg.Request) *client {
	c := r.dial()
	c.send(fetchRequest(0, 1))
	c.send(req)
	c.ended.Store(true)
	return c
}

// resume lets the server go on with the request of abandon, and waits until it is done with it.
func (c *client) resume() {
	c.fetched()
	_, _ = c.readFrame()
}

func TestAbandonedRequestDoesNotUndoALaterCommit(t *testing.T) {
	for _, req := range []kmsg.Request{
		commitOf(5), commitOf(-1), &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"orders"}},
	} {
		serve(t, func(r *rig) {
			old, c := r.abandon(req), r.dial()
			r.equal("the later commit", c.commit(10), none)
			old.resume()
			r.equal("after "+show(req), c.committed(), 10)
		})
	}
}

func TestAbandonedDeleteRecordsKeepsLaterMessages(t *testing.T) {
	serve(t, func(r *rig) {
		old := r.abandon(deleteRecordsRequest("orders", latest))
		r.Append("orders", 0, records(1, 100))
		old.resume()
		r.equal("the first offset", r.dial().listOffset("orders", earliest), "0 at -1")
	})
}

func TestAbandonedJoinDoesNotFenceAStaticMember(t *testing.T) {
	join := func() *kmsg.JoinGroupRequest {
		return &kmsg.JoinGroupRequest{Group: "g", InstanceID: new("a"), ProtocolType: "consumer", SessionTimeoutMillis: 60_000,
			RebalanceTimeoutMillis: 60_000, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}
	}
	serve(t, func(r *rig) {
		old, c := r.abandon(join()), r.dial()
		joined := ask[*kmsg.JoinGroupResponse](c, join())
		old.resume()
		beat := &kmsg.HeartbeatRequest{Group: "g", MemberID: joined.MemberID, InstanceID: new("a"), Generation: joined.Generation}
		r.equal("a heartbeat", ask[*kmsg.HeartbeatResponse](c, beat).ErrorCode, none)
	})
}

// When a network heals, a delayed commit arrives a round trip before the end of its connection.
func TestDelayedCommitWaitsForTheEndOfItsConnection(t *testing.T) {
	serve(t, func(r *rig) {
		old, c := r.dial(), r.dial()
		c.commit(10)
		old.send(commitOf(5))
		pass(100 * time.Millisecond)
		old.ended.Store(true)
		_, _ = old.readFrame()
		r.equal("offset", c.committed(), 10)
	})
}

func TestOlderConnectionThatIsOpenMayCommit(t *testing.T) {
	serve(t, func(r *rig) {
		old, c, start := r.dial(), r.dial(), time.Now()
		r.equal("codes", []code{old.commit(1), c.commit(10), old.commit(5), old.commit(6)}, "[0 0 0 0]")
		r.equal("offset and time", []any{c.committed(), time.Since(start)}, []any{6, awaitEnd})
	})
}

func TestAbandonedBatchIsNotStoredAfterLaterOnes(t *testing.T) {
	for _, c := range []struct {
		name  string
		acks  int16
		later uint64 // the number of batches from a newer connection
		end   uint64
	}{{"overtaken", -1, 1, 1}, {"not overtaken", -1, 0, 1}, {"acks=0", 0, 1, 2}} {
		serve(t, func(r *rig) {
			req := produceRequest("orders", 0, records(1, 1))
			req.Acks = c.acks
			old, newer := r.abandon(req), r.dial()
			for range c.later {
				newer.send(produceRequest("orders", 0, records(1, 2)))
				newer.produced()
			}
			old.fetched()
			synctest.Wait()
			r.equal(c.name, r.end(0), c.end)
		})
	}
}
