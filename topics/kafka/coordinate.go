package kafka

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

// askCoordinator answers a request about consumer groups.
func (c *conn) askCoordinator(ctx context.Context, h header, req kmsg.Request) error {
	if err := c.reserveForGroups(ctx, req); err != nil {
		return err
	}
	return c.send(ctx, h, c.awaitCoordinator(ctx, req))
}

// awaitCoordinator returns the response to a request, or nil if the connection has to be closed.
func (c *conn) awaitCoordinator(ctx context.Context, req kmsg.Request) kmsg.Response {
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	switch req.(type) {
	// JoinGroup and SyncGroup wait for the other members of the consumer group, which can take
	// minutes. Stop waiting if this client disconnects.
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest:
		var stop func()
		ctx, stop = c.whileConnected(ctx)
		defer stop()
	}
	if refusal := c.confirmCoordinator(limited, req); refusal != nil {
		return refusal
	}
	respc := make(chan kmsg.Response, 1)
	if !c.coordinateUnlessAbandoned(ctx, req, func(resp kmsg.Response) { respc <- resp }) {
		return nil
	}
	select {
	case resp := <-respc:
		return c.restrict(req, resp)
	case <-ctx.Done():
		return nil
	}
}

// whileConnected returns a context that also ends when the client closes the connection. The caller
// must call stop before it reads from the connection again.
func (c *conn) whileConnected(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	_ = c.nc.SetReadDeadline(time.Time{})
	var peeking sync.WaitGroup
	peeking.Go(func() {
		if _, err := c.in.Peek(1); err != nil {
			cancel()
		}
	})
	return ctx, func() {
		_ = c.nc.SetReadDeadline(timesvc.Deadline(0))
		peeking.Wait()
		cancel()
	}
}

// reserveForGroups adapts the reservation to what a request asks of the coordinator.
func (c *conn) reserveForGroups(ctx context.Context, req kmsg.Request) error {
	unknownSize := false
	switch req := req.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest:
		c.structs.Release() // they can wait for minutes, and count against maxCoordinatorBytes
	case *kmsg.ListGroupsRequest, *kmsg.DescribeGroupsRequest:
		unknownSize = true
	case *kmsg.OffsetFetchRequest:
		unknownSize = req.Topics == nil
	}
	if !unknownSize {
		return nil
	}
	// The response depends on the state, not on the request. Only two such are built at a time.
	return c.reserve(ctx, int(c.decoded.Total()/2))
}

// confirmCoordinator confirms the state that a request to the coordinator reads. It returns an
// error response if the request must not be answered from the state that this node has.
func (s *Server) confirmCoordinator(ctx context.Context, req kmsg.Request) (refusal kmsg.Response) {
	shardOf := func(name string) uint64 { return shardGroup(topics.GroupShard(name, s.o.Shards)) }
	var shards []uint64
	switch req := req.(type) {
	case *kmsg.OffsetCommitRequest: // the shard needs no confirmation, because a commit is bound to its term
		if !s.confirmer.serves(shardOf(req.Group)) || !s.confirmer.all(ctx, backend.Catalogue) {
			return &kmsg.OffsetCommitResponse{Version: req.Version, Topics: refuseCommits(req.Topics, notCoordinator)}
		}
	case *kmsg.OffsetFetchRequest:
		if !s.confirmer.serves(shardOf(req.Group)) || !s.confirmer.all(ctx, backend.Catalogue, shardOf(req.Group)) {
			return refuseOffsetFetch(req, notCoordinator)
		}
	// For the next two it is enough to wait: a node that is cut off stops leading, and the
	// coordinator then drops its groups.
	case *kmsg.DescribeGroupsRequest:
		for _, name := range req.Groups {
			shards = append(shards, shardOf(name))
		}
		s.confirmer.groups(ctx, shards...)
	case *kmsg.ListGroupsRequest:
		for shard := range s.o.Shards {
			shards = append(shards, shardGroup(shard))
		}
		s.confirmer.groups(ctx, shards...)
	}
	return nil
}

// mayUseGroup reports whether the client may see and join a consumer group. If the group has
// committed offsets in existing topics, the client must be allowed to read at least one of those
// topics. Any client may use a group that has no such offsets.
func (c *conn) mayUseGroup(name string) bool {
	if c.who.IsAdmin() {
		return true
	}
	owned := false
	for _, o := range c.backend.Committed(name) {
		if t, ok := c.backend.TopicByUID(o.UID); ok && c.who.MayRead(t.Name) {
			return true
		}
		owned = owned || !c.backend.Deleted(o.UID)
	}
	return !owned
}

func (c *conn) authorizeGroup(name string) bool {
	ok := c.mayUseGroup(name)
	if !ok {
		c.logDenial(v1alpha1.GroupDenied(c.who, v1alpha1.EscapeGroupName(name)))
	}
	return ok
}

// coordinate passes a request to the coordinator, unless the client lacks the permission. The
// Coordinator itself knows nothing about permissions. The rules for reply are those of
// Coordinator.Handle.
func (c *conn) coordinate(req kmsg.Request, reply func(kmsg.Response)) {
	if resp := c.refuseGroup(req); resp != nil {
		reply(resp)
		return
	}
	if commit, ok := req.(*kmsg.OffsetCommitRequest); ok {
		reply = c.restrictCommit(commit, reply)
	}
	c.coordinator.Handle(req, c.client, reply)
	signal(c.groupsc)
}

// refuseGroup checks whether the client may make a request about consumer groups. It returns an
// error response if not, and nil if the request is allowed.
func (c *conn) refuseGroup(req kmsg.Request) kmsg.Response {
	const refused = groupAuthorizationFailed
	switch req := req.(type) {
	case *kmsg.JoinGroupRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.JoinGroupResponse{Version: req.Version, ErrorCode: refused, Generation: -1}
		}
	case *kmsg.SyncGroupRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.SyncGroupResponse{Version: req.Version, ErrorCode: refused}
		}
	case *kmsg.HeartbeatRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.HeartbeatResponse{Version: req.Version, ErrorCode: refused}
		}
	case *kmsg.LeaveGroupRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.LeaveGroupResponse{Version: req.Version, ErrorCode: refused}
		}
	case *kmsg.OffsetFetchRequest:
		if !c.authorizeGroup(req.Group) {
			return refuseOffsetFetch(req, refused)
		}
	case *kmsg.OffsetCommitRequest:
		if !c.authorizeGroup(req.Group) {
			return &kmsg.OffsetCommitResponse{Version: req.Version, Topics: refuseCommits(req.Topics, refused)}
		}
	case *kmsg.DeleteGroupsRequest:
		if c.authorize("") != nil {
			resp := &kmsg.DeleteGroupsResponse{Version: req.Version}
			for _, name := range distinct(req.Groups) {
				resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: refused})
			}
			return resp
		}
	}
	return nil
}

func refuseCommits(wanted []kmsg.OffsetCommitRequestTopic, c code) (refused []kmsg.OffsetCommitResponseTopic) {
	for _, want := range wanted {
		out := kmsg.OffsetCommitResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: c})
		}
		refused = append(refused, out)
	}
	return refused
}

// restrictCommit removes from req the topics that the client may not read. It returns a wrapper
// around reply that adds an error for each removed topic to the response.
func (c *conn) restrictCommit(req *kmsg.OffsetCommitRequest, reply func(kmsg.Response)) func(kmsg.Response) {
	var denied []kmsg.OffsetCommitRequestTopic
	req.Topics = slices.DeleteFunc(req.Topics, func(want kmsg.OffsetCommitRequestTopic) bool {
		err := c.authorize(want.Topic)
		if err != nil {
			denied = append(denied, want)
		}
		return err != nil
	})
	return func(resp kmsg.Response) {
		commit := resp.(*kmsg.OffsetCommitResponse)
		commit.Topics = append(commit.Topics, refuseCommits(denied, topicAuthorizationFailed)...)
		reply(resp)
	}
}

// restrict takes a response of the coordinator, and removes the groups and offsets that the client
// may not see.
func (c *conn) restrict(req kmsg.Request, resp kmsg.Response) kmsg.Response {
	switch resp := resp.(type) {
	case *kmsg.ListGroupsResponse:
		resp.Groups = slices.DeleteFunc(resp.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !c.mayUseGroup(g.Group) })
	case *kmsg.DescribeGroupsResponse:
		for i, g := range resp.Groups {
			if !c.authorizeGroup(g.Group) {
				resp.Groups[i] = kmsg.NewDescribeGroupsResponseGroup()
				resp.Groups[i].Group, resp.Groups[i].ErrorCode = g.Group, groupAuthorizationFailed
			}
		}
	case *kmsg.OffsetFetchResponse:
		if req.(*kmsg.OffsetFetchRequest).Topics == nil {
			resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return !c.who.MayRead(t.Topic) })
		}
		for _, t := range resp.Topics {
			if c.authorize(t.Topic) != nil {
				for i, p := range t.Partitions {
					t.Partitions[i] = noOffset(p.Partition, topicAuthorizationFailed)
				}
			}
		}
	}
	return resp
}
