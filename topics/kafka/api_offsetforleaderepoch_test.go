package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.OffsetForLeaderEpoch] = example{versions: "2-4", allowed: "reader", request: func(int16) kmsg.Request {
		return epochRequest(noEpoch, 1)
	}}
}

func epochRequest(current, epoch int32) *kmsg.OffsetForLeaderEpochRequest {
	return &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: "orders", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: current, LeaderEpoch: epoch}}},
	}}
}

func (c *client) endOfEpoch(current, epoch int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
	c.t.Helper()
	return ask[*kmsg.OffsetForLeaderEpochResponse](c, epochRequest(current, epoch)).Topics[0].Partitions[0]
}

// The Java consumer reports a truncation if the epoch is -1, or if its end is below the consumer's position.
func TestNoEpochEndsBelowAConsumersPosition(t *testing.T) {
	serve(t, func(r *rig) {
		r.Append("orders", 0, records(1, 1, 2, 3))
		r.set(func(s *nodeState) { s.term = 5 })
		c := r.dial()
		for epoch, want := range map[int32]string{
			0: "{EndOffset:3}", 1: "{LeaderEpoch:1 EndOffset:3}", 5: "{LeaderEpoch:5 EndOffset:3}", 9: "{LeaderEpoch:5 EndOffset:3}",
			noEpoch: "{LeaderEpoch:-1 EndOffset:-1}",
		} {
			r.equal(fmt.Sprint("epoch ", epoch), show(c.endOfEpoch(5, epoch)), want)
		}
		r.set(func(s *nodeState) { s.unconfirmed = true })
		r.equal("a leader that may have been replaced", c.endOfEpoch(5, 1).ErrorCode, notLeaderOrFollower)
	})
}
