package kafka

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/web"
)

// observedConn reports what the client has done, like a connection of package access.
type observedConn struct {
	loopbackConn
	ended, reset atomic.Bool
}

func (c *observedConn) Ended() bool  { return c.ended.Load() }
func (c *observedConn) Broken() bool { return c.reset.Load() }

func TestClosingAConnectionCancelsItsWait(t *testing.T) {
	large := produceRequest("orders", 0, records(100_000, 1))
	for name, x := range map[string]struct {
		req    kmsg.Request
		budget func(*rig) *web.Budget
	}{
		"an arriving batch": {large, func(r *rig) *web.Budget { return r.arriving }},
		"a complete batch":  {large, func(r *rig) *web.Budget { return r.requests }},
		"a fetch":           {fetchRequest(0, 0), func(r *rig) *web.Budget { return r.sending }},
	} {
		serve(t, func(r *rig) {
			r.Append("orders", 0, records(100, 1))
			full := x.budget(r)
			_, _ = full.Acquire(t.Context(), testBudget)
			defer full.Release(testBudget)
			near, far := net.Pipe()
			defer near.Close()
			conn := &observedConn{loopbackConn: loopbackConn{far}}
			r.acceptc <- conn
			x.req.SetVersion(9)
			go func() { _, _ = near.Write(frame(x.req, 1)) }()
			synctest.Wait()
			r.equal(name+" waits", full.Wanted(), true)
			conn.ended.Store(true)
			pass(2 * time.Second)
			// A producer with acks=0 closes its connection without waiting.
			r.equal(name+" waits after a close", full.Wanted(), x.req == large)
			conn.reset.Store(true)
			pass(2 * time.Second)
			r.equal(name+": waiting and clients after a reset", []any{full.Wanted(), r.clients.Load()}, []any{false, 0})
		})
	}
}

// A request above a quarter of the budget is reserved in two steps. Its first part stays counted
// while it waits for the second step, so the server does not read the first parts of all requests.
func TestHalfReadRequestsStayCounted(t *testing.T) {
	serve(t, func(r *rig) {
		req := produceRequest("orders", 0, make([]byte, testBudget-1000))
		req.Version = 9
		whole := frame(req, 1)
		const begun = 12 + 2*smallBytes
		var clients []*client
		for range 12 {
			c := r.dial()
			c.outc <- whole[:begun]
			clients = append(clients, c)
		}
		synctest.Wait()
		for _, c := range clients {
			c.outc <- whole[begun : 12+testBudget/4]
		}
		synctest.Wait()
		read := 0
		for _, c := range clients {
			read += int(c.written.Load() / 2)
		}
		r.equal("first parts that were read", read, 4)
		var all sync.WaitGroup
		for _, c := range clients {
			c.outc <- whole[12+testBudget/4:]
			all.Go(func() {
				if _, err := c.readFrame(); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}

func allocatedBytes() int {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.TotalAlloc)
}

func TestMetadataNeedsNoMemoryForEachPartition(t *testing.T) {
	serve(t, func(r *rig) {
		for _, name := range []string{"a", "b", "c"} {
			r.create(name, 10_000)
		}
		c, before := r.dial(), allocatedBytes()
		c.send(&kmsg.MetadataRequest{})
		var size int32
		_ = binary.Read(c.conn, binary.BigEndian, &size)
		if n, err := io.CopyN(io.Discard, c.conn, int64(size)); n < 1e6 || err != nil {
			t.Fatalf("the response has %d bytes: %v", n, err)
		}
		if n := allocatedBytes() - before; n > int(size)/4 {
			t.Errorf("%d bytes were allocated for a response of %d", n, size)
		}
		c.received++
		c.alive()
	})
}

// The server encodes this response itself. The library must encode the same bytes from it.
func TestMetadataIsEncodedInEveryVersion(t *testing.T) {
	serve(t, func(r *rig) {
		r.create("wide", 200) // the length of its array has two bytes in flexible versions
		c := r.dial()
		for version := range apis[kmsg.Metadata].newest + 1 {
			req := &kmsg.MetadataRequest{Version: version, Topics: []kmsg.MetadataRequestTopic{{Topic: new("wide")}, {Topic: new("in valid")}, {Topic: &offsetsTopic.Name}}}
			if version >= 10 {
				req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{TopicID: [16]byte{1}})
			}
			c.outc <- frame(req, 7)
			got, _ := c.readFrame()
			resp := decodeResponse(t, req.Key(), version, got).(*kmsg.MetadataResponse)
			if want := appendResponse(nil, 7, resp); !bytes.Equal(got, want) {
				t.Errorf("version %d:\n%.300x, want\n%.300x", version, got, want)
			}
			wide := resp.Topics[0]
			last := wide.Partitions[199]
			r.equal(fmt.Sprint("version ", version),
				[]any{len(resp.Topics), *wide.Topic, last.Partition, last.Leader, last.Replicas, last.ISR, resp.Topics[1].ErrorCode, resp.Topics[2].IsInternal, resp.Brokers[1].Host, resp.AuthorizedOperations, wide.AuthorizedOperations},
				[]any{len(req.Topics), "wide", 199, 1, []int{1, 2, 3}, []int{1, 2}, invalidTopic, version >= 1, "n2", math.MinInt32, math.MinInt32})
		}
	})
}

// wideFetch returns a fetch that waits a minute for messages in many partitions.
func wideFetch(r *rig) *kmsg.FetchRequest {
	const partitions = 2000
	r.create("wide", partitions)
	req := fetchRequest(0, 0)
	req.MinBytes, req.MaxWaitMillis = 1, 60_000
	req.Topics[0].Topic, req.Topics[0].Partitions = "wide", make([]kmsg.FetchRequestTopicPartition, partitions)
	for i := range req.Topics[0].Partitions {
		req.Topics[0].Partitions[i].Partition = int32(i)
	}
	return req
}

// An element of a few bytes becomes structs of hundreds, in the request and in its response.
func TestRequestsWithManyElementsTakeTurns(t *testing.T) {
	for name, other := range map[string]kmsg.Request{
		"many elements": &kmsg.DeleteGroupsRequest{Groups: make([]string, 2000)},
		"all groups":    &kmsg.ListGroupsRequest{},
		"all offsets":   &kmsg.OffsetFetchRequest{Version: 7, Group: "g"},
	} {
		serve(t, func(r *rig) {
			consumer, c := r.dial(), r.dial()
			consumer.send(wideFetch(r))
			pass(10*time.Second + time.Millisecond)
			r.equal("watches of a fetch that delays no other", r.Watches(), 2000)
			c.alive()
			start := time.Now()
			c.send(other)
			go func() { _, _ = consumer.readFrame() }()
			if _, err := c.readFrame(); err != nil || time.Since(start) == 0 || time.Since(start) > time.Second/5 {
				t.Errorf("%s: answered after %v: %v", name, time.Since(start), err)
			}
			r.equal(name+": watches after the fetch has made room", r.Watches(), 0)
		})
	}
}

func TestASearchByTimeReservesWhatItDecompresses(t *testing.T) {
	serve(t, func(r *rig) {
		plain := batch.AppendRecord(nil, &batch.Record{Value: make([]byte, 3<<20), Timestamp: 5})
		packed := bytes.NewBuffer(bytes.Clone(plain[:batch.HeaderBytes]))
		z, _ := gzip.NewWriterLevel(packed, gzip.BestSpeed)
		_, _ = z.Write(plain[batch.HeaderBytes:])
		_ = z.Close()
		b := packed.Bytes()
		b[22] = 1 // the codec; docs/internals/formats/batch.md lists the byte positions
		binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
		binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
		r.Append("orders", 0, b)
		half, _ := r.sending.Acquire(t.Context(), testBudget/2)
		c := r.dial()
		c.send(&kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: 5}}}}})
		synctest.Wait()
		r.equal("waits for memory", r.sending.Wanted(), true)
		r.sending.Release(half)
		found := receive[*kmsg.ListOffsetsResponse](c, apis[kmsg.ListOffsets].newest).Topics[0].Partitions[0]
		r.equal("code, offset and time", []any{found.ErrorCode, found.Offset, found.Timestamp}, []any{none, 0, 5})
	})
}
