package kafka

import (
	"encoding/binary"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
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

func (s *Server) topicByID(id [16]byte) (*topics.Topic, code) {
	if id == topicID(offsetsTopic) {
		return offsetsTopic, none
	}
	if t, ok := s.backend.TopicByUID(binary.BigEndian.Uint64(id[8:])); ok && topicID(t) == id {
		return t, none
	}
	return nil, unknownTopicID
}

// shardGroup returns the raft group of a shard.
func shardGroup(shard int) uint64 { return uint64(shard) + 1 }
