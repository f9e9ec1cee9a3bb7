package sim

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/kafka"
)

// consumer is a member of the consumer group. It has at most one request in flight, and reacts to
// errors as a Kafka client does.
type consumer struct {
	w          *world
	g          *consumerGroup
	name       string
	instanceID *string // set only for a static member, which keeps its identity across restarts

	at      *node  // the coordinator; nil if it must be looked up
	pending func() // makes the request in flight fail; nil if no request is in flight
	calls   uint64 // number of requests so far

	id         string
	generation int32
	partitions []int32
	steady     bool // true if the faults have ended and the last request was a successful heartbeat
}

const (
	sessionTimeout   = 3 * time.Second
	rebalanceTimeout = 2 * time.Second
	// answerTimeout is how long a consumer waits for a response. For a JoinGroup or SyncGroup
	// request it waits rebalanceTimeout longer, because the coordinator may have to wait for other
	// members.
	answerTimeout = time.Second
)

// Error codes of the Kafka protocol.
const (
	codeNoResponse          = -1 // the request timed out or the connection broke
	codeNotCoordinator      = 16
	codeIllegalGeneration   = 22
	codeUnknownMemberID     = 25
	codeRebalanceInProgress = 27
	codeMemberIDRequired    = 79
	codeFencedInstanceID    = 82
)

// join joins the group, or rejoins it for a rebalance.
func (c *consumer) join() {
	c.partitions = nil
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{groupTopic}}
	req := &kmsg.JoinGroupRequest{
		Version: 7, Group: groupName, MemberID: c.id, InstanceID: c.instanceID, ProtocolType: "consumer",
		SessionTimeoutMillis: int32(sessionTimeout.Milliseconds()), RebalanceTimeoutMillis: int32(rebalanceTimeout.Milliseconds()),
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "rotating", Metadata: subscription.AppendTo(nil)}},
	}
	c.call(req, rebalanceTimeout+answerTimeout, c.join, func(r kmsg.Response) {
		resp := r.(*kmsg.JoinGroupResponse)
		c.id, c.generation = resp.MemberID, resp.Generation
		c.sync(resp.Members)
	})
}

// sync asks the coordinator for the consumer's partitions. If the consumer is the leader of the
// consumer group, members lists all members, and the request also carries their assignment.
// Otherwise members is empty.
func (c *consumer) sync(members []kmsg.JoinGroupResponseMember) {
	req := &kmsg.SyncGroupRequest{Version: 5, Group: groupName, Generation: c.generation, MemberID: c.id, InstanceID: c.instanceID}
	req.GroupAssignment = c.g.assign(members)
	c.call(req, rebalanceTimeout+answerTimeout, c.join, func(r kmsg.Response) {
		c.partitions = c.g.assigned(c, r.(*kmsg.SyncGroupResponse).MemberAssignment)
		c.fetchOffsets()
	})
}

func (c *consumer) fetchOffsets() {
	c.call(&kmsg.OffsetFetchRequest{Version: 7, Group: groupName}, answerTimeout, c.fetchOffsets, func(kmsg.Response) { c.poll() })
}

// poll waits a moment. The consumer then sends a heartbeat, commits, leaves or dies.
func (c *consumer) poll() {
	c.w.after(c.w.between(50*time.Millisecond, 500*time.Millisecond), func() {
		switch {
		case c.w.calm:
			c.heartbeat()
		case c.instanceID == nil && c.w.chance(0.01):
			c.leave()
		case c.w.chance(0.01), c.instanceID != nil && c.w.chance(0.01):
			c.w.count("consumers that died")
			c.restart()
		case len(c.partitions) > 0 && c.w.chance(0.5):
			c.commit()
		default:
			c.heartbeat()
		}
	})
}

func (c *consumer) heartbeat() {
	req := &kmsg.HeartbeatRequest{Version: 4, Group: groupName, Generation: c.generation, MemberID: c.id, InstanceID: c.instanceID}
	c.call(req, answerTimeout, c.heartbeat, func(kmsg.Response) {
		c.steady = c.w.calm
		c.poll()
	})
}

func (c *consumer) commit() {
	offset := c.g.nextOffset(c.generation)
	topic := kmsg.OffsetCommitRequestTopic{Topic: groupTopic}
	for _, p := range c.partitions {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: offset})
	}
	req := &kmsg.OffsetCommitRequest{Version: 8, Group: groupName, Generation: c.generation, MemberID: c.id, InstanceID: c.instanceID, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
	c.call(req, answerTimeout, c.poll, func(kmsg.Response) {
		c.g.committed(c.partitions, offset)
		c.poll()
	})
}

func (c *consumer) leave() {
	c.call(&kmsg.LeaveGroupRequest{Version: 2, Group: groupName, MemberID: c.id}, answerTimeout, c.restart, func(kmsg.Response) {
		c.w.count("consumers that left")
		c.restart()
	})
}

// restart simulates a restart of the consumer's process, which joins the group again after a random
// delay. The delay may be shorter or longer than the session timeout, so the old session sometimes
// expires first.
func (c *consumer) restart() {
	c.id, c.partitions = "", nil
	c.w.after(c.w.between(0, sessionTimeout+time.Second), c.join)
}

// call sends a request to the coordinator, and passes a successful response to succeeded. If the
// request fails with an error that requires rejoining the group, the consumer rejoins. After other
// errors, it calls retry.
func (c *consumer) call(req kmsg.Request, timeout time.Duration, retry func(), succeeded func(kmsg.Response)) {
	c.calls++
	call := c.calls
	finish := func(resp kmsg.Response) {
		if c.calls != call || c.pending == nil {
			return
		}
		c.pending, c.steady = nil, false
		code := errorCode(resp)
		c.w.note(7, uint64(req.Key()), uint64(code), uint64(c.generation))
		if code == 0 {
			succeeded(resp)
		} else {
			c.failed(resp, retry)
		}
	}
	c.pending = func() { finish(nil) }
	if c.at == nil {
		c.at = c.w.serving(c.g.shard)
	}
	n := c.at
	if n == nil {
		finish(nil)
		return
	}
	c.w.after(timeout, c.pending)
	c.w.after(c.w.clientDelay(), n.do(func() {
		check := c.g.received(n, req)
		n.coordinator.Handle(req, kafka.Client{ID: c.name}, func(resp kmsg.Response) {
			c.w.after(c.w.clientDelay(), func() {
				check(resp)
				finish(resp)
			})
		})
	}))
}

// failed handles a failed request according to its error code. resp is nil if there was no
// response.
func (c *consumer) failed(resp kmsg.Response, retry func()) {
	switch errorCode(resp) {
	case codeMemberIDRequired:
		c.id = resp.(*kmsg.JoinGroupResponse).MemberID
		c.join()
	case codeUnknownMemberID:
		c.id = ""
		c.join()
	case codeIllegalGeneration, codeRebalanceInProgress:
		c.join()
	case codeFencedInstanceID: // a real client would exit after this error
		c.w.checks.fail("a static member was fenced, although no other process uses its instance id")
	default:
		c.at = nil
		c.w.after(c.w.between(20*time.Millisecond, 200*time.Millisecond), retry)
	}
}

// lost breaks the consumer's connection to a node that has died.
func (c *consumer) lost(n *node) {
	if c.at != n {
		return
	}
	c.at = nil
	if c.pending != nil {
		c.pending()
	}
}

// errorCode returns the error code of a response, which may be nil.
func errorCode(resp kmsg.Response) int16 {
	switch r := resp.(type) {
	case *kmsg.JoinGroupResponse:
		return r.ErrorCode
	case *kmsg.SyncGroupResponse:
		return r.ErrorCode
	case *kmsg.HeartbeatResponse:
		return r.ErrorCode
	case *kmsg.LeaveGroupResponse:
		return r.ErrorCode
	case *kmsg.OffsetFetchResponse:
		return r.ErrorCode
	case *kmsg.OffsetCommitResponse:
		for _, p := range r.Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return p.ErrorCode
			}
		}
		return 0
	}
	return codeNoResponse
}
