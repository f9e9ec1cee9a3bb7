package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DescribeGroups] = example{versions: "0-6", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.DescribeGroupsRequest{Groups: []string{"g", "missing"}}
	}}
}

func TestDescribeGroups(t *testing.T) {
	serve(t, func(r *rig) {
		r.furnish()
		r.allow(testRules)
		describe := func(c *client, version int16, names ...string) string {
			return c.answer(&kmsg.DescribeGroupsRequest{Version: version, Groups: names, IncludeAuthorizedOperations: true})
		}
		const dead = "{Group:missing State:Dead AuthorizedOperations:3400}"
		r.equal("twice", describe(r.dial(), 5, "missing", "missing"), "{Groups:["+dead+" "+dead+"]}")
		r.equal("a reader", describe(r.logIn("reader"), 5, "idle"), "{Groups:[{Group:idle State:Empty AuthorizedOperations:1288}]}")
		r.equal("version 6", describe(r.dial(), 6, "missing"),
			"{Groups:[{ErrorCode:69 ErrorMessage:group missing does not exist Group:missing State:Dead AuthorizedOperations:-2147483648}]}")
	})
}
