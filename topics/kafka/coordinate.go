package kafka

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
)

// This file is the path from a connection to the Coordinator, which knows nothing about permissions,
// memory budgets and outdated replicas.

// coordinates is like responds, but without a timeout: the coordinator answers every request.
func coordinates[R kmsg.Request](method func(*conn, context.Context, R) kmsg.Response) handler {
	return writes(func(c *conn, ctx context.Context, h header, req R) error {
		return c.send(ctx, h, method(c, ctx, req))
	})
}

// coordinate returns the coordinator's response, or nil if the connection has to be closed.
func (c *conn) coordinate(ctx context.Context, req kmsg.Request) kmsg.Response {
	respc := make(chan kmsg.Response, 1)
	if !c.handOver(ctx, req, func(resp kmsg.Response) { respc <- resp }) {
		return nil
	}
	signal(c.groupsc)
	select {
	case resp := <-respc:
		return resp
	case <-ctx.Done():
		return nil
	}
}

// awaitRebalance is coordinate for a request that waits for the other members of its group, which
// can take minutes. It stops waiting if the client disconnects.
func (c *conn) awaitRebalance(ctx context.Context, req kmsg.Request) kmsg.Response {
	c.structs.Release() // the request counts against maxCoordinatorBytes
	ctx, stop := c.whileConnected(ctx)
	defer stop()
	return c.coordinate(ctx, req)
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

// reserveForState reserves memory for a response whose size depends on the state of the groups, not
// on the request. Only two such responses are built at a time.
func (c *conn) reserveForState(ctx context.Context) error {
	return c.reserve(ctx, int(c.decoded.Total()/2))
}

// groupShard returns the raft group that stores a consumer group.
func (c *conn) groupShard(name string) uint64 { return shardGroup(topics.GroupShard(name, c.o.Shards)) }

// confirm calls confirmer.groups with a timeout. A caller that reads only the groups in memory may
// ignore the result: a node that is cut off stops leading, and the coordinator then drops them.
func (c *conn) confirm(ctx context.Context, raftGroups ...uint64) (confirmed []uint64) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return c.confirmer.groups(ctx, raftGroups...)
}

// confirmAll is like confirm for distinct raft groups, and reports whether all are confirmed.
func (c *conn) confirmAll(ctx context.Context, raftGroups ...uint64) bool {
	return len(c.confirm(ctx, raftGroups...)) == len(raftGroups)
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
