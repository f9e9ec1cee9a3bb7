package kafka

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/batch"
)

// Normally a Metadata response omits the brokers that seem to be down, here n3. But a node that
// knows no leader may itself be cut off, so it must list all brokers. Clients replace their list of
// brokers with the one in each response, and could otherwise be left with only that node's address.
func TestANodeWithoutALeaderListsAllBrokers(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("with a leader", len(ask[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{}).Brokers), 2)
		r.set(func(s *nodeState) { s.leader = 0 })
		r.equal("without one", len(ask[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{}).Brokers), 3)
	})
}

// A node that is behind may not know the newest topics. If it answered with its incomplete list,
// clients would conclude that the missing topics were deleted. So it closes the connection instead.
func TestANodeThatIsBehindDoesNotListAllTopics(t *testing.T) {
	serve(t, func(r *rig) {
		r.set(func(s *nodeState) { s.leader, s.unconfirmed = 2, true })
		c := r.dial()
		c.send(&kmsg.MetadataRequest{})
		r.equal("closed after", c.closed(), requestTimeout)
	})
}

// A coordinator that cannot reach a majority must refuse to return offsets, because another node
// may have become the coordinator and stored newer ones.
func TestAnUnconfirmedCoordinatorReturnsNoOffsets(t *testing.T) {
	serve(t, func(r *rig) {
		r.set(func(s *nodeState) { s.unconfirmed = true })
		req := &kmsg.OffsetFetchRequest{Version: 7, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}
		resp := ask[*kmsg.OffsetFetchResponse](r.dial(), req)
		r.equal("codes", []code{resp.ErrorCode, resp.Topics[0].Partitions[0].ErrorCode}, []code{notCoordinator, notCoordinator})
	})
}

func TestAFetchReadsAPartitionOnlyOnce(t *testing.T) {
	serve(t, func(r *rig) {
		r.equal("fetch", r.dial().fetch(fetchRequest(0, 0, 0)), "[] error 42 after 0s")
	})
}

func TestLargeResponsesAreInTheBudget(t *testing.T) {
	const size = 500_000
	fetch := fetchRequest(0, 0)
	fetch.Topics[0].Partitions[0].PartitionMaxBytes = 1
	offsets := &kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders", Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, 10_000)}}}
	for name, req := range map[string]kmsg.Request{"a batch above the limit of a fetch": fetch, "ListOffsets": offsets} {
		serve(t, func(r *rig) {
			c := r.dial()
			c.send(produceRequest("orders", 0, batch.AppendRecord(nil, &batch.Record{Value: make([]byte, size)})))
			c.produced()
			c.send(req)
			if synctest.Wait(); r.sending.InUse() < size/2 {
				t.Errorf("%s: only %d bytes are reserved while the client does not read", name, r.sending.InUse())
			}
		})
	}
}

func TestAHugeRequestReservesTheWholeBudget(t *testing.T) {
	serve(t, func(r *rig) {
		req := produceRequest("orders", 0, make([]byte, 2*testBudget))
		req.SetVersion(9)
		r.dial().outc <- frame(req, 1)[:testBudget]
		synctest.Wait()
		r.equal("reserved", r.arriving.InUse(), testBudget)
	})
}

// If a client disconnects while its join request is waiting, the server must free the connection at
// once. The rebalance may take minutes, and a node accepts only a limited number of connections.
func TestAClientThatLeavesDuringAJoinFreesItsConnection(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		c, join := r.dial(), sample(kmsg.JoinGroup, 3).(*kmsg.JoinGroupRequest)
		join.MemberID = ""
		c.send(join)
		c.silent()
		c.conn.Close()
		synctest.Wait()
		r.equal("clients", r.clients.Load(), 0)
	})
}
