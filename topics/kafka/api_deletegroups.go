package kafka

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

func init() {
	apis[kmsg.DeleteGroups] = api{
		oldest: 0, newest: 3, need: access.NeedAdmin,
		layout:        layout{array(str)},
		handle:        coordinates((*conn).deleteGroups),
		dropAbandoned: true,
	}
}

func (c *conn) deleteGroups(ctx context.Context, req *kmsg.DeleteGroupsRequest) kmsg.Response {
	if c.authorize("") == nil {
		return c.coordinate(ctx, req)
	}
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	for _, name := range distinct(req.Groups) {
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: groupAuthorizationFailed})
	}
	return resp
}

func (c *Coordinator) deleteLocked(req *kmsg.DeleteGroupsRequest, reply func(kmsg.Response)) {
	resp := req.ResponseKind().(*kmsg.DeleteGroupsResponse)
	names := distinct(req.Groups)
	resp.Groups = make([]kmsg.DeleteGroupsResponseGroup, len(names))
	var left atomic.Int32
	left.Store(int32(len(names)) + 1)
	finishOne := func() {
		if left.Add(-1) == 0 {
			reply(resp)
		}
	}
	for i, name := range names {
		out := &resp.Groups[i]
		g, code := c.groupLocked(name)
		if code == none && len(g.members) > 0 {
			code = nonEmptyGroup
		}
		if out.Group, out.ErrorCode = name, code; code != none {
			finishOne()
			continue
		}
		invited := len(g.invited) > 0 // then the group may exist in memory, but not in the log
		clear(g.invited)
		c.o.Backend.ChangeGroup(topics.GroupChange{Name: name, Term: g.term, Delete: true}, func(err error) {
			if !invited || !errors.Is(err, backend.ErrNoGroup) {
				out.ErrorCode = c.changeCode(name, err)
			}
			finishOne()
		})
	}
	finishOne()
}
