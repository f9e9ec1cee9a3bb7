package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"

	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// brittle is a connection that breaks after a given number of bytes have been read from it.
type brittle struct {
	net.Conn
	left int
}

func (c *brittle) Read(b []byte) (int, error) {
	if c.left == 0 {
		return 0, io.ErrUnexpectedEOF
	}
	n, err := c.Conn.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}

// withBreaks runs a test 100 times, each time with a new topic of random content. The test gets a
// client whose connections keep breaking.
func withBreaks(t *testing.T, test func(t *testing.T, p *paged, c *client.Client)) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inBubble(t, Options{}, func(t *testing.T, b *bubble) {
				p := &paged{t: t, rng: rand.New(rand.NewPCG(seed, 9)), fake: b.fake, last: make(map[uint64]uint64)}
				p.grow(1 + p.rng.IntN(8))
				p.publish(p.rng.IntN(60))
				breaks := rand.New(rand.NewPCG(seed, 11))
				c, err := client.New(client.Options{Nodes: []string{"n1"}, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
					conn, err := b.s.inside.dial(ctx, addr)
					return &brittle{conn, 200 + breaks.IntN(1000)}, err
				}})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				test(t, p, c)
			})
		})
	}
}

// history reads the history of topic "a" with client c, and calls between after each message.
func (p *paged) history(c *client.Client, o client.HistoryOptions, between func()) (found []at, next wire.Position) {
	p.t.Helper()
	h := c.History(p.t.Context(), "a", o)
	defer h.Close()
	for h.Next() {
		m := h.Message()
		found = append(found, at{m.TS, m.Partition, m.Offset})
		between()
	}
	if h.Err() != nil || h.End().N != uint64(len(found)) {
		p.t.Fatalf("%+v: %d messages, then %v, %+v", o, len(found), h.Err(), h.End())
	}
	return found, h.End().Next
}

// A client whose connections keep breaking reads the same history as it would over a stable
// connection, with any combination of options. Afterwards it can read the remaining messages,
// starting at the position that the server returned in the next= field.
func TestAHistoryContinuesAfterBreaks(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many random cases")
	}
	t.Parallel()
	withBreaks(t, func(t *testing.T, p *paged, c *client.Client) {
		for range 10 {
			o := client.HistoryOptions{Reverse: p.rng.IntN(2) == 0, Limit: p.rng.Uint64N(2) * p.rng.Uint64N(30), Last: p.rng.Uint64N(2) * p.rng.Uint64N(30)}
			all := slices.Clone(p.all)
			if p.rng.IntN(2) == 0 {
				o.From = wire.Position{Kind: wire.AtTime, Micros: backendtest.Start + 8}
				all = slices.DeleteFunc(all, func(m at) bool { return m.ts < backendtest.Start+8 })
			}
			slices.SortFunc(all, func(a, b at) int {
				return cmp.Or(cmp.Compare(a.ts, b.ts), cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset))
			})
			want := all
			if o.Last > 0 {
				want = all[len(all)-min(len(all), int(o.Last)):]
			}
			if !o.Reverse {
				all = want
			} else {
				slices.Reverse(all)
				want = all[:len(want)]
			}
			if o.Limit > 0 {
				want = want[:min(len(want), int(o.Limit))]
			}
			got, next := p.history(c, o, func() {})
			if !slices.Equal(got, want) {
				t.Fatalf("%+v: %v\nwant %v", o, got, want)
			}
			rest := client.HistoryOptions{From: next}
			if o.Reverse {
				rest = client.HistoryOptions{From: o.From, Until: next, Reverse: true}
			}
			if got, _ := p.history(c, rest, func() {}); !slices.Equal(got, all[len(want):]) {
				t.Fatalf("%+v, then %+v: %v\nwant %v", o, rest, got, all[len(want):])
			}
		}
	})
}

// Messages are published while a client reads the history over connections that keep breaking. Some
// of them have timestamps that the read has already passed. The client must still get every message
// exactly once.
func TestAHistoryContinuesWhileTheTopicGrows(t *testing.T) {
	withBreaks(t, func(t *testing.T, p *paged, c *client.Client) {
		more := 60
		next, ends := wire.Position{}, make([]uint64, len(p.ends))
		for read := 1; read > 0; {
			var found []at
			found, next = p.history(c, client.HistoryOptions{From: next}, func() {
				if more > 0 {
					more--
					p.publish(p.rng.IntN(3))
				}
			})
			for _, m := range found {
				if m.offset != ends[m.partition] {
					t.Fatalf("offset %d of partition %d, want %d", m.offset, m.partition, ends[m.partition])
				}
				ends[m.partition]++
			}
			read = len(found)
		}
		if !slices.Equal(ends, p.ends) {
			t.Fatalf("read to %v of %v", ends, p.ends)
		}
	})
}
