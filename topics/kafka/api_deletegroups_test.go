package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DeleteGroups] = example{versions: "0-3", allowed: "admin", request: func(int16) kmsg.Request {
		return &kmsg.DeleteGroupsRequest{Groups: []string{"idle", "g", "missing"}}
	}}
}

func TestDeleteGroupThatHasOnlyAnInvitedClient(t *testing.T) {
	serve(t, func(r *rig) {
		c, join := r.dial(), sample(kmsg.JoinGroup, 4).(*kmsg.JoinGroupRequest)
		join.MemberID = ""
		r.equal("join", ask[*kmsg.JoinGroupResponse](c, join).ErrorCode, memberIDRequired)
		for _, want := range []string{"{Groups:[{Group:g}]}", "{Groups:[{Group:g ErrorCode:69}]}"} {
			r.equal("delete", c.answer(&kmsg.DeleteGroupsRequest{Groups: []string{"g", "g"}}), want)
		}
	})
}
