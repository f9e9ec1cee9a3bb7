package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
)

func init() {
	apis[kmsg.ListOffsets] = api{
		oldest: 1, newest: 6, need: access.NeedRead,
		layout: layout{i32, i8.since(2), structs(str, structs(i32, i32.since(4), i64))},
		handle: responds((*conn).listOffsets),
	}
}

// A ListOffsets request uses these values instead of a timestamp to ask for a partition's end or
// its first offset. A DeleteRecords request uses latest instead of an offset to mean the end.
const (
	latest   = -1
	earliest = -2
)

func (c *conn) listOffsets(ctx context.Context, req *kmsg.ListOffsetsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	confirmed := c.confirmPartitions(ctx, req)
	for _, want := range req.Topics {
		t, denied := c.authorizedTopic(want.Topic)
		topic := kmsg.ListOffsetsResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			out := kmsg.NewListOffsetsResponseTopicPartition()
			out.Partition = p.Partition
			out.ErrorCode = c.code(cmp.Or(denied, c.listOffset(ctx, t, p.Timestamp, confirmed, &out)))
			topic.Partitions = append(topic.Partitions, out)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// confirmPartitions confirms the catalogue, and then the raft groups of the request's partitions. It
// returns the groups that are confirmed.
func (s *Server) confirmPartitions(ctx context.Context, req *kmsg.ListOffsetsRequest) []uint64 {
	if !s.confirmer.all(ctx, backend.Catalogue) {
		return nil
	}
	var groups []uint64
	for _, want := range req.Topics {
		t, _ := s.topic(want.Topic)
		for _, p := range want.Partitions {
			if stream, err := partition(t, p.Partition); err == nil {
				groups = append(groups, s.raftGroup(stream))
			}
		}
	}
	return s.confirmer.groups(ctx, groups...)
}

func (s *Server) listOffset(ctx context.Context, t *topics.Topic, ms int64, confirmed []uint64, out *kmsg.ListOffsetsResponseTopicPartition) error {
	stream, err := partition(t, out.Partition)
	if err != nil {
		return err
	}
	x, epoch, err := s.extent(stream)
	switch {
	case err != nil:
		return err
	case !slices.Contains(confirmed, s.raftGroup(stream)):
		return errNotLeader
	case ms == latest:
		out.Offset = int64(x.Next)
	case ms == earliest:
		out.Offset = int64(x.First)
	case ms < 0:
		return errorf(unsupportedVersion, "the timestamp %d is not supported", ms)
	case x.First < x.Next:
		out.Offset, out.Timestamp, err = s.findTime(ctx, stream, ms)
	}
	if out.Offset >= 0 {
		out.LeaderEpoch = epoch
	}
	return err
}

const (
	// maxSearches limits how many searches by time (see findTime) may run at once.
	maxSearches = 2
	// searchBytes is how much a search by time reads at once.
	searchBytes = 256 << 10
	// maxUnpackedBytes limits the decompressed size of a batch that a search by time examines.
	maxUnpackedBytes = 64 << 20
)

// findTime returns the offset and the timestamp of the first record whose timestamp is ms or later,
// or -1 for both if there is none. The producer sets these timestamps, but the index has only the
// stamps that the leader assigned. So the index can only give an offset at which to start, and
// findTime reads the log from there. Little has to be read unless the producer's timestamps are far
// from the leader's stamps.
func (s *Server) findTime(ctx context.Context, p topics.Stream, ms int64) (offset, timestamp int64, err error) {
	if err := ctx.Err(); err != nil { // earlier searches in the same request have used up the timeout
		return -1, -1, err
	}
	if _, err := s.searches.Acquire(ctx, 1); err != nil {
		return -1, -1, err
	}
	defer s.searches.Release(1)
	from, err := s.backend.SeekClientTime(p, uint64(ms))
	for err == nil {
		var batches []topics.StoredBatch
		if batches, err = s.backend.Read(p, from, searchBytes); len(batches) == 0 {
			break
		}
		for i := range batches {
			b := &batches[i]
			if offset, timestamp, ok, err := s.firstAtTime(ctx, b, from, ms); err != nil {
				return -1, -1, err
			} else if ok {
				return offset, timestamp, nil
			}
		}
		from, err = batches[len(batches)-1].Next(), ctx.Err()
	}
	return -1, -1, err
}

// firstAtTime finds the first record in the batch whose offset is at least "from" and whose
// timestamp is at least ms. If the records cannot be decoded, it uses the batch's header instead:
// it returns the batch's first offset (or "from", if that is higher) and the batch's highest
// timestamp.
func (s *Server) firstAtTime(ctx context.Context, b *topics.StoredBatch, from uint64, ms int64) (offset, timestamp int64, ok bool, err error) {
	records := batch.Batch(b.Batch)
	if records.Before(ms) {
		return 0, 0, false, nil
	}
	memory := s.sending.NewLease()
	defer memory.Release()
	it := batch.IterateReserved(records, maxUnpackedBytes, func(bytes int) bool {
		if err = memory.Grow(ctx, int64(len(records)+bytes)); err == nil {
			s.sending.MakeRoom(bytes)
		}
		return err == nil
	})
	for it.Next() {
		r := it.Record()
		if at := b.Base + uint64(r.OffsetDelta); at >= from && r.Timestamp >= ms {
			return int64(at), r.Timestamp, true, nil
		}
	}
	return int64(max(b.Base, from)), records.MaxTimestamp(), it.Err() != nil, err
}
