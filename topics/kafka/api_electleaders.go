package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

func init() {
	apis[kmsg.ElectLeaders] = api{
		oldest: 0, newest: 2, need: access.NeedAdmin,
		layout: layout{i8.since(1), structs(str, array(i32)), i32},
		handle: responds((*conn).electLeaders),
	}
}

const (
	preferredElection = 0
	uncleanElection   = 1

	preferredLeaderNotAvailable code = 80
	eligibleLeadersNotAvailable code = 83
	electionNotNeeded           code = 84
)

// electLeaders never starts an election. A partition's leader is always its preferred one, and
// raft elects a leader as soon as it can.
func (c *conn) electLeaders(ctx context.Context, req *kmsg.ElectLeadersRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	refused := c.authorizeCluster()
	if refused == nil && req.ElectionType != preferredElection && req.ElectionType != uncleanElection {
		refused = errorf(invalidRequest, "unknown election type %d", req.ElectionType)
	}
	if refused == nil && req.Topics == nil {
		resp.Topics, refused = c.leaderless(ctx, req.ElectionType)
	} else if refused == nil && !c.catchUp(ctx, backend.Catalogue) {
		refused = errorf(requestTimedOut, "timed out: this node cannot reach a majority of the nodes")
	}
	resp.ErrorCode = c.code(refused)
	for _, want := range req.Topics {
		t, _ := c.topic(want.Topic)
		topic := kmsg.ElectLeadersResponseTopic{Topic: want.Topic}
		for _, number := range want.Partitions {
			p := kmsg.ElectLeadersResponseTopicPartition{Partition: number}
			p.ErrorCode, p.ErrorMessage = c.problem(cmp.Or(refused, c.election(t, number, req.ElectionType)))
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// leaderless returns the results for all partitions. Like Kafka, it leaves out those that need no
// election.
func (c *conn) leaderless(ctx context.Context, kind int8) (results []kmsg.ElectLeadersResponseTopic, err error) {
	selected, err := c.allPartitions(ctx)
	for _, s := range selected {
		topic := kmsg.ElectLeadersResponseTopic{Topic: s.topic.Name}
		for _, number := range s.numbers {
			if failure, text := c.problem(c.election(s.topic, number, kind)); failure != electionNotNeeded {
				topic.Partitions = append(topic.Partitions, kmsg.ElectLeadersResponseTopicPartition{Partition: number, ErrorCode: failure, ErrorMessage: text})
			}
		}
		results = append(results, topic)
	}
	return results, err
}

var (
	errHasLeader       = errorf(electionNotNeeded, "the partition already has its preferred leader")
	errNoLeader        = errorf(preferredLeaderNotAvailable, "the partition has no leader; it gets one as soon as a majority of the nodes is available")
	errUncleanElection = errorf(eligibleLeadersNotAvailable, `unclean elections are not supported; if a majority of the nodes is lost for good, see "wiberctl recover --help"`)
)

// election returns why there is no election in a partition.
func (s *Server) election(t *topics.Topic, number int32, kind int8) error {
	switch p, err := partition(t, number); {
	case err != nil:
		return err
	case s.backend.Leadership(s.raftGroup(p)).Node != 0:
		return errHasLeader
	case kind == uncleanElection:
		return errUncleanElection
	}
	return errNoLeader
}
