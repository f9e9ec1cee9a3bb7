package server

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
)

// The tests that measure the heap cannot run in parallel.

func allocatedBytes() int64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.TotalAlloc)
}

// request sends a request on a new connection, and waits until the node can do nothing more.
func (b *bubble) request(line string) *bufio.Reader {
	conn, in := b.connect()
	go func() { _, _ = io.WriteString(conn, line+"\n") }()
	synctest.Wait()
	return in
}

func TestReadersDecompressOnlyWithReservedMemory(t *testing.T) {
	const size = 10 << 20
	inBubble(t, Options{NodeBytes: 1 << 20}, func(t *testing.T, b *bubble) {
		makeTopics(t, b.fake, 2, "a")
		b.fake.Append("a", 0, gzipBatch(t, 60, size/60, 60))
		all, _ := b.s.large.Acquire(t.Context(), b.s.large.Total())
		defer b.s.large.Release(all)
		for _, line := range []string{"HISTORY a", "HISTORY a last=1", "SUB a from=earliest", "SUB a from=earliest order=time"} {
			before := allocatedBytes()
			b.request(line)
			if n := allocatedBytes() - before; n >= size {
				t.Errorf("%s: %d KiB were allocated without a reservation", line, n>>10)
			}
		}
	})
}

// The reservation of a session covers its largest batch, so it must not hold two.
func TestASessionHoldsOneHugeBatchAtATime(t *testing.T) {
	const size = mergeBytes + 1<<20
	huge := gzipBatch(t, 20, size/20, 20)
	for requests, messages := range map[string]int{
		"HISTORY a": 40, "SUB a/0 from=earliest\nHISTORY a/1": 40, "SUB a/0 from=earliest order=time\nSUB a/1 from=earliest order=time\nSUB a/1 from=earliest": 60,
	} {
		inBubble(t, Options{NodeBytes: 1 << 20}, func(t *testing.T, b *bubble) {
			makeTopics(t, b.fake, 2, "a")
			b.fake.Append("a", 0, huge)
			b.fake.Append("a", 1, huge)
			before, most := heapBytes(), int64(0)
			in := b.request(requests)
			for n := 0; n < messages; {
				line, err := in.ReadSlice('\n')
				if err != nil && err != bufio.ErrBufferFull {
					t.Fatalf("%q: after %d messages: %v", requests, n, err)
				}
				if bytes.HasPrefix(line, []byte("MSG ")) {
					if n++; n%5 == 0 {
						synctest.Wait()
						most = max(most, heapBytes()-before)
					}
				}
			}
			if most > size*3/2 {
				t.Errorf("%q: %d KiB were in use for batches of %d KiB", requests, most>>10, size>>10)
			}
		})
	}
}

// Only compression lets a producer store a record above the limit for messages.
func TestAHugeRecordIsSentWithoutACopy(t *testing.T) {
	const size = batch.MaxRecordBytes + 1
	inBubble(t, Options{}, func(t *testing.T, b *bubble) {
		makeTopics(t, b.fake, 1, "a")
		b.fake.Append("a", 0, gzipBatch(t, 1, size, 1))
		before := allocatedBytes()
		in := b.request("HISTORY a")
		if line, _ := in.ReadString('\n'); !strings.HasSuffix(line, fmt.Sprintf(" %d\n", size)) {
			t.Fatalf("got %q", line)
		}
		_, _ = in.Discard(size + 1)
		if line, _ := in.ReadString('\n'); !strings.HasPrefix(line, "+END a n=1 ") {
			t.Errorf("then %.100q", line)
		}
		if n := allocatedBytes() - before; n > size*3/2 {
			t.Errorf("%d KiB were allocated for a record of %d KiB", n>>10, size>>10)
		}
	})
}

// sized is a backend that knows the size of a batch before it reads it.
type sized struct {
	*backendtest.Fake
	bytes atomic.Int64 // the size of the batches that were read
}

func (b *sized) BytesAt(s topics.Stream, offset uint64) int {
	if batches, _ := b.Fake.Read(s, offset, 1); len(batches) > 0 {
		return len(batches[0].Batch)
	}
	return 0
}

// Read exceeds the limit by a batch, as a node's does.
func (b *sized) Read(s topics.Stream, from uint64, n int) ([]topics.StoredBatch, error) {
	return b.count(b.Fake.Read(s, from, n+2*largeBytes))
}

func (b *sized) ReadAtMost(s topics.Stream, from uint64, _ int) ([]topics.StoredBatch, error) {
	return b.count(b.Fake.Read(s, from, 1))
}

func (b *sized) count(batches []topics.StoredBatch, err error) ([]topics.StoredBatch, error) {
	for i := range batches {
		b.bytes.Add(int64(len(batches[i].Batch)))
	}
	return batches, err
}

func TestALargeBatchIsReadOnlyWithReservedMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := &sized{Fake: backendtest.New()}
		makeTopics(t, log.Fake, 1, "a")
		log.Append("a", 0, batch.AppendRecord(nil, &batch.Record{}))
		log.Append("a", 0, batch.AppendRecord(nil, &batch.Record{Value: make([]byte, 2*largeBytes)}))
		s := newTestSession(t, log.Fake)
		s.srv.backend = log
		all, _ := s.srv.large.Acquire(t.Context(), s.srv.large.Total())
		got := make(chan string)
		go func() { got <- answer(t, s, "HISTORY a") }()
		if synctest.Wait(); log.bytes.Load() > largeBytes {
			t.Error("the batch was read without a reservation")
		}
		s.srv.large.Release(all)
		if !strings.Contains(<-got, "+END a n=2 ") {
			t.Error("the history is incomplete")
		}
	})
}

func TestAMessageCountsUntilItsHTTPClientHasIt(t *testing.T) {
	t.Parallel()
	const size = 500_000
	for _, path := range []string{"messages", "stream?from=earliest"} {
		inBubble(t, Options{}, func(t *testing.T, b *bubble) {
			if status, body := b.publish("/topics/t/messages", strings.Repeat("x", size)); status != 200 {
				t.Fatal(status, body)
			}
			conn, _ := b.web.Dial(t.Context(), "", "")
			fmt.Fprintf(conn, "GET /topics/t/%s HTTP/1.1\r\nHost: localhost\r\n\r\n", path)
			_, _ = io.CopyN(io.Discard, conn, 10_000)
			if synctest.Wait(); b.s.large.InUse() < 3*size {
				t.Errorf("%s: %d bytes are reserved for the copies of a message of %d", path, b.s.large.InUse(), size)
			}
			go func() { _, _ = io.Copy(io.Discard, conn) }()
			if synctest.Wait(); b.s.large.InUse() != 0 {
				t.Errorf("%s: %d bytes are reserved after the client has read it", path, b.s.large.InUse())
			}
			conn.Close()
		})
	}
}

func TestAListOfWideTopicsIsSentInChunks(t *testing.T) {
	t.Parallel()
	fake := backendtest.New()
	makeTopics(t, fake, 3000, "a", "b", "c")
	list, lines := &topicList{s: newTestSession(t, fake)}, map[string]bool{}
	list.client = list.s.client
	for more := true; more; {
		var chunk []byte
		if chunk, more = list.emit(nil); len(chunk) > flushBytes+1<<10 {
			t.Fatalf("a chunk has %d bytes", len(chunk))
		}
		for line := range strings.Lines(string(chunk)) {
			lines[line] = true
		}
	}
	if len(lines) != 9001 || !lines["+END n=9000\n"] {
		t.Errorf("%d different lines, want 9000 and the end", len(lines))
	}
}

func TestTheObjectOfAWideTopicIsCounted(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/v1/topics", "/v1/topics/a"} {
		inBubble(t, Options{NodeBytes: 512 << 10}, func(t *testing.T, b *bubble) {
			makeTopics(t, b.fake, 3000, "a")
			deaf, _ := b.web.Dial(t.Context(), "", "")
			defer deaf.Close()
			fmt.Fprintf(deaf, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path)
			if synctest.Wait(); b.s.large.InUse() == 0 {
				t.Errorf("%s: nothing is reserved while the client does not read", path)
			}
			start := time.Now()
			resp, err := b.http.Get("http://localhost" + path)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			if n := bytes.Count(body, []byte(`"partition":`)); n != 3000 || time.Since(start) > patienceWhenFull {
				t.Errorf("%s: another client got %d partitions after %v", path, n, time.Since(start))
			}
		})
	}
}

// A request of a few bytes can select thousands of partitions, and needs memory for each.
func TestThePositionsOfAllSessionsAreLimited(t *testing.T) {
	t.Parallel()
	const nodeBytes = 1 << 20
	inBubble(t, Options{NodeBytes: nodeBytes}, func(t *testing.T, b *bubble) {
		const partitions = 4000 // two thirds of the limit
		makeTopics(t, b.fake, partitions, "a")
		for p := range uint32(40) {
			b.fake.Append("a", p, batch.AppendRecord(nil, &batch.Record{}))
		}
		first, firstIn := b.connect()
		second, secondIn := b.connect()
		expect := func(conn io.Writer, in *bufio.Reader, request, want string) {
			t.Helper()
			fmt.Fprintln(conn, request)
			line := "MSG "
			for strings.HasPrefix(line, "MSG ") || line == "\n" {
				line, _ = in.ReadString('\n')
			}
			if !strings.HasPrefix(line, want) {
				t.Fatalf("%s: %q, want %s", request, line, want)
			}
		}
		expect(first, firstIn, "SUB a s", "+SUB")
		expect(second, secondIn, "SUB a s", "-ERR BUSY")
		expect(second, secondIn, "HISTORY a", "-ERR BUSY")
		expect(first, firstIn, "UNSUB s", "+OK")
		expect(second, secondIn, "HISTORY a", "+END")
		expect(first, firstIn, "SUB a/0 s", "+SUB")
		expect(first, firstIn, "SUB a s", "-ERR SYNTAX")
		expect(second, secondIn, "SUB a s", "+SUB")
		second.Close()
		synctest.Wait()
		expect(first, firstIn, "SUB a t", "+SUB")
		expect(first, firstIn, "UNSUB s", "+OK")
		expect(first, firstIn, "UNSUB t", "+OK")
		if used := b.s.positions.InUse(); used != 0 {
			t.Errorf("%d bytes are still reserved", used)
		}
	})
}

// A name of two bytes in a request becomes structs of hundreds.
func TestLongListsOfTopicsAreCounted(t *testing.T) {
	t.Parallel()
	inBubble(t, Options{NodeBytes: 64 << 10}, func(t *testing.T, b *bubble) {
		for request, want := range map[string]string{
			"TOPICS a" + strings.Repeat(",a", 1<<17): "-ERR TOO_LARGE ",
			"SUB a" + strings.Repeat(",a", 2000):     "-ERR BUSY ",
			"SUB a" + strings.Repeat(",a", 1000):     "+SUB ",
		} {
			if got, _ := b.request(request).ReadString('\n'); !strings.HasPrefix(got, want) {
				t.Errorf("a request of %d bytes: %q, want %s", len(request), got, want)
			}
		}
		half, _ := b.s.bytes.Acquire(t.Context(), b.s.bytes.Total()/2)
		defer b.s.bytes.Release(half)
		if b.request("TOPICS a" + strings.Repeat(",a", 1000)); !b.s.bytes.Wanted() {
			t.Error("a list of 1001 topics does not wait for memory")
		}
	})
}
