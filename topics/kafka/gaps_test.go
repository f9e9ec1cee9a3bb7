package kafka

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// consume fetches partition 0 of "orders" as a consumer does, from an offset to the end. It returns
// the records, and the number of commit markers.
func (c *client) consume(offset int64, version int16, maxBytes int32) (got []timedOffset, markers int) {
	c.t.Helper()
	for {
		req := fetchRequest(offset, 0)
		req.Version, req.MaxWaitMillis, req.Topics[0].Partitions[0].PartitionMaxBytes = version, 0, maxBytes
		p := ask[*kmsg.FetchResponse](c, req).Topics[0].Partitions[0]
		if p.ErrorCode != none || (len(p.RecordBatches) == 0) != (offset == p.HighWatermark) {
			c.t.Fatalf("offset %d: %s", offset, show(p))
		}
		if offset == p.HighWatermark {
			return got, markers
		}
		for rest := p.RecordBatches; len(rest) > 0; {
			b := batch.Batch(rest[:12+binary.BigEndian.Uint32(rest[8:])])
			rest = rest[len(b):]
			var header kmsg.RecordBatch
			if err := header.ReadFrom(b); err != nil || !b.WholeWithGaps() || !b.Intact() || header.PartitionLeaderEpoch != 1 {
				c.t.Fatalf("offset %d: %v, %s", offset, err, show(header))
			}
			end := header.FirstOffset + int64(b.Offsets())
			if end <= offset {
				c.t.Fatalf("offset %d: the batch ends at %d", offset, end)
			}
			for it := batch.Iterate(b, 1<<20); it.Next(); {
				r := it.Record()
				if at := header.FirstOffset + int64(r.OffsetDelta); header.Attributes == 0x30 && string(r.Key) == "\x00\x00\x00\x01" {
					markers++
				} else if at >= offset {
					got = append(got, timedOffset{at, r.Timestamp})
				}
			}
			offset = end
		}
	}
}

// Fetch and ListOffsets agree with a slice of the records that are left.
func TestGapsAgainstAModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		serve(t, func(r *rig) {
			rng := rand.New(rand.NewPCG(seed, 31))
			var model []timedOffset
			var next int64
			for range rng.IntN(12) {
				times := make([]int64, 1+rng.IntN(4))
				for i := range times {
					times[i] = rng.Int64N(20)
					model, next = append(model, timedOffset{next, times[i]}), next+1
				}
				b := records(40, times...)
				if rng.IntN(8) == 0 {
					b = batch.Compress(b)
				}
				r.Append("orders", 0, b)
			}
			first, kept := rng.Int64N(next/3+1), rng.IntN(4)
			model = slices.DeleteFunc(model, func(m timedOffset) bool { return m.offset < first || rng.IntN(4) > kept })
			r.Trim("orders", 0, uint64(first))
			r.Compact("orders", 0, func(offset uint64) bool {
				return slices.ContainsFunc(model, func(m timedOffset) bool { return m.offset == int64(offset) })
			})
			c := r.dial()
			for from := first; from <= next; from++ {
				want, wantMarkers := slices.DeleteFunc(slices.Clone(model), func(m timedOffset) bool { return m.offset < from }), 0
				if from < next && (len(want) == 0 || want[len(want)-1].offset < next-1) {
					wantMarkers = 1
				}
				r.sent.Store(0)
				got, markers := c.consume(from, int16(4+rng.IntN(9)), 1+rng.Int32N(500))
				r.equal(fmt.Sprintf("seed %d, from %d: records and markers", seed, from), []any{got, markers}, []any{want, wantMarkers})
				if from == 0 {
					r.equal(fmt.Sprintf("seed %d: messages counted", seed), r.sent.Load(), len(want))
				}
			}
			want := map[int64]timedOffset{earliest: {first, -1}, latest: {next, -1}, maxTimestamp: noRecord}
			for ms := range int64(21) {
				want[ms] = noRecord
			}
			for _, m := range slices.Backward(model) {
				for ms := range m.ms + 1 {
					want[ms] = m
				}
				if m.ms >= want[maxTimestamp].ms {
					want[maxTimestamp] = m
				}
			}
			for ms, m := range want {
				r.equal(fmt.Sprintf("seed %d, time %d", seed, ms), c.listOffset("orders", ms), fmt.Sprintf("%d at %d", m.offset, m.ms))
			}
			r.equal("the end of the epoch", c.endOfEpoch(1, 1).EndOffset, next)
			r.equal("below the first offset", c.fetch(fetchRequest(first-1, 0)), "error 1 after 0s")
		})
	}
}

func TestFetchWaitsAcrossGaps(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		c.send(fetchRequest(0, 0))
		c.silent()
		r.Skip("orders", 0, 1<<33)
		r.equal("a gap at the end", c.fetched(), "[8589934591] after 0s")
		r.equal("after the marker", c.fetch(fetchRequest(1<<33, 0)), "[] after 5s")

		req := fetchRequest(0, 1)
		req.MinBytes = 2 * int32(len(records(100, 1)))
		r.Skip("orders", 1, 10)
		r.equal("a gap has no bytes", c.fetch(req), "[9] after 5s")
		r.Append("orders", 1, records(100, 1))
		r.Skip("orders", 1, 10)
		c.send(req)
		c.silent()
		r.Append("orders", 1, records(100, 1))
		r.equal("enough bytes", c.fetched(), "[10 21] after 0s")
	})
}

// racing is a node that changes just before each read.
type racing struct {
	*node
	change func(*node)
}

func (n racing) ReadAtMost(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	n.change(n.node)
	return n.node.ReadAtMost(s, from, maxBytes)
}

func TestRemovalDuringAFetchIsNotAGap(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*node)
		want   string
	}{
		"one batch expires":         {func(n *node) { n.Trim("orders", 0, 1) }, "error 1"},
		"all batches expire":        {func(n *node) { n.Trim("orders", 0, 2) }, "error 1"},
		"the shard drops the topic": {func(n *node) { n.Lose("orders", 0, 0) }, "[]"},
	} {
		serveWith(t, func(o *Options) { o.Backend = racing{o.Backend.(*node), x.change} }, func(r *rig) {
			r.Append("orders", 0, records(1, 1))
			r.Append("orders", 0, records(1, 1))
			r.equal(name, r.dial().fetch(fetchRequest(0, 0)), x.want+" after 0s")
		})
	}
}

// Most offsets of a compacted partition have no bytes, so their share of the offsets says little about
// the memory that the newest messages need.
func TestFetchReservesMemoryForTheMessagesAfterALongGap(t *testing.T) {
	t.Parallel()
	n, b := newNode(), records(1000, 1)
	n.Skip("orders", 0, 1e6)
	n.Append("orders", 0, b)
	n.Compact("orders", 0, func(uint64) bool { return true })
	for range 4 {
		n.Append("orders", 0, b)
	}
	orders, _ := n.Topic("orders")
	x, _ := n.Extent(orders.Stream(0))
	for offset, batches := range map[uint64]int{0: 5, 1e6: 5, 1e6 + 1: 4, 1e6 + 4: 1} {
		if got := (&Server{backend: n}).bytesFrom(orders.Stream(0), x, offset); got != batches*len(b) {
			t.Errorf("offset %d: %d bytes, want %d", offset, got, batches*len(b))
		}
	}
}
