package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// fetchRequest returns a request that reads the given partitions of "orders" from an offset, and
// waits for up to 5 s.
func fetchRequest(offset int64, partitions ...int32) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MinBytes = 5000, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "orders"}}
	for _, number := range partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = number
		p.FetchOffset, p.PartitionMaxBytes = offset, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

// fetched describes each partition of the next response by its error code, or by the base offsets
// of its batches. It also says how long the response took.
func (c *client) fetched() string {
	c.t.Helper()
	start, text := time.Now(), ""
	for _, p := range receive[*kmsg.FetchResponse](c, 12).Topics[0].Partitions {
		if p.ErrorCode != none {
			text += fmt.Sprintf("error %d ", p.ErrorCode)
			continue
		}
		var bases []uint64
		for b := p.RecordBatches; len(b) > 0; b = b[12+binary.BigEndian.Uint32(b[8:]):] {
			bases = append(bases, binary.BigEndian.Uint64(b))
		}
		text += fmt.Sprint(bases, " ")
	}
	return text + "after " + time.Since(start).String()
}

func (c *client) fetch(req *kmsg.FetchRequest) string {
	c.t.Helper()
	c.send(req)
	return c.fetched()
}

func TestFetchReturnsTheProducedBytes(t *testing.T) {
	serve(t, func(r *rig) {
		c, second := r.dial(), records(5, 3, 4, 5)
		for _, b := range [][]byte{records(5, 1, 2), second} {
			c.send(produceRequest("orders", 0, b))
			c.produced()
		}
		p := ask[*kmsg.FetchResponse](c, fetchRequest(3, 0)).Topics[0].Partitions[0]
		if second.Place(2, 1); !bytes.Equal(p.RecordBatches, second) {
			t.Errorf("got %x, want %x", p.RecordBatches, second)
		}
		r.equal("start, end, stable, sent", []int64{p.LogStartOffset, p.HighWatermark, p.LastStableOffset, r.sent.Load()}, "[0 5 5 2]")
	})
}

func TestFetchWaitsForMessages(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("no messages", c.fetch(fetchRequest(0, 0, 1)), "[] [] after 5s")

		c.send(fetchRequest(0, 0, 1))
		c.silent()
		r.Append("orders", 1, records(100, 1))
		r.equal("an append", c.fetched(), "[] [0] after 0s")

		req := fetchRequest(0, 1)
		req.MinBytes = 400
		r.equal("too few bytes", c.fetch(req), "[0] after 5s")
		c.send(req)
		r.Append("orders", 1, records(100, 1))
		c.silent()
		r.Append("orders", 1, records(100, 1))
		r.equal("enough bytes", c.fetched(), "[0 1 2] after 0s")

		req = fetchRequest(0, 0)
		req.MaxWaitMillis = 1 << 30
		r.equal("a very long wait", c.fetch(req), "[] after 1m0s")
		req.MinBytes = 0
		r.equal("no minimum", c.fetch(req), "[] after 0s")

		c.send(fetchRequest(0, 0))
		c.silent()
		r.equal("error", r.DeleteTopic(t.Context(), "orders", true), nil)
		r.equal("a deleted topic", c.fetched(), "error 3 after 0s")
	})
}

func TestFetchLimits(t *testing.T) {
	size := int32(len(records(100, 1)))
	for _, x := range []struct {
		total, each int32
		want        []string // the result of each fetch, in order
	}{
		{1 << 20, 2 * size, []string{"[0 1] [0 1]"}},
		{4 * size, 1 << 20, []string{"[0 1 2] [0]"}},
		// The first batch is sent even if it exceeds the limits. If the response has no room for
		// both partitions, they take turns from one fetch to the next.
		{1, 1, []string{"[0] []", "[] [0]", "[0] []"}},
		{3*size + 1, 1 << 20, []string{"[0 1 2] []", "[] [0 1 2]"}},
	} {
		serve(t, func(r *rig) {
			for i := range uint32(6) {
				r.Append("orders", i%2, records(100, 1))
			}
			c, req := r.dial(), fetchRequest(0, 0, 1)
			req.MaxBytes = x.total
			for i := range req.Topics[0].Partitions {
				req.Topics[0].Partitions[i].PartitionMaxBytes = x.each
			}
			for _, want := range x.want {
				r.equal(fmt.Sprint("limits ", x.total, x.each), c.fetch(req), want+" after 0s")
			}
		})
	}
	serve(t, func(r *rig) {
		r.create("orders", 6)
		for i := range uint32(6) {
			r.Append("orders", i, records(1_000_000, 1))
		}
		r.equal("the server's own limit", r.dial().fetch(fetchRequest(0, 0, 1, 2, 3, 4, 5)), "[0] [0] [0] [0] [] [] after 0s")
	})
}

func TestFetchErrors(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("an unknown partition", c.fetch(fetchRequest(0, 0, 2)), "[] error 3 after 0s")
		r.equal("a negative offset", c.fetch(fetchRequest(-1, 0)), "error 1 after 0s")
		r.equal("a session", ask[*kmsg.FetchResponse](c, &kmsg.FetchRequest{SessionID: 5, SessionEpoch: 1}).ErrorCode, fetchSessionIDNotFound)
		c.send(fetchRequest(0, 0))
		c.silent()
		r.set(func(s *nodeState) { s.leader = 2 })
		r.equal("a lost leadership", c.fetched(), "error 6 after 4.999s")
		r.equal("a follower", c.fetch(fetchRequest(0, 0)), "error 6 after 0s")
		r.equal("ListOffsets at a follower", c.listOffset("orders", latest), "error 6")
	})
}

func TestOffsetIsOutOfRangeOnlyAfterAReadIndex(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("confirmed", c.fetch(fetchRequest(1, 0)), "error 1 after 0s")
		r.OnBarrier(func(ctx context.Context, _ wire.Consistency, _ []backend.MinIndex) error {
			<-ctx.Done()
			return ctx.Err()
		})
		r.equal("without a quorum", c.fetch(fetchRequest(1, 0)), "[] after 5.5s")
		r.OnBarrier(func(context.Context, wire.Consistency, []backend.MinIndex) error {
			r.Append("orders", 0, records(1, 1, 2))
			return nil
		})
		r.equal("after catching up", c.fetch(fetchRequest(1, 0)), "[0] after 0s")
	})
}

func listOffsetsRequest(topic string, ms int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: ms, CurrentLeaderEpoch: -1}}},
	}}
}

func (c *client) listOffset(topic string, ms int64) string {
	c.t.Helper()
	p := ask[*kmsg.ListOffsetsResponse](c, listOffsetsRequest(topic, ms)).Topics[0].Partitions[0]
	if p.ErrorCode != none {
		return fmt.Sprint("error ", p.ErrorCode)
	}
	return fmt.Sprintf("%d at %d", p.Offset, p.Timestamp)
}

func TestListOffsetsWithUnorderedTimestamps(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("an empty partition", c.listOffset("orders", 0), "-1 at -1")
		r.Append("orders", 0, records(searchBytes, 300, 100, 500))
		r.Append("orders", 0, records(searchBytes, 200))
		r.Append("orders", 0, records(1, 400, 900, 600))
		for ms, want := range map[int64]string{
			earliest: "0 at -1", latest: "7 at -1", -7: "error 35",
			maxTimestamp: "5 at 900", earliestLocal: "0 at -1", latestTiered: "-1 at -1", earliestPendingUpload: "-1 at -1",
			0: "0 at 300", 200: "0 at 300", 301: "2 at 500", 500: "2 at 500", 600: "5 at 900", 901: "-1 at -1",
		} {
			r.equal(fmt.Sprint("time ", ms), c.listOffset("orders", ms), want)
		}
		r.equal("an unknown topic", c.listOffset("missing", latest), "error 3")
	})
}

func TestSearchesByTimeStopAtTheTimeout(t *testing.T) {
	serve(t, func(r *rig) {
		r.Append("orders", 0, records(1, 100))
		r.set(func(s *nodeState) { s.readTime = 3 * time.Second })
		req, start := listOffsetsRequest("orders", 100), time.Now()
		req.Topics[0].Partitions = slices.Repeat(req.Topics[0].Partitions, 100)
		got := ask[*kmsg.ListOffsetsResponse](r.dial(), req).Topics[0].Partitions
		r.equal("first code, last code, time", []any{got[0].ErrorCode, got[99].ErrorCode, time.Since(start)}, "[0 7 12s]")
	})
}

func deleteRecordsRequest(topic string, offset int64) *kmsg.DeleteRecordsRequest {
	return &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}}}}
}

func TestDeleteRecordsInsideABatch(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		remove := func(topic string, offset int64) string {
			return show(ask[*kmsg.DeleteRecordsResponse](c, deleteRecordsRequest(topic, offset)).Topics[0].Partitions[0])
		}
		r.Append("orders", 0, records(1, 100, 200, 300))
		r.equal("inside the batch", remove("orders", 2), "{LowWatermark:2}")
		r.equal("already deleted", remove("orders", 1), "{LowWatermark:2}")
		r.equal("beyond the end", remove("orders", 4), "{LowWatermark:-1 ErrorCode:1}")
		r.equal("an unknown topic", remove("missing", 0), "{LowWatermark:-1 ErrorCode:3}")
		r.equal("the internal topic", remove("__consumer_offsets", 0), "{LowWatermark:-1 ErrorCode:17}")
		r.equal("earliest", c.listOffset("orders", earliest), "2 at -1")
		r.equal("by time", c.listOffset("orders", 100), "2 at 300")
		r.equal("a deleted offset", c.fetch(fetchRequest(1, 0)), "error 1 after 0s")
		r.equal("the first offset", c.fetch(fetchRequest(2, 0)), "[0] after 0s")
		r.equal("everything", remove("orders", latest), "{LowWatermark:3}")
	})
}

func TestFullFetchIgnoresItsSession(t *testing.T) {
	serve(t, func(r *rig) {
		r.Append("orders", 0, records(1, 1))
		for _, epoch := range []int32{-1, 0} {
			req := fetchRequest(0, 0)
			req.SessionID, req.SessionEpoch = -1, epoch
			resp := ask[*kmsg.FetchResponse](r.dial(), req)
			r.equal("code, session, topics", []any{resp.ErrorCode, resp.SessionID, len(resp.Topics)}, "[0 0 1]")
		}
	})
}

func TestFetchCountsTheRealSizeForItsMinimum(t *testing.T) {
	small, large := int32(len(records(1, 1))), int32(len(records(2*measureBytes, 1)))
	serve(t, func(r *rig) {
		for partition, sizes := range [][]int{{2 * measureBytes, 1, 1}, {1, 1, 2 * measureBytes}} {
			for _, size := range sizes {
				r.Append("orders", uint32(partition), records(size, 1))
			}
		}
		c := r.dial()
		for _, x := range []struct {
			offset      int64
			partitions  []int32
			least, each int32
			want        string
		}{
			{1, []int32{0}, 2 * small, 1 << 20, "[1 2] after 0s"},
			{1, []int32{0}, 2*small + 1, 1 << 20, "[1 2] after 5s"},
			{2, []int32{1}, large, 1 << 20, "[2] after 0s"},
			{2, []int32{1}, large + 1, 1 << 20, "[2] after 5s"},
			{2, []int32{0, 1}, small + large, 1 << 20, "[2] [2] after 0s"},
			{2, []int32{0, 1}, small + large + 1, 1 << 20, "[2] [2] after 5s"},
			// A partition counts up to its limit, or with its first batch.
			{1, []int32{0}, 2 * small, small, "[1] after 5s"},
			{2, []int32{1}, large, small, "[2] after 0s"},
			{0, nil, 1, 1, "after 0s"},
		} {
			req := fetchRequest(x.offset, x.partitions...)
			req.MinBytes = x.least
			for i := range x.partitions {
				req.Topics[0].Partitions[i].PartitionMaxBytes = x.each
			}
			r.equal(fmt.Sprint(x), c.fetch(req), x.want)
		}
	})
}

func TestOldAndFutureLeaderEpochs(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for _, x := range []struct {
			leader int
			epoch  int32
			want   code
		}{{1, 5, 0}, {1, -1, 0}, {1, 0, 0}, {1, 4, 74}, {1, 6, 75}, {2, 4, 74}, {2, 5, 6}, {2, 6, 75}} {
			r.set(func(s *nodeState) { s.leader, s.term = x.leader, 5 })
			fetch, list := fetchRequest(0, 0), listOffsetsRequest("orders", latest)
			fetch.Topics[0].Partitions[0].CurrentLeaderEpoch, list.Topics[0].Partitions[0].CurrentLeaderEpoch = x.epoch, x.epoch
			r.equal(fmt.Sprint("Fetch, ListOffsets and OffsetForLeaderEpoch with ", x), []code{
				ask[*kmsg.FetchResponse](c, fetch).Topics[0].Partitions[0].ErrorCode,
				ask[*kmsg.ListOffsetsResponse](c, list).Topics[0].Partitions[0].ErrorCode,
				c.endOfEpoch(x.epoch, 1).ErrorCode,
			}, []code{x.want, x.want, x.want})
		}
	})
}

func TestSearchByTimeIgnoresAWrongHeader(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for i, b := range []batch.Batch{records(100, 100, 200), batch.Compress(records(100, 100, 300))} {
			binary.BigEndian.PutUint64(b[35:], 100) // the highest timestamp
			b.SetProducer(batch.Producer{ID: -1})   // sets the checksum
			c.send(produceRequest("orders", 0, b))
			c.produced()
			r.equal("found", c.listOffset("orders", int64(150+100*i)), []string{"1 at 200", "3 at 300"}[i])
		}
	})
}

func TestListOffsetsFindsTheHighestTimestamp(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("an empty partition", c.listOffset("orders", maxTimestamp), "-1 at -1")
		r.Append("orders", 0, records(1, -1))
		r.equal("no timestamps", c.listOffset("orders", maxTimestamp), "-1 at -1")
		r.Append("orders", 0, batch.Compress(records(100, 100, 900, 900, 200)))
		r.Append("orders", 0, records(1, 300, 900))
		r.equal("the first of several", c.listOffset("orders", maxTimestamp), "2 at 900")
		r.Trim("orders", 0, 3)
		r.equal("inside a trimmed batch", c.listOffset("orders", maxTimestamp), "3 at 900")
		r.Append("orders", 0, records(1, 901))
		r.equal("the last record", c.listOffset("orders", maxTimestamp), "7 at 901")
		req := listOffsetsRequest("orders", maxTimestamp)
		req.Version = 6
		r.equal("version 6", ask[*kmsg.ListOffsetsResponse](c, req).Topics[0].Partitions[0].ErrorCode, unsupportedVersion)
	})
}
