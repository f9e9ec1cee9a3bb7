package cli

import (
	"context"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/timesvc"
)

const (
	// chunkTime is how long the reader should need for one chunk. It is also the interval of commits
	// while there is more to print.
	chunkTime = 100 * time.Millisecond
	// chunkBytes limits a chunk of several messages, so that it fits into an empty pipe.
	chunkBytes = 60 << 10
	// releaseGrace is how long a rebalance or an exit waits for output that cannot be taken back.
	releaseGrace = time.Second
	// idleReaderAfter is how long sub --limit waits for the reader's first read. A program may wait
	// for wiberctl to exit before it reads anything, so after that time all output counts as read.
	idleReaderAfter = 2 * time.Second
)

// feeder prints the records of a group member no faster than they are read, and commits those that
// were read. A pipe would otherwise hold thousands of records, which other members cannot get, and
// which are lost if the reader exits.
//
// One goroutine calls add and drain. Any goroutine may call release.
type feeder struct {
	out    io.Writer
	clock  timesvc.Clock
	format func([]byte, *kgo.Record) []byte // appends the text of a record
	commit func(...*kgo.Record) error
	say    func(format string, args ...any)
	limit  uint64 // the number of records to print; 0 means no limit

	mu    sync.Mutex    // guards the fields below
	queue []*kgo.Record // not written yet
	sent  *chunk        // not read completely yet
	// done has the last record of each partition that counts as read and is not committed yet.
	done        map[topicPartition]*kgo.Record
	count       uint64 // of all records that count as read
	window      int    // how many records the next chunk may have besides its first
	buffer      []byte // the text of the last chunk, for reuse
	committedAt time.Duration
	idleReader  bool  // see idleReaderAfter
	err         error // of a write
}

// chunk is the output of one write.
type chunk struct {
	records []*kgo.Record
	text    []byte
	ends    []int // the position in text at which each record ends
	began   time.Duration
	read    int // the number of records that were read
	// counted is the number of records that count as read. It is greater than read if a rebalance
	// could not wait for the reader.
	counted int

	writtenc chan struct{} // closed when the write has returned n and err
	n        int
	err      error
}

func (c *chunk) isWritten() bool {
	select {
	case <-c.writtenc:
		return true
	default:
		return false
	}
}

// within returns the number of records in the first n bytes of the text.
func (c *chunk) within(n int) int {
	i, _ := slices.BinarySearch(c.ends, n+1)
	return i
}

// wanted returns how many records to add next. It is 0 at the limit, and after a failed write.
func (f *feeder) wanted() (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.err != nil:
		return 0, f.err
	case f.limit == 0:
		return maxPolled, nil
	}
	return int(min(f.limit-f.count, maxPolled)), nil
}

func (f *feeder) add(records []*kgo.Record) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queue = append(f.queue, records...)
}

// drain prints until all records were read or released, a write fails, or ctx ends.
func (f *feeder) drain(ctx context.Context) {
	for ctx.Err() == nil {
		c := f.step()
		if c == nil {
			return
		}
		if c.isWritten() {
			// No system call waits until a pipe is empty.
			_ = pause(ctx, f.clock, min(max((f.clock.Mono()-c.began)/8, chunkTime/1000), chunkTime/4))
			continue
		}
		select {
		case <-c.writtenc:
		case <-ctx.Done():
		}
	}
}

// step does what is possible without waiting for the reader. It returns the chunk to wait for, or
// nil if there is none.
func (f *feeder) step() *chunk {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.observeLocked(); f.err != nil {
		return nil
	}
	if f.sent == nil && len(f.queue) > 0 {
		f.sendLocked()
	}
	if f.sent == nil || f.clock.Mono()-f.committedAt >= chunkTime {
		f.commitLocked()
	}
	return f.sent
}

// sendLocked starts to write the next chunk. The goroutine is not awaited, because a write to
// standard output cannot be canceled.
func (f *feeder) sendLocked() {
	c := &chunk{text: f.buffer[:0], writtenc: make(chan struct{})}
	for _, r := range f.queue[:min(len(f.queue), f.window+1)] {
		text := f.format(c.text, r)
		if len(text) > chunkBytes && len(c.ends) > 0 {
			break
		}
		c.text, c.ends = text, append(c.ends, len(text))
	}
	c.records, f.queue = f.queue[:len(c.ends)], f.queue[len(c.ends):]
	c.began, f.sent, f.buffer = f.clock.Mono(), c, c.text
	go func() {
		defer close(c.writtenc)
		c.n, c.err = f.out.Write(c.text)
	}()
}

// observeLocked finds out how far the reader is, and adapts the window to its speed.
func (f *feeder) observeLocked() {
	c := f.sent
	if c == nil || !c.isWritten() {
		return
	}
	read, took := c.n, f.clock.Mono()-c.began
	if file, ok := f.out.(*os.File); ok {
		read -= min(proc.Unread(file), read)
	}
	if f.idleReader || f.limit > 0 && f.count == 0 && read == 0 && took >= idleReaderAfter {
		f.idleReader, read = true, c.n
	}
	c.read, f.err = max(c.read, c.within(read)), c.err
	if f.countLocked(c.read); c.read < len(c.records) {
		return
	}
	f.sent = nil
	if took > chunkTime {
		f.window = max(int(time.Duration(c.read)*chunkTime/took)-1, 0)
	} else if took < chunkTime/2 && c.read > f.window {
		f.window = 2*c.read - 1
	}
}

// countLocked lets the first n records of the current chunk count as read.
func (f *feeder) countLocked(n int) {
	for c := f.sent; c.counted < n; c.counted++ {
		r := c.records[c.counted]
		f.done[topicPartition{r.Topic, r.Partition}] = r
		f.count++
	}
}

func (f *feeder) commitLocked() {
	if len(f.done) == 0 {
		return
	}
	if err := f.commit(slices.Collect(maps.Values(f.done))...); err != nil {
		f.say("cannot commit, so the group may read the last messages again: %v", err)
	} else {
		clear(f.done)
	}
	f.committedAt = f.clock.Mono()
}

// release gives up all partitions. It commits the records that the reader has got or will get, and
// drops the others, so that the next owner of a partition neither repeats nor skips one. exiting
// means that a write that is blocked now will never complete.
func (f *feeder) release(exiting bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queue = nil
	f.recallLocked(exiting)
	f.commitLocked()
	clear(f.done)
	if c := f.sent; c != nil && exiting {
		if c.read < c.counted && (!f.hasReader() || !c.isWritten()) {
			r := c.records[c.read]
			f.say("%d committed messages were not read, starting with %s/%d@%d", c.counted-c.read, r.Topic, r.Partition, r.Offset)
		}
		f.sent = nil
	}
}

// recallLocked takes the unread records back from the output. If that is not possible, it waits for
// the reader for releaseGrace, and then counts them as read, because they will be.
func (f *feeder) recallLocked(exiting bool) {
	tried := false
	for start := f.clock.Mono(); ; _ = pause(context.Background(), f.clock, chunkTime/10) {
		gone := !f.hasReader()
		f.observeLocked()
		c := f.sent
		if c == nil || c.counted == len(c.records) {
			return
		}
		written := c.isWritten()
		if written && (gone || c.err != nil) {
			f.observeLocked() // the write may have returned only now
			return
		}
		if written && !tried {
			if tried = true; f.takeBackLocked() {
				return
			}
		}
		if f.clock.Mono()-start >= releaseGrace {
			if written || !exiting {
				f.countLocked(len(c.records))
			}
			return
		}
	}
}

// takeBackLocked removes the records that the reader has not begun from the pipe.
func (f *feeder) takeBackLocked() bool {
	c := f.sent
	file, ok := f.out.(*os.File)
	if !ok {
		return false
	}
	taken, ok := proc.TakeBack(file, c.text)
	if !ok {
		return false
	}
	if read := len(c.text) - taken; read > 0 {
		keep := c.within(read-1) + 1
		if rest := c.text[read:c.ends[keep-1]]; len(rest) > 0 {
			if _, f.err = file.Write(rest); f.err != nil { // the pipe is empty, so this does not block
				keep--
			}
		}
		f.countLocked(keep)
	}
	f.sent, f.window = nil, 0
	return true
}

func (f *feeder) hasReader() bool {
	file, ok := f.out.(*os.File)
	return !ok || proc.HasReader(file)
}
