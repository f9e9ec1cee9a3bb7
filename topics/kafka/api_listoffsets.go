package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

func init() {
	apis[kmsg.ListOffsets] = api{
		oldest: 1, newest: 11, need: access.NeedRead,
		layout: layout{i32, i8.since(2), structs(str, structs(i32, i32.since(4), i64)), i32.since(10)},
		handle: responds((*conn).listOffsets),
	}
}

// A ListOffsets request uses these values instead of a timestamp. A DeleteRecords request uses latest
// instead of an offset to mean the end.
const (
	latest       = -1 // the partition's end
	earliest     = -2 // its first offset
	maxTimestamp = -3 // the record with the highest timestamp
	// These are about Kafka's tiered storage. The answers are those for a topic that does not use it.
	earliestLocal         = -4
	latestTiered          = -5
	earliestPendingUpload = -6
)

// specialTimes has the version of ListOffsets that has introduced each of the values above.
var specialTimes = map[int64]int16{latest: 1, earliest: 1, maxTimestamp: 7, earliestLocal: 8, latestTiered: 9, earliestPendingUpload: 11}

func (c *conn) listOffsets(ctx context.Context, req *kmsg.ListOffsetsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	confirmed := c.confirmPartitions(ctx, func(yield func(string, int32)) {
		for _, want := range req.Topics {
			for _, p := range want.Partitions {
				yield(want.Topic, p.Partition)
			}
		}
	})
	for _, want := range req.Topics {
		t, denied := c.authorizedTopic(want.Topic)
		topic := kmsg.ListOffsetsResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			out, found := kmsg.NewListOffsetsResponseTopicPartition(), noRecord
			led, err := c.confirmedPartition(t, p.Partition, p.CurrentLeaderEpoch, confirmed)
			if err == nil {
				found, err = c.listOffset(ctx, led, p.Timestamp, req.Version)
			}
			if err == nil && found != noRecord {
				out.Offset, out.Timestamp, out.LeaderEpoch = found.offset, found.ms, led.epoch
			}
			out.Partition, out.ErrorCode = p.Partition, c.code(cmp.Or(denied, err))
			topic.Partitions = append(topic.Partitions, out)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

func (s *Server) listOffset(ctx context.Context, p ledPartition, ms int64, version int16) (timedOffset, error) {
	switch since, known := specialTimes[ms]; {
	case ms < 0 && (!known || version < since):
		return noRecord, errorf(unsupportedVersion, "the timestamp %d is not supported in version %d", ms, version)
	case ms == latest:
		return timedOffset{int64(p.Next), -1}, nil
	case ms == earliest, ms == earliestLocal:
		return timedOffset{int64(p.First), -1}, nil
	case ms == latestTiered, ms == earliestPendingUpload, p.First == p.Next:
		return noRecord, nil
	case ms == maxTimestamp:
		return s.findHighestTime(ctx, p)
	}
	return s.findTime(ctx, p, ms)
}

// confirmPartitions confirms the catalogue, and then the raft groups of the partitions that the
// function "each" lists. It returns the groups that are confirmed.
func (s *Server) confirmPartitions(ctx context.Context, each func(yield func(topic string, number int32))) []uint64 {
	if !s.confirmer.all(ctx, backend.Catalogue) {
		return nil
	}
	var groups []uint64
	each(func(topic string, number int32) {
		t, _ := s.topic(topic)
		if stream, err := partition(t, number); err == nil {
			groups = append(groups, s.raftGroup(stream))
		}
	})
	return s.confirmer.groups(ctx, groups...)
}

// ledPartition is a partition that this node leads.
type ledPartition struct {
	topics.Extent
	stream topics.Stream
	epoch  int32
}

// confirmedPartition returns a partition of t, whose Extent includes everything that was acknowledged
// before the call of confirmPartitions that has returned "confirmed". epoch is the client's leader epoch.
func (s *Server) confirmedPartition(t *topics.Topic, number, epoch int32, confirmed []uint64) (p ledPartition, err error) {
	if p.stream, err = partition(t, number); err != nil {
		return p, err
	}
	if err := s.checkEpoch(p.stream, epoch); err != nil {
		return p, err
	}
	if p.Extent, p.epoch, err = s.extent(p.stream); err == nil && !slices.Contains(confirmed, s.raftGroup(p.stream)) {
		err = errNotLeader
	}
	return p, err
}
