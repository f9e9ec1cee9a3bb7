package server

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// survivor is a message that compaction has not removed.
type survivor struct {
	partition  int
	offset, ts uint64
	tombstone  bool
}

func survivorOf(m *wire.Message) survivor { return survivor{m.Partition, m.Offset, m.TS, m.Null} }

// gappedTopic is the topic "a" with random gaps, and a model of it.
type gappedTopic struct {
	fake *backendtest.Fake
	rng  *rand.Rand
	all  []survivor // in the order of their timestamps
	next []uint64   // by partition
}

func newGappedTopic(t *testing.T, fake *backendtest.Fake, seed uint64) *gappedTopic {
	rng := rand.New(rand.NewPCG(seed, 31))
	g := &gappedTopic{fake: fake, rng: rng, next: make([]uint64, 1+rng.IntN(3))}
	makeTopics(t, fake, len(g.next), "a")
	for range 10 + rng.IntN(30) {
		p := rng.IntN(len(g.next))
		records := make([]batch.Record, 1+rng.IntN(4))
		ts, _ := fake.Now()
		for i := range records {
			if rng.IntN(4) > 0 {
				records[i].Value = make([]byte, 1+rng.IntN(2)*3000) // so that reads need several chunks
			}
			g.all = append(g.all, survivor{p, g.next[p], ts + 1, records[i].Value == nil})
			g.next[p]++
		}
		b, _ := batch.Build(nil, records)
		if rng.IntN(30) == 0 {
			b = batch.Compress(b)
		}
		if fake.Append("a", uint32(p), b); rng.IntN(10) == 0 {
			fake.Skip("a", uint32(p), 3)
			g.next[p] += 3
		}
	}
	g.compact(1 + rng.IntN(3))
	return g
}

// compact removes about that many quarters of the messages.
func (g *gappedTopic) compact(quarters int) {
	g.all = slices.DeleteFunc(g.all, func(survivor) bool { return g.rng.IntN(4) < quarters })
	for p := range g.next {
		g.fake.Compact("a", uint32(p), func(offset uint64) bool {
			return slices.ContainsFunc(g.all, func(m survivor) bool { return m.partition == p && m.offset == offset })
		})
	}
}

func (g *gappedTopic) where(keep func(survivor) bool) []survivor {
	return slices.DeleteFunc(slices.Clone(g.all), func(m survivor) bool { return !keep(m) })
}

// gappedRange is a range of one partition or of the whole topic.
type gappedRange struct {
	topic       string
	from, until wire.Position
	want        []survivor
}

// randomRange returns a range whose ends are offsets or times. If open is set, it has no end.
func (g *gappedTopic) randomRange(open bool) gappedRange {
	if g.rng.IntN(2) == 0 {
		p := g.rng.IntN(len(g.next))
		lo := g.rng.Uint64N(g.next[p] + 1)
		hi := lo + g.rng.Uint64N(g.next[p]-lo+1)
		if open {
			hi = g.next[p]
		}
		return gappedRange{fmt.Sprint("a/", p), wire.OffsetPosition(lo), wire.OffsetPosition(hi),
			g.where(func(m survivor) bool { return m.partition == p && m.offset >= lo && m.offset < hi })}
	}
	lo, hi := backendtest.Start+g.rng.Uint64N(10), backendtest.Start+g.rng.Uint64N(50)
	if open {
		hi = backendtest.Start + 50
	}
	return gappedRange{"a", wire.Position{Kind: wire.AtTime, Micros: lo}, wire.Position{Kind: wire.AtTime, Micros: hi},
		g.where(func(m survivor) bool { return m.ts >= lo && m.ts < hi })}
}

func expectSurvivors(t *testing.T, what any, got, want []survivor) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%+v:\ngot  %v\nwant %v", what, got, want)
	}
}

// withGaps runs a test for several seeds, with a node and a Go client.
func withGaps(t *testing.T, seeds uint64, test func(t *testing.T, b *bubble, g *gappedTopic, c *client.Client)) {
	t.Parallel()
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, Options{}, func(t *testing.T, b *bubble) {
				c, err := client.New(client.Options{Nodes: []string{"n1"}, Dial: b.s.inside.dial})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				test(t, b, newGappedTopic(t, b.fake, seed), c)
			})
		})
	}
}

func readHistory(t *testing.T, c *client.Client, topic string, opt client.HistoryOptions) (got []survivor, next wire.Position) {
	t.Helper()
	opt.Expired = func(g client.Gap) { t.Error(g) }
	h := c.History(t.Context(), topic, opt)
	defer h.Close()
	for h.Next() {
		got = append(got, survivorOf(h.Message()))
	}
	if h.Err() != nil {
		t.Fatalf("%s %+v: %v", topic, opt, h.Err())
	}
	return got, h.End().Next
}

func TestHistoryWithGapsAgainstAModel(t *testing.T) {
	withGaps(t, 15, func(t *testing.T, _ *bubble, g *gappedTopic, c *client.Client) {
		for range 10 {
			r := g.randomRange(false)
			opt := client.HistoryOptions{From: r.from, Until: r.until, Reverse: g.rng.IntN(2) == 0, MaxValue: 1}
			newest, want := opt, r.want
			newest.Last = 1 + g.rng.Uint64N(8)
			wantNewest := slices.Clone(want[len(want)-min(len(want), int(newest.Last)):])
			moving, end := &opt.From, r.until
			if opt.Reverse {
				slices.Reverse(want)
				slices.Reverse(wantNewest)
				moving, end = &opt.Until, r.from
			}
			got, _ := readHistory(t, c, r.topic, newest)
			expectSurvivors(t, newest, got, wantNewest)

			for got = nil; len(got) <= len(want); {
				opt.Limit = 1 + g.rng.Uint64N(6)
				page, next := readHistory(t, c, r.topic, opt)
				if got, *moving = append(got, page...), next; len(page) < int(opt.Limit) {
					break
				}
			}
			expectSurvivors(t, opt, got, want)
			if end.Kind == wire.AtOffset && *moving != end {
				t.Errorf("%+v: the pages end at %v, want %v", opt, *moving, end)
			}
		}
	})
}

// A pass runs between any two pages, and between any two connections of a subscription.
func TestReadersContinueAfterAPass(t *testing.T) {
	withGaps(t, 10, func(t *testing.T, _ *bubble, g *gappedTopic, c *client.Client) {
		page := client.HistoryOptions{Limit: 2}
		sub := client.SubscribeOptions{From: wire.Position{Kind: wire.Earliest}, ByTime: true, Expired: func(g client.Gap) { t.Error(g) }}
		for want := g.all; len(want) > 0; {
			want = slices.Clone(want[:min(len(want), 2)])
			var got []survivor
			got, page.From = readHistory(t, c, "a", page)
			expectSurvivors(t, page, got, want)

			sub.Limit, got = uint64(len(want)), nil
			s := c.Subscribe(t.Context(), "a", sub)
			for s.Next() {
				got = append(got, survivorOf(s.Message()))
			}
			expectSurvivors(t, sub, got, want)
			sub.After = s.Place()
			s.Close()

			g.compact(g.rng.IntN(2))
			last := want[len(want)-1]
			want = g.where(func(m survivor) bool {
				return cmp.Or(cmp.Compare(m.ts, last.ts), cmp.Compare(m.offset, last.offset)) > 0
			})
		}
	})
}

func TestHTTPWithGapsAgainstAModel(t *testing.T) {
	withGaps(t, 6, func(t *testing.T, b *bubble, g *gappedTopic, _ *client.Client) {
		get := func(path string) *http.Response {
			resp, err := b.http.Get("http://localhost" + path)
			if err != nil || resp.StatusCode != http.StatusOK {
				t.Fatal(path, resp, err)
			}
			return resp
		}
		parse := func(data []byte) survivor {
			var m struct {
				Partition  int
				Offset, TS uint64
				Null       bool
			}
			if err := json.Unmarshal(data, &m); err != nil || m.TS == 0 {
				t.Fatalf("%s is not a message: %v", data, err)
			}
			return survivor{m.Partition, m.Offset, m.TS, m.Null}
		}
		for range 3 {
			r := g.randomRange(true)
			path := fmt.Sprintf("/topics/%s/messages?maxvalue=1&last=5&from=%v", r.topic, r.from)
			var page struct{ Messages, Expired []json.RawMessage }
			resp := get(path)
			err := json.NewDecoder(resp.Body).Decode(&page)
			if resp.Body.Close(); err != nil || page.Expired != nil {
				t.Fatal(path, err, page.Expired)
			}
			var got, events, frames []survivor
			for _, m := range page.Messages {
				got = append(got, parse(m))
			}
			expectSurvivors(t, path, got, r.want[max(len(r.want)-5, 0):])

			path = fmt.Sprintf("/topics/%s/stream?maxvalue=1&from=%v", r.topic, r.from)
			resp = get(path)
			for in := bufio.NewScanner(resp.Body); len(events) < len(r.want) && in.Scan(); {
				if data, ok := strings.CutPrefix(in.Text(), "data: "); ok {
					events = append(events, parse([]byte(data)))
				}
			}
			resp.Body.Close()
			ws, _, err := (&websocket.Dialer{NetDialContext: b.web.Dial}).Dial("ws://localhost"+path, nil)
			if err != nil {
				t.Fatal(path, err)
			}
			for len(frames) < len(r.want) {
				_, data, _ := ws.ReadMessage()
				frames = append(frames, parse(data))
			}
			ws.Close()
			for _, got := range [][]survivor{events, frames} {
				slices.SortStableFunc(got, func(a, b survivor) int { return cmp.Compare(a.ts, b.ts) })
				expectSurvivors(t, path, got, r.want)
			}
		}
	})
}

// sentOffsets returns the partition and offset of each message in the output of a session.
func sentOffsets(out string) (sent []string) {
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) > 3 && f[0] == "MSG" {
			sent = append(sent, f[1]+"@"+f[3])
		}
	}
	return sent
}

// A merge keeps only the positions of large messages while they wait. If such a message is removed,
// the one after it must not take its turn.
func TestMergesKeepTheirOrderIfAWaitingMessageIsRemoved(t *testing.T) {
	t.Parallel()
	start := func() (*backendtest.Fake, *session) {
		fake := backendtest.New()
		makeTopics(t, fake, 2, "a")
		a, _ := fake.Topic("a")
		fake.Silence(fake.Group(a.Stream(1)))
		fake.Append("a", 0, oneRecord(t, strings.Repeat("x", mergeBytes)))
		fake.Append("a", 1, oneRecord(t, "x"))
		fake.Append("a", 0, oneRecord(t, "x"))
		s := newTestSession(t, fake)
		t.Cleanup(s.end)
		return fake, s
	}
	removeFirst := func(offset uint64) bool { return offset > 0 }
	want := []string{"a/1@0", "a/0@1"}

	fake, s := start()
	h := newHistory(s, &wire.Request{Topic: wire.TopicSelector{Name: "a", Partition: wire.AnyPartition}})
	if err := h.prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, r := range h.messages.fresh {
		if err := h.messages.insert(r); err != nil {
			t.Fatal(err)
		}
	}
	h.messages.fresh = nil
	fake.Compact("a", 0, removeFirst)
	if out, _ := h.emit(nil); !slices.Equal(sentOffsets(string(out)), want) {
		t.Errorf("HISTORY: %s", out)
	}

	fake, s = start()
	answer(t, s, "SUB a from=earliest order=time maxdelay=1m maxvalue=1")
	for s.pump() {
	}
	fake.Compact("a", 0, removeFirst)
	a, _ := fake.Topic("a")
	fake.Speak(fake.Group(a.Stream(1)))
	for s.pump() {
	}
	if !slices.Equal(sentOffsets(string(s.out)), want) {
		t.Errorf("SUB: %s", s.out)
	}
}

func TestSubscriptionMovesPastAGapAtTheEnd(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"offset", "time"} {
		fake := backendtest.New()
		makeTopics(t, fake, 1, "a")
		s := newTestSession(t, fake)
		answer(t, s, "SUB a s from=0 order="+order)
		fake.Skip("a", 0, 1e6)
		for s.pump() {
		}
		if behind := s.subs["s"].behind(); behind != 0 {
			t.Errorf("order=%s: %d offsets behind", order, behind)
		}
		fake.Trim("a", 0, 1e6)
		fake.Append("a", 0, oneRecord(t, "x"))
		for s.pump() {
		}
		if !strings.HasPrefix(string(s.out), "MSG a s 1000000 ") {
			t.Errorf("order=%s: %s", order, s.out)
		}
		s.end()
	}
}

func TestBatchesEndInAGap(t *testing.T) {
	t.Parallel()
	fake := backendtest.New()
	makeTopics(t, fake, 1, "a")
	for range 3 {
		fake.Append("a", 0, oneRecord(t, "x"))
	}
	fake.Compact("a", 0, func(offset uint64) bool { return offset != 1 })
	s := newTestSession(t, fake)
	defer s.end()
	if out := answer(t, s, "HISTORY a/0 until=2 batches"); !strings.Contains(out, "+END a n=1 next=2 ") {
		t.Errorf("%q", out)
	}
}

func TestCursorNeedsNoOffsetsForGaps(t *testing.T) {
	t.Parallel()
	fake := backendtest.New()
	makeTopics(t, fake, 20, "a")
	for i := range uint32(60) {
		fake.Append("a", i%20, oneRecord(t, "x"))
	}
	for p := range uint32(20) {
		fake.Compact("a", p, func(offset uint64) bool { return offset != 1 })
	}
	s := newTestSession(t, fake)
	defer s.end()
	for _, options := range []string{"limit=20", "limit=30 reverse", "until=" + wire.Position{Kind: wire.AtTime, Micros: backendtest.Start + 30}.String()} {
		_, next, _ := strings.Cut(answer(t, s, "HISTORY a "+options), " next=")
		// Only the partition of the last message has not been read ahead.
		if c, err := wire.ParseCursor(strings.Fields(next)[0]); err != nil || len(c.Offsets) > 1 {
			t.Errorf("%s: %+v, %v", options, c, err)
		}
	}
}

func TestLagWithGaps(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	d.commit(0, 0)
	d.expect("GET /v1/groups/g", "", 200, `"lag":3,"lagSeconds":30,"members"`)
	d.fake.Compact("t", 0, func(offset uint64) bool { return offset == 2 })
	d.expect("GET /v1/groups/g", "", 200, `"committed":0,"first":0,"next":3,"lag":3,"lagSeconds":10}`)
	d.fake.Skip("t", 0, 5)
	d.commit(0, 3)
	d.expect("GET /v1/groups/g", "", 200, `"lag":0,"lagSeconds":0,"members"`)
}

// A shard may drop a deleted topic before the catalogue does.
func TestAPartitionThatVanishesIsNotAGap(t *testing.T) {
	t.Parallel()
	for _, reverse := range []bool{false, true} {
		fake := backendtest.New()
		makeTopics(t, fake, 1, "a")
		fake.Append("a", 0, oneRecord(t, "x"))
		s := newTestSession(t, fake)
		h := newHistory(s, &wire.Request{Topic: wire.TopicSelector{Name: "a"}, Reverse: reverse})
		if err := h.prepare(t.Context()); err != nil {
			t.Fatal(err)
		}
		fake.Lose("a", 0, 0)
		if out, _ := h.emit(nil); !strings.HasPrefix(string(out), "-ERR INTERNAL ") {
			t.Errorf("reverse=%v: %s", reverse, out)
		}
		s.end()
	}
}
