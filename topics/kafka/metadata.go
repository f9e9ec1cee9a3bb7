package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// offsetsTopic stands in for Kafka's internal topic, which some clients look for. It has one
// partition, which is always empty. Its uid is 0, and it belongs to the catalogue's raft group.
var offsetsTopic = &topics.Topic{Name: "__consumer_offsets", Partitions: 1, CreatedTS: 1}

// topic returns a topic from this node's copy of the catalogue.
func (s *Server) topic(name string) (*topics.Topic, bool) {
	t, ok := s.backend.Topic(name)
	if !ok && name == offsetsTopic.Name {
		return offsetsTopic, true
	}
	return t, ok
}

// raftGroup returns the raft group whose leader serves a partition.
func (s *Server) raftGroup(p topics.Stream) uint64 {
	if p.UID == offsetsTopic.UID {
		return backend.Catalogue
	}
	return s.backend.Group(p)
}

// partition returns the partition of t that has the given number, or an error if there is none. The
// caller passes a nil t if the topic does not exist.
func partition(t *topics.Topic, number int32) (topics.Stream, error) {
	if t == nil || number < 0 || uint32(number) >= t.Partitions {
		return topics.Stream{}, errorf(unknownTopicOrPartition, "the topic or the partition does not exist")
	}
	return t.Stream(uint32(number)), nil
}

var errNotLeader = errorf(notLeaderOrFollower, "this node does not lead the partition")

// lead returns the leader epoch of a partition, or errNotLeader if this node does not serve it.
func (s *Server) lead(p topics.Stream) (epoch int32, err error) {
	group := s.raftGroup(p)
	l := s.backend.Leadership(group)
	if !l.Serving && (group != backend.Catalogue || !s.confirmer.serves(group)) {
		return -1, errNotLeader
	}
	return int32(l.Term), nil
}

// extent returns the offsets and the size of a partition that this node serves.
func (s *Server) extent(p topics.Stream) (x topics.Extent, epoch int32, err error) {
	if epoch, err = s.lead(p); err == nil && p.UID != offsetsTopic.UID {
		x, err = s.backend.Extent(p)
	}
	return x, epoch, err
}

// topicID returns Kafka's id of a topic. A topic that is deleted and created again gets a different
// id.
func topicID(t *topics.Topic) (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], t.CreatedTS)
	binary.BigEndian.PutUint64(id[8:], t.UID)
	return id
}

// catchUpTimeout is how long a request waits for this node to catch up. After that, the request is
// answered from the state that the node has.
const catchUpTimeout = 500 * time.Millisecond

// catchUp waits until this node has applied everything that was acknowledged in a raft group, but
// at most for catchUpTimeout. It reports whether the node has caught up.
func (s *Server) catchUp(ctx context.Context, group uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_, err := s.backend.Barrier(ctx, wire.ReadLinearizable, []backend.MinIndex{{Group: group}})
	return err == nil
}

// view is the state of the cluster that one response describes.
type view struct {
	leaders []backend.Leadership // by raft group
	up      []Broker             // the nodes that clients should connect to
	// replicas has the ids of all nodes, online those of the reachable nodes that are not still
	// copying, and offline those of the unreachable ones.
	replicas, online, offline []int32
	controller                int32
}

func (c *conn) view() view {
	v, all := view{offline: []int32{}}, c.brokers()
	for group := range uint64(c.o.Shards) + 1 {
		l := c.backend.Leadership(group)
		if !slices.ContainsFunc(all, func(b Broker) bool { return b.ID == l.Node }) {
			l.Node = 0 // clients cannot use a leader without its address
		}
		v.leaders = append(v.leaders, l)
	}
	// A leaving node may lead the catalogue long after it has left some shards. Clients need not know
	// it then, because any leader of a shard can stand in for it.
	if first := &v.leaders[backend.Catalogue]; slices.ContainsFunc(all, func(b Broker) bool { return b.ID == first.Node && b.Leaving }) {
		if i := slices.IndexFunc(v.leaders[1:], func(l backend.Leadership) bool { return l.Node != 0 }); i >= 0 {
			first.Node = v.leaders[1+i].Node
		}
	}
	// If this node knows no leader of the catalogue, it may itself be cut off while the other nodes
	// are fine. It then lists all nodes as brokers, because clients forget the brokers that are not
	// listed.
	cutOff := v.leaders[backend.Catalogue].Node == 0
	// Clients ask any broker for metadata, but a node that is joining or leaving does not know the
	// leaders of all groups. So it is listed only while it leads, or if there is no other choice.
	settled := slices.ContainsFunc(all, func(b Broker) bool { return b.Up && !b.Joining && !b.Leaving })
	for _, b := range all {
		v.replicas = append(v.replicas, int32(b.ID))
		leads := slices.ContainsFunc(v.leaders, func(l backend.Leadership) bool { return l.Node == b.ID })
		if leads || (b.Up || cutOff) && !(settled && (b.Joining || b.Leaving)) {
			v.up = append(v.up, b)
		}
		switch {
		case leads || b.Up && !b.Joining:
			v.online = append(v.online, int32(b.ID))
		case !b.Up:
			v.offline = append(v.offline, int32(b.ID))
		}
	}
	v.controller = int32(cmp.Or(v.leaders[backend.Catalogue].Node, c.o.Node))
	if len(v.up) > 0 && !slices.ContainsFunc(v.up, func(b Broker) bool { return int32(b.ID) == v.controller }) {
		v.controller = int32(v.up[0].ID)
	}
	return v
}

// brokers returns all nodes with the addresses at which this client can reach them.
//
// A client that connects to a loopback address may be using a forwarded port, and may then be
// unable to resolve the nodes' host names. So if all nodes are on this machine, their host is
// replaced with the IP address to which the client has connected. If some nodes are on other
// machines, the client needs their real addresses anyway, and nothing is replaced.
func (c *conn) brokers() []Broker {
	all := c.backend.Brokers()
	local, ok := c.nc.LocalAddr().(*net.TCPAddr)
	if !ok || !local.IP.IsLoopback() || slices.ContainsFunc(all, func(b Broker) bool { return b.Advertised || b.Host != all[0].Host }) {
		return all
	}
	all = slices.Clone(all)
	for i := range all {
		if all[i].Host != "localhost" {
			all[i].Host = local.IP.String()
		}
	}
	return all
}

// metadata answers a Metadata request.
func (c *conn) metadata(ctx context.Context, h header, req *kmsg.MetadataRequest) error {
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var listed []listedTopic
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		// The protocol has no error code for an outdated list, so the connection is closed.
		for !c.catchUp(limited, backend.Catalogue) && c.backend.Leadership(backend.Catalogue).Node != 0 {
			if limited.Err() != nil {
				return io.EOF
			}
		}
		var err error
		if listed, err = c.allTopics(ctx); err != nil {
			return err
		}
	} else if len(req.Topics) > 0 {
		listed = c.requestedTopics(limited, req)
	}
	resp := metadataResponse{
		encoder: encoder{flexible: req.IsFlexible()}, version: req.Version, correlation: h.correlation,
		clusterID: c.o.ClusterID, topics: listed, raftGroup: c.raftGroup,
		view: c.view(), // after the waits above, so that the leaders are current
	}
	return resp.send(func(part []byte) error { return c.write(part, nil) })
}

// allTopics returns the topics that the client may read, and offsetsTopic. It reads the topics in
// pages, so that the catalogue is never locked for long.
func (c *conn) allTopics(ctx context.Context) (all []listedTopic, err error) {
	const page, listedBytes = 256, 48 // twice the size of a listedTopic, because the slice grows
	for after := ""; ; {
		if err := c.reserve(ctx, (len(all)+page)*listedBytes); err != nil {
			return nil, err
		}
		list := c.backend.Topics(after, page)
		for _, t := range list {
			if after = t.Name; c.who.MayRead(t.Name) {
				all = append(all, listedTopic{topic: t})
			}
		}
		if len(list) < page {
			break
		}
	}
	if t, _ := c.topic(offsetsTopic.Name); t == offsetsTopic {
		all = append(all, listedTopic{topic: t})
	}
	return all, nil
}

// requestedTopics returns the topics that a request names, each only once.
func (c *conn) requestedTopics(ctx context.Context, req *kmsg.MetadataRequest) (listed []listedTopic) {
	current, seen := c.catchUp(ctx, backend.Catalogue), map[uint64]bool{}
	for i := range req.Topics {
		want := &req.Topics[i]
		t, failure := c.findTopic(ctx, *want, req.Version < 4 || req.AllowAutoTopicCreation, current)
		if t == nil || !seen[t.UID] {
			listed = append(listed, listedTopic{t, want, failure})
		}
		if t != nil {
			seen[t.UID] = true
		}
	}
	return listed
}

// findTopic returns the topic that a Metadata request names, or an error code. The argument
// "current" says whether this node's copy of the catalogue is up to date. If the copy is outdated,
// a topic that is missing from the copy may still exist.
func (c *conn) findTopic(ctx context.Context, want kmsg.MetadataRequestTopic, create, current bool) (*topics.Topic, code) {
	// If the request has an id, use it even if the name is not null. When the Java client asks for
	// a topic by id, it sends an empty name instead of a null one.
	if want.Topic == nil || want.TopicID != [16]byte{} {
		t, failure := c.topicByID(want.TopicID)
		if t != nil && c.authorize(t.Name) != nil {
			return nil, topicAuthorizationFailed
		}
		return t, failure
	}
	name := *want.Topic
	switch t, err := c.authorizedTopic(name); {
	case err != nil:
		return nil, topicAuthorizationFailed
	case t != nil:
		return t, none
	case wire.CheckNewTopicName(name) != nil:
		return nil, invalidTopic
	case !current:
		return nil, leaderNotAvailable
	case !create || c.o.NoAutoCreate && !c.who.May(access.NeedWrite, name):
		return nil, unknownTopicOrPartition
	}
	if err := c.who.Check(access.NeedWrite, name); err != nil {
		// Apache Kafka answers the same. If the topic were only unknown, a producer would wait for it.
		c.logDenial(err)
		return nil, topicAuthorizationFailed
	}
	t, err := c.backend.EnsureTopic(ctx, name)
	if failure := c.code(err); failure == none || failure == unknownTopicOrPartition {
		return t, failure
	}
	return nil, leaderNotAvailable
}

func (s *Server) topicByID(id [16]byte) (*topics.Topic, code) {
	if id == topicID(offsetsTopic) {
		return offsetsTopic, none
	}
	if t, ok := s.backend.TopicByUID(binary.BigEndian.Uint64(id[8:])); ok && topicID(t) == id {
		return t, none
	}
	return nil, unknownTopicID
}

func (c *conn) describeCluster(req *kmsg.DescribeClusterRequest) kmsg.Response {
	resp, v := req.ResponseKind().(*kmsg.DescribeClusterResponse), c.view()
	resp.ClusterID, resp.ControllerID = c.o.ClusterID, v.controller
	for _, b := range v.up {
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: int32(b.ID), Host: b.Host, Port: int32(b.Port)})
	}
	return resp
}

func (c *conn) findCoordinator(req *kmsg.FindCoordinatorRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	resp.NodeID, resp.Port = -1, -1
	if req.CoordinatorType != 0 {
		// The client asks for a transaction coordinator. Many clients show only the error code and
		// not the message, so log the reason too.
		c.log.Warn("refused a Kafka producer: transactions are not supported; remove transactional.id from its settings")
		resp.ErrorCode, resp.ErrorMessage = c.problem(errTransactions)
		return resp
	}
	leader := c.backend.Leadership(shardGroup(topics.GroupShard(req.CoordinatorKey, c.o.Shards)))
	for _, b := range c.brokers() {
		if b.ID == leader.Node {
			resp.NodeID = int32(b.ID)
			resp.Host, resp.Port = b.Host, int32(b.Port)
			return resp
		}
	}
	resp.ErrorCode, resp.ErrorMessage = coordinatorNotAvailable, new("the group's shard has no leader: try again")
	return resp
}

// shardGroup returns the raft group of a shard.
func shardGroup(shard int) uint64 { return uint64(shard) + 1 }
