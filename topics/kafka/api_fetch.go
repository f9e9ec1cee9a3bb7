package kafka

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
)

func init() {
	apis[kmsg.Fetch] = api{
		// From version 13 on, topics have only ids. A program that gives names to a library which picks
		// the highest version would stop working, so those versions are not offered.
		oldest: 4, newest: 12, need: access.NeedRead,
		layout: layout{i32, i32, i32, i32, i8, i32.since(7), i32.since(7),
			structs(str, structs(i32, i32.since(9), i64, i32.since(12), i64.since(5), i32)),
			structs(str, array(i32)).since(7), str.since(11)},
		handle: writes((*conn).fetch),
	}
}

const (
	// maxFetchBytes limits the total size of the batches in a response. The first batch is sent even
	// if it alone is larger.
	maxFetchBytes = 4 << 20
	// maxFetchWait limits how long a fetch waits for messages.
	maxFetchWait = time.Minute
	// measureBytes is how much fetch.measure reads at once. It reserves memory only for a larger batch.
	measureBytes = 64 << 10
)

// fetch is a fetch request that is being answered.
type fetch struct {
	*conn
	sources  []source
	maxBytes int
	failed   bool // some partition has an error, so the response must not wait
	caughtUp map[uint64]bool
	buffers  []*buffer // the memory that holds the batches of the response
}

// source is a partition from which a fetch reads. Requested partitions that do not exist have no
// source.
type source struct {
	stream   topics.Stream
	offset   int64
	maxBytes int
	epoch    int32 // the leader epoch
	ready    int   // estimated size of the messages from offset onwards, at most maxBytes
	// measured is the real size of the batches from offset up to measuredTo; see fetch.measure.
	measured   int
	measuredTo uint64
	out        *kmsg.FetchResponseTopicPartition
}

// fetch waits until there are enough messages or the request's time is up, and then responds.
func (c *conn) fetch(ctx context.Context, h header, req *kmsg.FetchRequest) error {
	resp := req.ResponseKind().(*kmsg.FetchResponse)
	// The server creates no fetch sessions. With the epochs 0 and -1, a request lists all its partitions,
	// and its session id only asks to close that session.
	if req.SessionID != 0 && req.SessionEpoch != 0 && req.SessionEpoch != -1 {
		resp.ErrorCode = fetchSessionIDNotFound
		return c.write(appendResponse(nil, h.correlation, resp), nil)
	}
	f := c.newFetch(req, resp)
	f.checkLeases(ctx)
	ready := f.await(ctx, min(int(req.MinBytes), f.maxBytes), min(time.Duration(req.MaxWaitMillis)*time.Millisecond, maxFetchWait))
	if ready == 0 || ctx.Err() != nil {
		return c.send(ctx, h, resp)
	}
	// The batches are in memory twice: in the buffers, and in the encoded response.
	reserved, err := c.sending.Acquire(ctx, 2*int64(f.size()))
	if err != nil {
		return err
	}
	defer c.sending.Release(reserved)
	encoded := newBuffer(f.read() + 2*h.size + 64)
	defer encoded.free()
	if err := c.holdResponse(ctx, resp); err != nil {
		return err
	}
	encoded.bytes = appendResponse(encoded.bytes, h.correlation, resp)
	for _, b := range f.buffers {
		b.free()
	}
	c.structs.Release()
	return c.write(encoded.bytes, c.sending)
}

// newFetch adds all partitions of a request to its response, without messages.
func (c *conn) newFetch(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) *fetch {
	f := &fetch{conn: c, maxBytes: min(max(int(req.MaxBytes), 1), maxFetchBytes)}
	requested, refusal := map[topics.Stream]bool{}, c.faults.refusal(req)
	resp.Topics = make([]kmsg.FetchResponseTopic, len(req.Topics))
	for i, want := range req.Topics {
		t, denied := c.authorizedTopic(want.Topic)
		outs := make([]kmsg.FetchResponseTopicPartition, len(want.Partitions))
		resp.Topics[i] = kmsg.FetchResponseTopic{Topic: want.Topic, Partitions: outs}
		for j, p := range want.Partitions {
			out := &outs[j]
			out.Default()
			out.Partition, out.HighWatermark = p.Partition, -1
			out.RecordBatches = []byte{} // some clients do not accept null
			if req.IsolationLevel != 0 {
				out.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
			}
			stream, err := partition(t, p.Partition)
			err = cmp.Or(err, refusal.of(want.Topic))
			if err == nil && requested[stream] {
				err = errRepeated
			}
			if err == nil {
				err = c.checkEpoch(stream, p.CurrentLeaderEpoch)
			}
			if err != nil {
				f.fail(out, cmp.Or(denied, err))
				continue
			}
			requested[stream] = true
			f.sources = append(f.sources, source{stream: stream, offset: p.FetchOffset, maxBytes: max(int(p.PartitionMaxBytes), 1), out: out})
		}
	}
	return f
}

func (f *fetch) fail(out *kmsg.FetchResponseTopicPartition, err error) {
	out.ErrorCode, f.failed = f.code(err), true
}

// checkLeases fails the partitions for which this node cannot confirm that it is the leader. Their
// high watermark could be too low, and the client would believe that it has read everything.
func (f *fetch) checkLeases(ctx context.Context) {
	var expired []uint64
	for i := range f.sources {
		if g := f.raftGroup(f.sources[i].stream); !slices.Contains(expired, g) && !f.confirmer.leased(g) {
			expired = append(expired, g)
		}
	}
	if len(expired) == 0 {
		return
	}
	confirmed := f.confirmer.lease(ctx, expired)
	for _, s := range f.sources {
		if g := f.raftGroup(s.stream); slices.Contains(expired, g) && !slices.Contains(confirmed, g) {
			f.fail(s.out, errNotLeader)
		}
	}
}

// await waits until minBytes are ready, a partition has an error, or maxWait has passed. A fetch
// with many partitions also stops waiting if other requests need its memory. await returns the
// estimated size of the messages that are ready.
func (f *fetch) await(ctx context.Context, minBytes int, maxWait time.Duration) (ready int) {
	if ready = f.poll(ctx); maxWait <= 0 || f.isDue(ctx, minBytes) {
		return ready
	}
	wakec := make(chan struct{}, 1)
	wake := func() { signal(wakec) }
	for i := range f.sources {
		defer f.backend.Watch(f.sources[i].stream, wake)()
	}
	timer := f.o.Clock.NewTimer(maxWait)
	defer timer.Stop()
	var yieldc <-chan time.Time
	if f.structs.Held() > 0 {
		ticker := f.o.Clock.NewTicker(yieldEvery)
		defer ticker.Stop()
		yieldc = ticker.C()
	}
	for {
		if ready = f.poll(ctx); f.isDue(ctx, minBytes) {
			return ready
		}
		for woken := false; !woken; {
			select {
			case <-wakec:
				woken = true
			case <-yieldc:
				if f.structs.Wanted() {
					return f.poll(ctx)
				}
			case <-timer.C():
				return f.poll(ctx)
			case <-ctx.Done():
				return 0
			}
		}
	}
}

// isDue reports whether the response must be sent, given the last poll.
func (f *fetch) isDue(ctx context.Context, minBytes int) bool {
	for i := 0; i < len(f.sources) && minBytes > 0 && !f.failed; i++ {
		s := &f.sources[i]
		if s.ready == 0 {
			continue
		}
		if minBytes <= batch.HeaderBytes { // any batch is enough
			return true
		}
		if err := f.measure(ctx, s, minBytes); err != nil {
			f.fail(s.out, err)
		}
		minBytes -= min(s.measured, s.maxBytes)
	}
	return minBytes <= 0 || f.failed || len(f.sources) == 0
}

// measure raises s.measured by the size of new batches, until it has reached "enough" or s.maxBytes. It
// has to read them, because the index has only the size that they take in the log.
func (f *fetch) measure(ctx context.Context, s *source, enough int) error {
	for s.measured < min(enough, s.maxBytes) {
		from := max(s.measuredTo, uint64(s.offset))
		if from >= uint64(s.out.HighWatermark) {
			break
		}
		var reserved int64
		var err error
		if bytes := f.backend.BytesAt(s.stream, from); bytes > measureBytes {
			if reserved, err = f.sending.Acquire(ctx, int64(bytes)); err != nil {
				return err
			}
		}
		batches, err := f.backend.ReadAtMost(s.stream, from, min(enough-s.measured, measureBytes))
		if f.sending.Release(reserved); err != nil || len(batches) == 0 {
			return err
		}
		if s.measured == 0 { // the first batch is sent whatever its size
			s.maxBytes = max(s.maxBytes, len(batches[0].Batch))
		}
		for i := range batches {
			s.measured += len(batches[i].Batch)
		}
		s.measuredTo = batches[len(batches)-1].Next()
	}
	return nil
}

// poll updates the offsets and errors of all partitions in the response, without reading from the
// log. It returns the estimated size of the messages that are ready.
func (f *fetch) poll(ctx context.Context) (ready int) {
	for i := range f.sources {
		s := &f.sources[i]
		if s.ready = 0; s.out.ErrorCode != none {
			continue
		}
		if err := f.pollSource(ctx, s); err != nil {
			f.fail(s.out, err)
		}
		ready += s.ready
	}
	return ready
}

var (
	errOutOfRange = errorf(offsetOutOfRange, "the offset is outside the partition")
	errRepeated   = errorf(invalidRequest, "the request names the partition twice")
)

func (f *fetch) pollSource(ctx context.Context, s *source) error {
	x, epoch, err := f.extent(s.stream)
	if err == nil && s.offset > int64(x.Next) {
		// After an "offset out of range" error, a client jumps to another offset, so the server
		// must be sure before it returns that error. This node may have been replaced as the leader
		// without knowing it, and may lack the newest messages. Or the topic was deleted and
		// created again. So the node first catches up, and then checks the partition's end again.
		if !f.confirm(ctx, f.raftGroup(s.stream)) || !f.confirm(ctx, backend.Catalogue) {
			return nil
		}
		x, epoch, err = f.extent(s.stream)
	}
	if err != nil {
		return err
	}
	s.epoch, s.out.LogStartOffset = epoch, int64(x.First)
	s.setEnd(x.Next)
	if s.offset < int64(x.First) || s.offset > int64(x.Next) {
		return errOutOfRange
	}
	if offset := uint64(s.offset); offset < x.Next {
		s.ready = min(max(f.bytesFrom(s.stream, x, offset), 1), s.maxBytes)
	}
	return nil
}

// confirm reports whether this node has caught up with a raft group (see Server.catchUp). It
// remembers the result, so that a request waits at most once for each group.
func (f *fetch) confirm(ctx context.Context, group uint64) bool {
	if _, asked := f.caughtUp[group]; !asked {
		if f.caughtUp == nil {
			f.caughtUp = map[uint64]bool{}
		}
		f.caughtUp[group] = f.catchUp(ctx, group)
	}
	return f.caughtUp[group]
}

// setEnd raises the partition's end (Kafka's high watermark) in the response to next. The last
// stable offset is always the same as the end, because the two differ only with transactions, which
// are not supported.
func (s *source) setEnd(next uint64) {
	s.out.HighWatermark = max(s.out.HighWatermark, int64(next))
	s.out.LastStableOffset = s.out.HighWatermark
}

// size estimates how many bytes f.read will add. A partition's first batch counts in full, even if
// it exceeds the size limits of the request.
func (f *fetch) size() (bytes int) {
	for i := 0; i < len(f.sources) && bytes < f.maxBytes; i++ {
		if s := &f.sources[(f.fetchTurn+i)%len(f.sources)]; s.ready > 0 {
			bytes += max(min(max(s.ready, s.measured), f.maxBytes-bytes), f.backend.BytesAt(s.stream, uint64(s.offset)))
		}
	}
	return bytes
}

// read adds batches to the response, and returns their size. If the response becomes full, the
// connection's next fetch starts at the first partition that did not fit, so that every partition
// gets its turn.
func (f *fetch) read() (bytes int) {
	for i := range f.sources {
		turn := (f.fetchTurn + i) % len(f.sources)
		s := &f.sources[turn]
		if s.ready == 0 || s.out.ErrorCode != none {
			continue
		}
		room := f.maxBytes - bytes
		var batches []topics.StoredBatch
		var err error
		if room > 0 {
			batches, err = f.readSource(s, min(room, s.maxBytes))
		}
		switch {
		case err != nil:
			f.fail(s.out, err)
		case room <= 0 || bytes > 0 && len(batches) > 0 && len(batches[0].Batch) > room:
			f.fetchTurn = turn
			return bytes
		case len(batches) > 0:
			bytes += f.add(s, batches)
		}
	}
	return bytes
}

// readSource returns the batches of a source that is ready. There are none only if the shard has just
// dropped the partition.
func (f *fetch) readSource(s *source, maxBytes int) ([]topics.StoredBatch, error) {
	offset := uint64(s.offset)
	batches, err := f.backend.ReadAtMost(s.stream, offset, maxBytes)
	if err != nil || len(batches) > 0 && batches[0].Base <= offset {
		return batches, err
	}
	switch first, next, err := f.backend.Bounds(s.stream); {
	case err != nil:
		return nil, err
	case first > offset: // it is not a gap: the messages have just expired
		s.out.LogStartOffset = int64(first)
		return nil, errOutOfRange
	case len(batches) == 0 && int64(next) >= s.out.HighWatermark:
		return []topics.StoredBatch{commitMarker(uint64(s.out.HighWatermark)-1, s.epoch)}, nil
	}
	return batches, nil
}

// add copies batches into the response, and returns their size.
func (f *fetch) add(s *source, batches []topics.StoredBatch) (bytes int) {
	for i := range batches {
		bytes += len(batches[i].Batch)
	}
	buf := newBuffer(bytes)
	f.buffers = append(f.buffers, buf)
	messages := 0
	for i := range batches {
		b, at := &batches[i], len(buf.bytes)
		buf.bytes = append(buf.bytes, b.Batch...)
		batch.Batch(buf.bytes[at:]).Place(b.Base, int32(b.Term))
		if b.TS != 0 { // a commit marker has no stamp
			messages += min(batch.Batch(b.Batch).Count(), int(b.Next()-uint64(s.offset)))
		}
	}
	s.out.RecordBatches = buf.bytes
	s.setEnd(batches[len(batches)-1].Next())
	f.o.Shared.CountSent(messages)
	return bytes
}
