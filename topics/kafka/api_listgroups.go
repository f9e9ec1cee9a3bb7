package kafka

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.ListGroups] = api{
		oldest: 0, newest: 5, need: access.NeedAny,
		layout: layout{array(str).since(4), array(str).since(5)},
		handle: coordinates((*conn).listGroups),
	}
}

func (c *conn) listGroups(ctx context.Context, req *kmsg.ListGroupsRequest) kmsg.Response {
	if c.reserveForState(ctx) != nil {
		return nil
	}
	var shards []uint64
	for shard := range c.o.Shards {
		shards = append(shards, shardGroup(shard))
	}
	c.confirm(ctx, shards...)
	resp, ok := c.coordinate(ctx, req).(*kmsg.ListGroupsResponse)
	if !ok {
		return nil
	}
	resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !c.mayUseGroup(g.Group) })
	return resp
}

func (c *Coordinator) listLocked(req *kmsg.ListGroupsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListGroupsResponse)
	maps.DeleteFunc(c.groups, func(_ string, g *group) bool { return g.unused() })
	all := map[string]*group{}
	for shard := range c.terms {
		if term := c.followLocked(shard); term != 0 {
			for _, stored := range c.o.Backend.ConsumerGroups(shard) {
				if c.groups[stored.Name] == nil {
					all[stored.Name] = loadGroup(c, stored, term)
				}
			}
		}
	}
	maps.Copy(all, c.groups)
	if len(req.TypesFilter) > 0 && !filterSet(req.TypesFilter)[classicGroup] {
		return resp
	}
	wanted := filterSet(req.StatesFilter)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if g := all[name]; len(wanted) == 0 || wanted[strings.ToLower(g.state)] {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: name, ProtocolType: g.protocolType, GroupState: g.state, GroupType: classicGroup})
		}
	}
	return resp
}

// classicGroup is Kafka's name for the type of all groups here.
const classicGroup = "classic"

// filterSet returns the words of a filter in lower case, and without surrounding spaces.
func filterSet(words []string) map[string]bool {
	set := map[string]bool{}
	for _, word := range words {
		set[strings.ToLower(strings.TrimSpace(word))] = true
	}
	return set
}
