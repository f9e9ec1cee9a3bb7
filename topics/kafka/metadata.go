package kafka

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// offsetsTopic stands in for Kafka's internal topic, which some clients look for. It has one
// partition, which is always empty. Its uid is 0, and the leader of the catalogue serves it.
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
	l := s.backend.Leadership(s.raftGroup(p))
	if !l.Serving {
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

// topicID returns Kafka's id of a topic. A topic that is created again gets another one.
func topicID(t *topics.Topic) (id [16]byte) {
	binary.BigEndian.PutUint64(id[:], t.CreatedTS)
	binary.BigEndian.PutUint64(id[8:], t.UID)
	return id
}

// catchUpTimeout is how long a request waits for this node to catch up before it is answered from
// the state that the node has.
const catchUpTimeout = 500 * time.Millisecond

// catchUp waits until this node has applied everything that was acknowledged in a raft group, and
// reports whether it has.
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
	// The ids of all nodes, of those that are reachable, and of the others.
	replicas, online, offline []int32
	controller                int32
}

func (s *Server) view() view {
	v := view{controller: int32(s.o.Node), offline: []int32{}}
	for group := range uint64(s.o.Shards) + 1 {
		v.leaders = append(v.leaders, s.backend.Leadership(group))
	}
	if node := v.leaders[backend.Catalogue].Node; node != 0 {
		v.controller = int32(node)
	}
	// If this node knows no leader of the catalogue, it may itself be cut off while the other nodes
	// are fine. It then lists all nodes as brokers, because clients forget the brokers that are not
	// listed.
	cutOff := v.leaders[backend.Catalogue].Node == 0
	for _, b := range s.backend.Brokers() {
		v.replicas = append(v.replicas, int32(b.ID))
		online := b.Up || slices.ContainsFunc(v.leaders, func(l backend.Leadership) bool { return l.Node == b.ID })
		if online || cutOff {
			v.up = append(v.up, b)
		}
		if online {
			v.online = append(v.online, int32(b.ID))
		} else {
			v.offline = append(v.offline, int32(b.ID))
		}
	}
	return v
}

// metadata answers a Metadata request. It returns nil if the request is for all topics and this
// node cannot catch up with the leader of the catalogue. The protocol has no error code for that
// case, so the caller has to close the connection.
func (s *Server) metadata(ctx context.Context, req *kmsg.MetadataRequest) kmsg.Response {
	all := req.Topics == nil || req.Version == 0 && len(req.Topics) == 0
	current := !all && len(req.Topics) == 0 || s.catchUp(ctx, backend.Catalogue)
	for all && !current && s.backend.Leadership(backend.Catalogue).Node != 0 {
		if ctx.Err() != nil {
			return nil
		}
		current = s.catchUp(ctx, backend.Catalogue)
	}
	resp := req.ResponseKind().(*kmsg.MetadataResponse)
	var found []*topics.Topic // by position in resp.Topics; nil after an error
	add := func(t *topics.Topic, name *string, id [16]byte, c code) {
		out := kmsg.NewMetadataResponseTopic()
		out.Topic, out.TopicID = name, id
		if out.ErrorCode = c; t != nil {
			out.Topic, out.TopicID = &t.Name, topicID(t)
			out.IsInternal = t == offsetsTopic
		}
		resp.Topics, found = append(resp.Topics, out), append(found, t)
	}
	if all {
		for _, t := range s.allTopics() {
			add(t, nil, [16]byte{}, none)
		}
	}
	listed := map[uint64]bool{}
	for _, want := range req.Topics {
		t, c := s.findTopic(ctx, want, req.Version < 4 || req.AllowAutoTopicCreation, current)
		if t == nil || !listed[t.UID] {
			add(t, want.Topic, want.TopicID, c)
		}
		if t != nil {
			listed[t.UID] = true
		}
	}
	v := s.view() // after the waits above, so that the leaders are current
	resp.ClusterID, resp.ControllerID = &s.o.ClusterID, v.controller
	for _, b := range v.up {
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: int32(b.ID), Host: b.Host, Port: int32(b.Port)})
	}
	for i, t := range found {
		if t != nil {
			resp.Topics[i].Partitions = s.describePartitions(t, &v)
		}
	}
	return resp
}

// allTopics returns all topics and offsetsTopic. It locks the catalogue for one page at a time.
func (s *Server) allTopics() (all []*topics.Topic) {
	const page = 256
	for after := ""; ; after = all[len(all)-1].Name {
		list := s.backend.Topics(after, page)
		if all = append(all, list...); len(list) < page {
			break
		}
	}
	if t, _ := s.topic(offsetsTopic.Name); t == offsetsTopic {
		all = append(all, t)
	}
	return all
}

// findTopic returns the topic that a Metadata request names, or an error code. current says whether
// this node's copy of the catalogue is up to date. If it is not, a missing topic may still exist.
func (s *Server) findTopic(ctx context.Context, want kmsg.MetadataRequestTopic, create, current bool) (*topics.Topic, code) {
	if want.Topic == nil || want.TopicID != [16]byte{} { // the Java client sends an empty name with an id
		return s.topicByID(want.TopicID)
	}
	name := *want.Topic
	switch t, ok := s.topic(name); {
	case ok:
		return t, none
	case wire.CheckNewTopicName(name) != nil:
		return nil, invalidTopic
	case !current:
		return nil, leaderNotAvailable
	case !create:
		return nil, unknownTopicOrPartition
	}
	t, err := s.backend.EnsureTopic(ctx, name)
	if c := s.code(err); c == none || c == unknownTopicOrPartition {
		return t, c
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

func (s *Server) describePartitions(t *topics.Topic, v *view) []kmsg.MetadataResponseTopicPartition {
	all := make([]kmsg.MetadataResponseTopicPartition, t.Partitions)
	for i := range all {
		l := v.leaders[s.raftGroup(t.Stream(uint32(i)))]
		all[i] = kmsg.MetadataResponseTopicPartition{
			Partition: int32(i), Leader: int32(l.Node), LeaderEpoch: int32(l.Term),
			Replicas: v.replicas, ISR: v.online, OfflineReplicas: v.offline,
		}
		if l.Node == 0 {
			all[i].Leader, all[i].ErrorCode = -1, leaderNotAvailable
		}
	}
	return all
}

func (s *Server) describeCluster(req *kmsg.DescribeClusterRequest) kmsg.Response {
	resp, v := req.ResponseKind().(*kmsg.DescribeClusterResponse), s.view()
	resp.ClusterID, resp.ControllerID = s.o.ClusterID, v.controller
	for _, b := range v.up {
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: int32(b.ID), Host: b.Host, Port: int32(b.Port)})
	}
	return resp
}

func (s *Server) findCoordinator(req *kmsg.FindCoordinatorRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	resp.NodeID, resp.Port = -1, -1
	if req.CoordinatorType != 0 {
		// Many clients show only the code, so the reason is logged too.
		s.log.Warn("refused a Kafka producer: transactions are not supported; remove transactional.id from its settings")
		resp.ErrorCode, resp.ErrorMessage = s.problem(errTransactions)
		return resp
	}
	leader := s.backend.Leadership(shardGroup(topics.GroupShard(req.CoordinatorKey, s.o.Shards)))
	for _, b := range s.backend.Brokers() {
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
