package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DescribeClientQuotas] = api{
		oldest: 0, newest: 1, need: access.NeedAny,
		layout: layout{structs(str, i8, str), i8},
		handle: responds((*conn).describeClientQuotas),
	}
}

// describeClientQuotas finds nothing, because there are no quotas.
func (c *conn) describeClientQuotas(_ context.Context, req *kmsg.DescribeClientQuotasRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	if resp.ErrorCode, resp.ErrorMessage = c.problem(checkQuotaFilter(req.Components)); resp.ErrorCode == none {
		resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	}
	return resp
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for _, x := range components {
		switch kind := x.EntityType; {
		case kind == "":
			return errorf(invalidRequest, "the entity type is empty")
		case kind != "user" && kind != "client-id" && kind != "ip":
			return errorf(unsupportedVersion, "the entity type %.40q is not supported; use user, client-id or ip", kind)
		case seen[kind]:
			return errorf(invalidRequest, "the filter has the entity type %s more than once", kind)
		case x.MatchType < kmsg.QuotasMatchTypeExact || x.MatchType > kmsg.QuotasMatchTypeAny:
			return errorf(invalidRequest, "unknown match type %d", x.MatchType)
		case (x.MatchType == kmsg.QuotasMatchTypeExact) != (x.Match != nil):
			return errorf(invalidRequest, "an exact match needs a name, and other match types must not have one")
		}
		seen[x.EntityType] = true
	}
	if seen["ip"] && len(seen) > 1 {
		return errorf(invalidRequest, "the entity type ip cannot be combined with others")
	}
	return nil
}
