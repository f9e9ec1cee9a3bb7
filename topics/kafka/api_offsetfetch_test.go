package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
)

func init() {
	examples[kmsg.OffsetFetch] = example{versions: "1-9", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0, 1}}},
			Groups: []askedGroup{{Group: "g", Topics: []askedTopic{{Topic: "orders", Partitions: []int32{0, 1}}}}, {Group: "idle"}}}
	}}
}

// offsets sends an OffsetFetch request of version 8 or later. It returns each group with its error
// code, and each partition with its offset, metadata and error code.
func (c *client) offsets(version int16, groups ...askedGroup) string {
	c.t.Helper()
	var words []string
	for _, g := range ask[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: version, Groups: groups}).Groups {
		words = append(words, fmt.Sprintf("%s:%d", g.Group, g.ErrorCode))
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				words = append(words, fmt.Sprintf("%s/%d=%d,%s,%d", t.Topic, p.Partition, p.Offset, *p.Metadata, p.ErrorCode))
			}
		}
	}
	return strings.Join(words, " ")
}

func TestOffsetFetchAnswersEachGroupAndPartition(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		c := r.dial()
		r.equal("all, none, missing", c.offsets(8, askedGroup{Group: "g"}, askedGroup{Group: "g", Topics: []askedTopic{}}, askedGroup{Group: "missing"}),
			"g:0 orders/0=1,note,0 g:0 missing:0")
		r.equal("by name", c.offsets(9, askedGroup{Group: "g", Topics: []askedTopic{{Topic: "orders", Partitions: []int32{0, 0, 9}}, {Topic: "missing", Partitions: []int32{0}}}}),
			"g:0 orders/0=1,note,0 orders/0=1,note,0 orders/9=-1,,0 missing/0=-1,,0")
		r.set(func(s *nodeState) { s.leader = 2 })
		r.equal("on another node", c.offsets(8, askedGroup{Group: "g"}, askedGroup{Group: "idle"}), "g:16 idle:16")
	})
}

func TestOffsetFetchChecksEachGroupAndTopic(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		r.allow(testRules)
		orders := []askedTopic{{Topic: "orders", Partitions: []int32{0}}}
		r.equal("offsets", r.logIn("shop").offsets(9, askedGroup{Group: "g", Topics: orders}, askedGroup{Group: "new", Topics: orders}), "g:30 new:0 orders/0=-1,,29")
	})
}

func TestRepeatedNamesDoNotCauseHugeResponses(t *testing.T) {
	serve(t, func(r *rig) {
		c, commit := r.dial(), commitIn("g", 1)
		commit.Topics[0].Partitions[0].Metadata = new(strings.Repeat("m", topics.MaxCommitMetadataBytes))
		c.answer(commit)
		join := sample(kmsg.JoinGroup, 3).(*kmsg.JoinGroupRequest)
		join.MemberID, join.Protocols[0].Metadata = "", make([]byte, 4096)
		c.answer(&kmsg.SyncGroupRequest{Group: "g", Generation: 1, MemberID: ask[*kmsg.JoinGroupResponse](c, join).MemberID})
		const n = 2000
		for _, req := range []kmsg.Request{
			&kmsg.OffsetFetchRequest{Version: 8, Groups: slices.Repeat([]askedGroup{{Group: "g"}}, n)},
			&kmsg.OffsetFetchRequest{Version: 8, Groups: []askedGroup{{Group: "g", Topics: []askedTopic{{Topic: "orders", Partitions: make([]int32, n)}}}}},
			&kmsg.DescribeGroupsRequest{Groups: slices.Repeat([]string{"g"}, n)},
		} {
			c.send(req)
			if b, err := c.readFrame(); err != nil || len(b) < 1<<19 || len(b) > 2<<20 {
				r.t.Errorf("%s: %d bytes, %v", kmsg.NameForKey(req.Key()), len(b), err)
			}
		}
	})
}
