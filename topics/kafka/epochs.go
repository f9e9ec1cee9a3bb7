package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
)

// A partition's leader epoch is the raft term of its shard.

const (
	fencedLeaderEpoch  code = 74
	unknownLeaderEpoch code = 75
)

// noEpoch stands for a leader epoch that is not known.
const noEpoch = -1

var (
	errOldEpoch    = errorf(fencedLeaderEpoch, "the client's leader epoch is older than the node's")
	errFutureEpoch = errorf(unknownLeaderEpoch, "the client's leader epoch is newer than the node's")
)

// checkEpoch returns an error if the client's leader epoch of a partition is not the current one.
//
// No leader has the term 0, so a client that sends it has not set the field. Kafka accepts that until
// a partition's first change of leader, because its epochs start at 0.
func (s *Server) checkEpoch(p topics.Stream, epoch int32) error {
	if epoch == noEpoch || epoch == 0 {
		return nil
	}
	switch current := int32(s.backend.Leadership(s.raftGroup(p)).Term); {
	case epoch < current:
		return errOldEpoch
	case epoch > current:
		return errFutureEpoch
	}
	return nil
}

// redirects collects the leaders that a response names, so that its client can continue there
// without a Metadata request (KIP-951).
type redirects struct {
	all   []Broker
	named []kmsg.ProduceResponseBroker
}

// redirect returns the leader of a partition and its epoch, and adds its address to r.named. Both
// results are -1 if no other node is known to lead.
func (c *conn) redirect(r *redirects, p topics.Stream) (leader, epoch int32) {
	if r.all == nil {
		r.all = c.brokers()
	}
	l := c.backend.Leadership(c.raftGroup(p))
	i := slices.IndexFunc(r.all, func(b Broker) bool { return b.ID == l.Node })
	if i < 0 || l.Node == c.o.Node { // a client that is sent back to this node would retry without a pause
		return -1, noEpoch
	}
	if leader = int32(l.Node); !slices.ContainsFunc(r.named, func(b kmsg.ProduceResponseBroker) bool { return b.NodeID == leader }) {
		r.named = append(r.named, kmsg.ProduceResponseBroker{NodeID: leader, Host: r.all[i].Host, Port: int32(r.all[i].Port)})
	}
	return leader, int32(l.Term)
}
