package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ListConfigResources] = example{versions: "0-1", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{2, 4}}
	}}
}

func TestListConfigResources(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		list := func(types ...int8) (all []string) {
			resp := ask[*kmsg.ListConfigResourcesResponse](c, &kmsg.ListConfigResourcesRequest{ResourceTypes: types})
			for _, x := range resp.ConfigResources {
				all = append(all, fmt.Sprint(x.Type, ":", x.Name))
			}
			return append(all, fmt.Sprint(resp.ErrorCode))
		}
		r.equal("all", list(), "[4:1 4:2 2:orders 0]")
		r.equal("topics and groups", list(2, 32), "[2:orders 0]")
		r.equal("an unknown type", list(2, 77), "[35]")
		r.allow(testRules)
		c = r.logIn("shop")
		r.equal("without the permission to read", list(2), "[0]")
	})
}
