package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	examples[kmsg.DescribeACLs] = example{versions: "0-3", allowed: "admin", request: func(int16) kmsg.Request {
		return &kmsg.DescribeACLsRequest{ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}
	}}
}

func TestACLsShowTheAccessRules(t *testing.T) {
	type filter = kmsg.DescribeACLsRequest
	serve(t, func(r *rig) {
		r.allow(access.Rules{access.Anyone: {Read: []string{"news"}}, "audit": {Read: []string{"*"}}, "shop": {Read: []string{"*.eu", "shop*"}, Write: []string{"shop*"}}})
		c := r.dial()
		for want, change := range map[string]func(*filter){
			"LITERAL * User:audit READ, LITERAL *.eu User:shop READ, LITERAL news User:* READ, PREFIXED shop User:shop READ": func(f *filter) {
				f.Operation = kmsg.ACLOperationRead
			},
			"LITERAL * User:audit READ, LITERAL *.eu User:shop READ, PREFIXED shop User:shop READ": func(f *filter) {
				f.Operation, f.ResourcePatternType, f.ResourceName = kmsg.ACLOperationRead, kmsg.ACLResourcePatternTypeMatch, new("shop.eu")
			},
			"PREFIXED shop User:shop READ WRITE CREATE DESCRIBE DESCRIBE_CONFIGS": func(f *filter) { f.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed },
			"LITERAL news User:* READ DESCRIBE DESCRIBE_CONFIGS":                  func(f *filter) { f.ResourceName = new("news") },
			"LITERAL * User:audit READ DESCRIBE DESCRIBE_CONFIGS":                 func(f *filter) { f.Principal = new("User:audit") },
		} {
			req := sample(kmsg.DescribeACLs, 3).(*filter)
			change(req)
			var got []string
			for _, x := range ask[*kmsg.DescribeACLsResponse](c, req).Resources {
				line := fmt.Sprint(x.ResourcePatternType, " ", x.ResourceName, " ", x.ACLs[0].Principal)
				for _, acl := range x.ACLs {
					line += " " + acl.Operation.String()
				}
				got = append(got, line)
			}
			r.equal(show(req), strings.Join(got, ", "), want)
		}
		for _, change := range []func(*filter){
			func(f *filter) { f.ResourceType = kmsg.ACLResourceTypeGroup },
			func(f *filter) { f.PermissionType = kmsg.ACLPermissionTypeDeny },
			func(f *filter) { f.Host = new("10.0.0.1") },
		} {
			req := sample(kmsg.DescribeACLs, 3).(*filter)
			change(req)
			r.equal(show(req), c.answer(req), "{}")
		}
		r.equal("an empty filter", ask[*kmsg.DescribeACLsResponse](c, &filter{}).ErrorCode, invalidRequest)
	})
}
