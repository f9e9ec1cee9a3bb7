package v1alpha1

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/wire"
)

// AccessRule is one item of spec.access. It has the permissions of the clients that log in with a
// given name.
type AccessRule struct {
	// Name is the name that the client logs in with. The permissions of the name "anyone" apply to
	// all clients, including those without a password.
	Name string `json:"name"`
	// Read selects the topics that the client may list and read. It may also read them as a member
	// of a consumer group.
	Read Patterns `json:"read,omitempty"`
	// Write selects the topics that the client may read, publish to and create.
	Write Patterns `json:"write,omitempty"`
}

// Patterns select topics by name. A * matches any sequence of characters, including dots. In a
// manifest, a single pattern may be written without a list.
type Patterns []string

// MarshalJSON implements json.Marshaler.
func (p Patterns) MarshalJSON() ([]byte, error) {
	if len(p) == 1 {
		return json.Marshal(p[0])
	}
	return json.Marshal([]string(p))
}

// UnmarshalJSON implements json.Unmarshaler.
func (p *Patterns) UnmarshalJSON(data []byte) error {
	if len(data) > 0 && data[0] == '"' {
		*p = Patterns{""}
		return json.Unmarshal(data, &(*p)[0])
	}
	return json.Unmarshal(data, (*[]string)(p))
}

// Rules converts spec.access to a map from each client name to its permissions.
func (s *ClusterSpec) Rules() access.Rules {
	rules := access.Rules{}
	for _, rule := range s.Access {
		rules[rule.Name] = access.Rule{Read: rule.Read, Write: rule.Write}
	}
	return rules
}

// Restrict reduces the group's status to what the client may see. It removes the partitions of
// topics that the client may not read, and computes the group's lag from the remaining ones. It
// returns false if the client may not see the group at all. That is the case if every partition was
// removed, or if the client has no permission for any topic.
func (g *ConsumerGroup) Restrict(client access.Client) bool {
	s := &g.Status
	all := len(s.Partitions)
	s.Partitions = slices.DeleteFunc(slices.Clone(s.Partitions), func(p GroupPartition) bool { return !client.MayRead(p.Topic) })
	if len(s.Partitions) == all {
		return client.May(access.NeedAny, "")
	}
	s.Lag, s.LagSeconds = 0, nil
	for _, p := range s.Partitions {
		if p.Lag != nil {
			s.Lag += *p.Lag
		}
	}
	return len(s.Partitions) > 0
}

// GroupDenied returns the error for a client that may not use a consumer group.
func GroupDenied(client access.Client, group string) error {
	return fmt.Errorf("%s has no permission to read any topic of group %s: add one to its line in spec.access of the cluster, or use another group", client.Name(), group)
}

func cloneAccess(rules []AccessRule) []AccessRule {
	rules = slices.Clone(rules)
	for i := range rules {
		rules[i].Read = slices.Clone(rules[i].Read)
		rules[i].Write = slices.Clone(rules[i].Write)
	}
	return rules
}

func (s *ClusterSpec) validateAccess(errs *FieldErrors) {
	lines := map[string]int{}
	for i, rule := range s.Access {
		field := fmt.Sprintf("spec.access[%d]", i)
		first, repeated := lines[rule.Name]
		switch err := access.CheckName(rule.Name); {
		case err != nil:
			errs.add(field+".name", "%v", err)
		case rule.Name == access.Admin:
			errs.add(field+".name", "%s is built in and always has all permissions; remove this line, or use another name", access.Admin)
		case repeated:
			errs.add(field+".name", "%s is already the name of spec.access[%d]; use one line with lists, such as read: [orders, 'logs.*']", rule.Name, first)
		default:
			lines[rule.Name] = i
		}
		if len(rule.Read) == 0 && len(rule.Write) == 0 {
			errs.add(field, "allows nothing; add read or write, such as read: 'orders.*'")
		}
		rule.Read.validate(errs, field+".read")
		rule.Write.validate(errs, field+".write")
	}
}

func (p Patterns) validate(errs *FieldErrors, field string) {
	for _, pattern := range p {
		switch {
		case strings.Contains(pattern, ">"):
			errs.add(field, "is %q; use %q, because * matches any characters here, including dots", pattern, strings.ReplaceAll(pattern, ">", "*"))
		case strings.ContainsAny(pattern, ", "):
			errs.add(field, "is %q; write several patterns as a list, such as [orders, 'logs.*']", pattern)
		case strings.Contains(pattern, "/"):
			errs.add(field, "is %q; permissions apply to whole topics, so remove the partition", pattern)
		case wire.CheckTopicName(strings.ReplaceAll(pattern, "*", "x")) != nil:
			errs.add(field, "%q is not a valid pattern: use 1 to %d characters of A-Z, a-z, 0-9, . _ and -, and * for any characters", pattern, wire.MaxTopicBytes)
		}
	}
}
