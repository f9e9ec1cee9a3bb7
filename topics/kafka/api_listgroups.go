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
		oldest: 0, newest: 4, need: access.NeedAny,
		layout: layout{array(str).since(4)},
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
	wanted := map[string]bool{}
	for _, state := range req.StatesFilter {
		wanted[strings.ToLower(state)] = true
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if g := all[name]; len(wanted) == 0 || wanted[strings.ToLower(g.state)] {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: name, ProtocolType: g.protocolType, GroupState: g.state})
		}
	}
	return resp
}
