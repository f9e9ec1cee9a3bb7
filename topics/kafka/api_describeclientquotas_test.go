package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DescribeClientQuotas] = example{versions: "0-1", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.DescribeClientQuotasRequest{Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", Match: new("shop")}}}
	}}
}

func TestQuotaFiltersAreChecked(t *testing.T) {
	type filter = []kmsg.DescribeClientQuotasRequestComponent
	const anyName = kmsg.QuotasMatchTypeAny
	serve(t, func(r *rig) {
		c := r.dial()
		for want, filters := range map[code][]filter{
			none:               {nil, {{EntityType: "user", MatchType: anyName}, {EntityType: "client-id", Match: new("a")}}},
			unsupportedVersion: {{{EntityType: "topic", MatchType: anyName}}},
			invalidRequest: {
				{{}}, {{EntityType: "user"}}, {{EntityType: "user", MatchType: 7}}, {{EntityType: "user", MatchType: anyName, Match: new("a")}},
				{{EntityType: "user", MatchType: anyName}, {EntityType: "user", MatchType: anyName}},
				{{EntityType: "user", MatchType: anyName}, {EntityType: "ip", MatchType: anyName}},
			},
		} {
			for _, f := range filters {
				r.equal(show(f), ask[*kmsg.DescribeClientQuotasResponse](c, &kmsg.DescribeClientQuotasRequest{Components: f}).ErrorCode, want)
			}
		}
	})
}
