package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/wire"
)

// paged is a test fixture: a topic whose history is read page by page. Each shard has its own
// clock, so many messages in different partitions have the same timestamp, and a new message may
// have an earlier timestamp than messages already stored in other shards.
type paged struct {
	t    *testing.T
	rng  *rand.Rand
	fake *backendtest.Fake
	s    *session
	all  []at
	ends []uint64 // the next offset of each partition
	last map[uint64]uint64
}

// at describes a message by its timestamp, partition and offset.
type at struct {
	ts        uint64
	partition int
	offset    uint64
}

func newPaged(t *testing.T, seed uint64) *paged {
	p := &paged{t: t, rng: rand.New(rand.NewPCG(seed, 7)), fake: backendtest.New(), last: make(map[uint64]uint64)}
	p.s = newTestSession(t, p.fake)
	p.grow(1 + p.rng.IntN(8))
	p.publish(p.rng.IntN(40))
	return p
}

// grow sets the number of partitions.
func (p *paged) grow(partitions int) {
	object := v1alpha1.NewTopic()
	object.Name, object.Spec.Partitions = "a", partitions
	if _, _, err := p.fake.PutTopic(p.t.Context(), object); err != nil {
		p.t.Fatal(err)
	}
	p.ends = append(p.ends, make([]uint64, partitions-len(p.ends))...)
}

// publish stores n batches of up to three messages.
func (p *paged) publish(n int) {
	topic, _ := p.fake.Topic("a")
	for range n {
		partition := p.rng.IntN(len(p.ends))
		group := p.fake.Group(topic.Stream(uint32(partition)))
		p.last[group] = max(p.last[group], backendtest.Start) + 1 + p.rng.Uint64N(2)
		values := make([]string, 1+p.rng.IntN(3)*p.rng.IntN(2))
		p.fake.AppendAt("a", uint32(partition), batchOf(p.t, values...), p.last[group])
		for range values {
			p.all = append(p.all, at{p.last[group], partition, p.ends[partition]})
			p.ends[partition]++
		}
	}
}

// page sends one HISTORY request. It returns the messages, and the position in the reply's next=
// field, at which the next page starts.
func (p *paged) page(options string) (found []at, next string) {
	p.t.Helper()
	in := wire.NewReplyReader(strings.NewReader(answer(p.t, p.s, "HISTORY a "+options)), 0)
	for {
		var r wire.Reply
		if err := in.Next(&r); errors.Is(err, io.EOF) {
			return found, next
		} else if err != nil || r.Err != nil {
			p.t.Fatalf("HISTORY a %s: %v, %v", options, err, r.Err)
		}
		if r.Kind == wire.KindMessage {
			found = append(found, at{r.Message.TS, r.Message.Partition, r.Message.Offset})
		}
		next = r.End.Next.String()
	}
}

// read reads pages until one is empty, and calls between after each page. from is the option that
// passes the position of the next page: "from=", or "until=" for a reverse read.
func (p *paged) read(options, from string, between func()) (found []at) {
	p.t.Helper()
	for next := ""; ; {
		position := next
		if position != "" {
			position = from + position
		}
		// Limit the page with either limit= or maxbytes=. The two are equivalent here, because each
		// message has one byte.
		most := []string{"limit", "maxbytes"}[p.rng.IntN(2)]
		page, then := p.page(fmt.Sprintf("%s %s=%d %s", options, most, 1+p.rng.IntN(9), position))
		if len(page) == 0 {
			return found
		}
		found, next, options = append(found, page...), then, strings.TrimPrefix(options, "from="+p.time())
		between()
	}
}

// time returns the start position for paging by time.
func (p *paged) time() string {
	return wire.Position{Kind: wire.AtTime, Micros: backendtest.Start + 8}.String()
}

// Reading a topic page by page returns exactly its whole history. This holds in both directions,
// even though many messages have the same timestamp.
func TestPagesAreTheWholeHistory(t *testing.T) {
	for seed := range uint64(150) {
		p := newPaged(t, seed)
		slices.SortFunc(p.all, func(a, b at) int {
			return cmp.Or(cmp.Compare(a.ts, b.ts), cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
		})
		if got := p.read("", "from=", func() {}); !slices.Equal(got, p.all) {
			t.Fatalf("seed %d: %v, want %v", seed, got, p.all)
		}
		later := slices.DeleteFunc(slices.Clone(p.all), func(m at) bool { return m.ts < backendtest.Start+8 })
		if got := p.read("from="+p.time(), "from=", func() {}); !slices.Equal(got, later) {
			t.Fatalf("seed %d, by time: %v, want %v", seed, got, later)
		}
		slices.Reverse(p.all)
		if got := p.read("reverse", "until=", func() {}); !slices.Equal(got, p.all) {
			t.Fatalf("seed %d, reverse: %v, want %v", seed, got, p.all)
		}
	}
}

// Messages and partitions are added between the pages of a history. The pages must neither skip nor
// repeat a message that already existed. A forward read must also return the new messages, whatever
// their timestamps.
func TestPagesWhileTheTopicGrows(t *testing.T) {
	for seed := range uint64(150) {
		p := newPaged(t, seed)
		pages := 0
		grow := func() {
			if pages++; pages > 20 {
				return
			}
			p.publish(p.rng.IntN(4))
			// Add partitions only if there are already several. A topic with one partition is paged
			// by offset instead of by cursor, and an offset is refused once there are more
			// partitions.
			if n := len(p.ends); n > 1 && p.rng.IntN(4) == 0 {
				p.grow(min(8, n+p.rng.IntN(3)))
			}
		}
		before := slices.Clone(p.ends)
		found := p.read("reverse", "until=", grow)
		for partition, end := range before {
			for _, m := range found {
				if m.partition == partition {
					if end--; m.offset != end {
						t.Fatalf("seed %d, reverse: offset %d of partition %d, want %d", seed, m.offset, partition, end)
					}
				}
			}
			if end != 0 {
				t.Fatalf("seed %d, reverse: %d messages of partition %d are missing", seed, end, partition)
			}
		}
		pages = 0
		found = p.read("", "from=", grow)
		for partition, end := range p.ends {
			next := uint64(0)
			for _, m := range found {
				if m.partition == partition {
					if m.offset != next {
						t.Fatalf("seed %d: offset %d of partition %d, want %d", seed, m.offset, partition, next)
					}
					next++
				}
			}
			if next != end {
				t.Fatalf("seed %d: partition %d was read to %d of %d", seed, partition, next, end)
			}
		}
	}
}

// A cursor that a client got from another node may point past the data that this node has. The node
// must then catch up before it answers, as it does for an offset. A local read gets an error
// instead.
func TestANodeThatLagsCatchesUpWithACursor(t *testing.T) {
	p := newPaged(t, 1)
	p.grow(8)
	p.publish(20)
	_, next := p.page("")
	for takes, want := range map[time.Duration]string{time.Second: "+END a n=0 ", 0: "-ERR NO_QUORUM "} {
		synctest.Test(t, func(t *testing.T) {
			p.s.srv.backend = &lagging{Fake: p.fake, takes: takes}
			if got := answer(t, p.s, "HISTORY a read=local from="+next); !strings.HasPrefix(got, "-ERR RANGE the cursor is past the end") {
				t.Error(got)
			}
			if got := answer(t, p.s, "HISTORY a from="+next); !strings.HasPrefix(got, want) {
				t.Errorf("%s, want %s", got, want)
			}
		})
	}
}

// SUB accepts a list of topics with a list of start positions. A cursor in the nth position applies
// to the nth topic.
func TestAListOfPositionsMayHaveCursors(t *testing.T) {
	fake := backendtest.New()
	makeTopics(t, fake, 1, "old")
	makeTopics(t, fake, 2, "new")
	s := newTestSession(t, fake)
	_, next, _ := strings.Cut(answer(t, s, "HISTORY new"), " next=")
	cursor, _, _ := strings.Cut(next, " ")
	for _, line := range []string{"SUB old,new s1 from=0," + cursor, "SUB new,old s2 from=" + cursor + ",0"} {
		if got := answer(t, s, line); !strings.HasPrefix(got, "+SUB ") {
			t.Errorf("%s: %s", line, got)
		}
	}
	if got := answer(t, s, "SUB new,old s3 from=0,"+cursor); !strings.HasPrefix(got, "-ERR ") {
		t.Errorf("a cursor of another topic: %s", got)
	}
	s.end()
}

// While the server sends the history of a topic with many partitions and large messages, it holds
// only a few messages in memory.
func TestAHistoryLimitsMemory(t *testing.T) {
	fake := backendtest.New()
	const partitions, each = 20, 300 << 10
	makeTopics(t, fake, partitions, "a")
	for i := range 3 * partitions {
		fake.Append("a", uint32(i%partitions), oneRecord(t, strings.Repeat("x", each)))
	}
	for _, reverse := range []bool{false, true} {
		s := newTestSession(t, fake)
		h := newHistory(s, &wire.Request{Topic: wire.TopicSelector{Name: "a", Partition: wire.AnyPartition}, Reverse: reverse})
		if err := h.prepare(t.Context()); err != nil {
			t.Fatal(err)
		}
		for more := true; more; {
			if _, more = h.emit(nil); h.messages.held > mergeBytes+2*each {
				t.Fatalf("%d bytes are held", h.messages.held)
			}
		}
		if h.end.N != 3*partitions || h.messages.held != 0 {
			t.Errorf("%d messages, %d bytes are held at the end", h.end.N, h.messages.held)
		}
	}
}
