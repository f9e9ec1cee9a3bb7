package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.JoinGroup] = example{versions: "0-9", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.JoinGroupRequest{Group: "g", MemberID: "m1", SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000, ProtocolType: consumerProtocol,
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte("subscription")}}}
	}}
}

// The leader of a group watches the topics of all members for new partitions. So it must know that
// it leads, and needs their subscriptions.
func TestRestartedStaticLeaderLearnsThatItLeads(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		start := func(version int16) string {
			req := sample(kmsg.JoinGroup, version).(*kmsg.JoinGroupRequest)
			req.MemberID, req.InstanceID = "", new("i")
			j := ask[*kmsg.JoinGroupResponse](c, req)
			sync := &kmsg.SyncGroupRequest{Group: "g", MemberID: j.MemberID, Generation: j.Generation}
			if len(j.Members) > 0 && !j.SkipAssignment {
				sync.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: j.MemberID, MemberAssignment: []byte("mine")}}
			}
			return fmt.Sprintf("generation=%d leads=%v members=%d skip=%v %s", j.Generation, j.LeaderID == j.MemberID, len(j.Members), j.SkipAssignment,
				ask[*kmsg.SyncGroupResponse](c, sync).MemberAssignment)
		}
		r.equal("first start", start(9), "generation=1 leads=true members=1 skip=false mine")
		r.equal("restart", start(9), "generation=1 leads=true members=1 skip=true mine")
		r.equal("restart with version 8", start(8), "generation=1 leads=false members=0 skip=false mine")
	})
}
