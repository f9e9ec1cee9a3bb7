package kafka

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
)

func init() {
	examples[kmsg.OffsetCommit] = example{versions: "1-9", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.OffsetCommitRequest{Group: "g", MemberID: "m1", Generation: 1, RetentionTimeMillis: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 2, LeaderEpoch: 1, Metadata: new("note")}}}}}
	}}
}

// commitIn returns a commit of version 9 in partition 0 of "orders" by a client that is not a member.
func commitIn(group string, offset int64) *kmsg.OffsetCommitRequest {
	req := commitOf(offset)
	req.Version, req.Group, req.Topics[0].Partitions[0].Metadata = 9, group, new("note")
	return req
}

// KafkaJS rewinds a group by committing -2, which it reads back as "the earliest offset".
func TestNegativeOffsetsAreStored(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for _, offset := range []int64{-2, -1, -77, math.MaxInt64} {
			c.answer(commitIn("g", offset))
			r.equal("offsets", c.offsets(9, askedGroup{Group: "g"}), fmt.Sprintf("g:0 orders/0=%d,note,0", offset))
		}
	})
}

func TestGroupWithAnEmptyNameStoresOffsetsButHasNoMembers(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("commit", c.answer(commitIn("", 3)), "{Topics:[{Topic:orders Partitions:[{}]}]}")
		r.equal("offsets", c.offsets(9, askedGroup{}), ":0 orders/0=3,note,0")
		r.equal("list", c.answer(&kmsg.ListGroupsRequest{Version: 4}), "{Groups:[{GroupState:Empty}]}")
		r.equal("state", ask[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Groups: []string{""}}).Groups[0].State, "Empty")
		for _, req := range []kmsg.Request{&kmsg.JoinGroupRequest{}, &kmsg.SyncGroupRequest{}, &kmsg.HeartbeatRequest{}, &kmsg.LeaveGroupRequest{}, &kmsg.OffsetDeleteRequest{}} {
			if got := c.answer(req); !strings.HasPrefix(got, "{ErrorCode:24") {
				r.t.Errorf("%s: %s", kmsg.NameForKey(req.Key()), got)
			}
		}
		for _, want := range []string{"{Groups:[{}]}", "{Groups:[{ErrorCode:69}]}"} {
			r.equal("delete", c.answer(&kmsg.DeleteGroupsRequest{Groups: []string{""}}), want)
		}
	})
}

func TestCommitsBelowKafkaLevelStoreNothingNew(t *testing.T) {
	serve(t, func(r *rig) {
		r.set(func(s *nodeState) { s.level = topics.KafkaLevel - 1 })
		c := r.dial()
		r.equal("codes", []code{c.commit(5), c.commit(-2)}, "[0 0]")
		r.equal("stored", r.Committed("g"), "[]")
		r.equal("an empty name", c.answer(commitIn("", 3)), "{Topics:[{Topic:orders Partitions:[{ErrorCode:24}]}]}")
	})
}

func TestCommitOfAMemberInAMissingGroup(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for _, x := range []struct {
			version int16
			topic   string
			want    code
		}{{8, "orders", 22}, {9, "orders", 69}, {9, "missing", 3}} {
			req := commitIn("g", 1)
			req.Version, req.Generation, req.MemberID, req.Topics[0].Topic = x.version, 1, "m1", x.topic
			r.equal(fmt.Sprint(x), ask[*kmsg.OffsetCommitResponse](c, req).Topics[0].Partitions[0].ErrorCode, x.want)
		}
	})
}
