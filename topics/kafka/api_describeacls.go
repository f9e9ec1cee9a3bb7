package kafka

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DescribeACLs] = api{
		oldest: 0, newest: 3, need: access.NeedAdmin,
		layout: layout{i8, str, i8.since(1), str, str, i8, i8},
		handle: responds((*conn).describeACLs),
	}
}

// describeACLs shows spec.access as ACLs of topics. Like Kafka's super users, admin has none.
func (c *conn) describeACLs(_ context.Context, req *kmsg.DescribeACLsRequest) kmsg.Response {
	resp, filter := req.ResponseKind().(*kmsg.DescribeACLsResponse), aclFilter(*req)
	if req.Version == 0 {
		filter.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
	}
	if resp.ErrorCode, resp.ErrorMessage = c.problem(cmp.Or(c.authorizeCluster(), filter.check())); resp.ErrorCode != none {
		return resp
	}
	granted := grants(c.who.Rules())
	for _, pattern := range slices.Sorted(maps.Keys(granted)) {
		resource := aclResource(pattern)
		if !filter.hasResource(resource, pattern) {
			continue
		}
		for _, principal := range slices.Sorted(maps.Keys(granted[pattern])) {
			for op := kmsg.ACLOperationRead; op <= kmsg.ACLOperationAlterConfigs; op++ {
				acl := kmsg.DescribeACLsResponseResourceACL{Principal: principal, Host: "*", Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow}
				if granted[pattern][principal]&(1<<op) != 0 && filter.hasACL(acl) {
					resource.ACLs = append(resource.ACLs, acl)
				}
			}
		}
		if resource.ACLs != nil {
			resp.Resources = append(resp.Resources, resource)
		}
	}
	return resp
}

// grants returns the allowed operations by pattern of topics and by principal.
func grants(rules access.Rules) map[string]map[string]int32 {
	granted := map[string]map[string]int32{}
	for name, rule := range rules {
		if name == access.Anyone {
			name = "*"
		}
		grant := func(patterns []string, operations int32) {
			for _, pattern := range patterns {
				if granted[pattern] == nil {
					granted[pattern] = map[string]int32{}
				}
				granted[pattern]["User:"+name] |= operations
			}
		}
		grant(rule.Read, readOperations)
		grant(rule.Write, writeOperations)
	}
	return granted
}

// aclResource returns the resource for a pattern of topics. Kafka has no patterns like a*b, so they
// appear as literal names.
func aclResource(pattern string) kmsg.DescribeACLsResponseResource {
	r := kmsg.DescribeACLsResponseResource{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: pattern, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral}
	if prefix, rest, found := strings.Cut(pattern, "*"); found && prefix != "" && rest == "" {
		r.ResourceName, r.ResourcePatternType = prefix, kmsg.ACLResourcePatternTypePrefixed
	}
	return r
}

// aclFilter selects ACLs. A null string matches everything.
type aclFilter kmsg.DescribeACLsRequest

func (f *aclFilter) check() error {
	if f.ResourceType == kmsg.ACLResourceTypeUnknown || f.ResourcePatternType == kmsg.ACLResourcePatternTypeUnknown ||
		f.Operation == kmsg.ACLOperationUnknown || f.PermissionType == kmsg.ACLPermissionTypeUnknown {
		return errorf(invalidRequest, "the filter has an unknown resource type, pattern type, operation or permission type")
	}
	return nil
}

func (f *aclFilter) hasResource(r kmsg.DescribeACLsResponseResource, pattern string) bool {
	switch {
	case f.ResourceType != kmsg.ACLResourceTypeAny && f.ResourceType != r.ResourceType:
		return false
	case f.ResourcePatternType == kmsg.ACLResourcePatternTypeMatch:
		return f.ResourceName == nil || access.Matches(pattern, *f.ResourceName)
	}
	return (f.ResourcePatternType == kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType == r.ResourcePatternType) &&
		(f.ResourceName == nil || *f.ResourceName == r.ResourceName)
}

func (f *aclFilter) hasACL(acl kmsg.DescribeACLsResponseResourceACL) bool {
	return (f.Principal == nil || *f.Principal == acl.Principal) && (f.Host == nil || *f.Host == acl.Host) &&
		(f.Operation == kmsg.ACLOperationAny || f.Operation == acl.Operation) &&
		(f.PermissionType == kmsg.ACLPermissionTypeAny || f.PermissionType == acl.PermissionType)
}
