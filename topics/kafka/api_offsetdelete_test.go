package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.OffsetDelete] = example{versions: "0-0", allowed: "admin", request: func(int16) kmsg.Request {
		return offsetDeleteRequest("idle", "orders")
	}}
}

// offsetDeleteRequest names the partitions 0 and 9 of each topic.
func offsetDeleteRequest(group string, names ...string) kmsg.Request {
	req := &kmsg.OffsetDeleteRequest{Group: group}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.OffsetDeleteRequestTopic{Topic: name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 0}, {Partition: 9}}})
	}
	return req
}

func TestOffsetDeleteKeepsTheOffsetsThatMembersUse(t *testing.T) {
	const (
		deleted    = "{Topics:[{Topic:orders Partitions:[{} {Partition:9 ErrorCode:3}]}]}"
		subscribed = "{Topics:[{Topic:orders Partitions:[{ErrorCode:86} {Partition:9 ErrorCode:3}]}]}"
	)
	subscription := func(topic string) []byte {
		return (&kmsg.ConsumerMemberMetadata{Topics: []string{topic}}).AppendTo(nil)
	}
	for name, x := range map[string]struct {
		protocolType string
		metadata     []byte
		want         string
	}{
		"no member":                    {want: deleted},
		"a consumer of another topic":  {consumerProtocol, subscription("other"), deleted},
		"a consumer of this topic":     {consumerProtocol, subscription("orders"), subscribed},
		"a malformed subscription":     {consumerProtocol, []byte("?"), subscribed},
		"a member that is no consumer": {"connect", subscription("other"), "{ErrorCode:68}"},
	} {
		serve(t, func(r *rig) {
			c := r.dial()
			r.equal("a missing group", c.answer(offsetDeleteRequest("g", "orders")), "{ErrorCode:69}")
			if c.commit(1); x.protocolType != "" {
				join := sample(kmsg.JoinGroup, 3).(*kmsg.JoinGroupRequest)
				join.MemberID, join.ProtocolType, join.Protocols[0].Metadata = "", x.protocolType, x.metadata
				c.answer(join)
			}
			r.equal(name, c.answer(offsetDeleteRequest("g", "orders")), x.want)
			r.equal(name+": the offset is gone", c.committed() == -1, x.want == deleted)
		})
	}
}

func TestOffsetDeleteReportsAFailedWrite(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		r.set(func(s *nodeState) { s.missedTerms++ })
		r.equal("response", r.dial().answer(offsetDeleteRequest("idle", "orders")), "{ErrorCode:16}")
		r.equal("offsets", len(r.Committed("idle")), 1)
	})
}
