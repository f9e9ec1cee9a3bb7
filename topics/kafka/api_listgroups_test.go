package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ListGroups] = example{versions: "0-5", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.ListGroupsRequest{StatesFilter: []string{"Stable"}}
	}}
}

func TestListGroupsFiltersByStateAndType(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		c := r.dial()
		r.equal("classic", c.answer(&kmsg.ListGroupsRequest{StatesFilter: []string{" empty "}, TypesFilter: []string{"share", "Classic"}}), "{Groups:[{Group:idle GroupState:Empty GroupType:classic}]}")
		r.equal("consumer", c.answer(&kmsg.ListGroupsRequest{TypesFilter: []string{"consumer"}}), "{}")
	})
}
