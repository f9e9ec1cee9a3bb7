package server

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"testing"

	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/wire"
)

// BenchmarkPublishPipelined measures what the session adds to the cost of a publish. One connection
// sends 256 PUBN requests at a time. The backend answers at once and uses no disk.
func BenchmarkPublishPipelined(b *testing.B) {
	for _, size := range []int{128, 4096} {
		b.Run(fmt.Sprintf("bytes=%d", size), func(b *testing.B) {
			srv, err := New(Options{Backend: discard{backendtest.New()}, Clock: fakeClock()})
			if err != nil {
				b.Fatal(err)
			}
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				b.Fatal(err)
			}
			ctx, cancel := context.WithCancel(context.Background())
			served := make(chan error, 1)
			go func() { served <- srv.ServeTCP(ctx, ln) }()
			defer func() { cancel(); <-served }()
			conn, err := net.Dial("tcp", ln.Addr().String())
			if err != nil {
				b.Fatal(err)
			}
			defer conn.Close()
			in := bufio.NewReader(conn)
			if _, err := in.ReadSlice('\n'); err != nil {
				b.Fatal(err)
			}
			const window = 256
			one := append(fmt.Appendf(nil, "PUBN bench %d\n", size), bytes.Repeat([]byte("x"), size)...)
			send := bytes.Repeat(append(one, '\n'), window)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			sent := 0
			for b.Loop() {
				if sent++; sent%window != 1 {
					continue
				}
				if _, err := conn.Write(send); err != nil {
					b.Fatal(err)
				}
				for range window {
					if _, err := in.ReadSlice('\n'); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

// discard is a Fake that acknowledges messages without storing them.
type discard struct{ *backendtest.Fake }

func (d discard) Publish(p *backend.Publish) {
	p.Done.Complete(wire.Receipt{Ack: wire.Ack{Index: 1, Term: 1, Synced: 2, Replicas: 3}}, nil)
}

func BenchmarkHistory(b *testing.B) {
	fake := backendtest.New()
	object := batchOf(b, string(bytes.Repeat([]byte("x"), 128)))
	if _, err := fake.EnsureTopic(context.Background(), "a"); err != nil {
		b.Fatal(err)
	}
	for range 10_000 {
		fake.Append("a", 0, object)
	}
	s := newTestSession(b, fake)
	b.SetBytes(10_000 * 128)
	b.ReportAllocs()
	var out []byte
	for b.Loop() {
		h := &history{s: s, q: wire.Request{Topic: wire.TopicSelector{Name: "a"}}}
		if err := h.prepare(context.Background()); err != nil {
			b.Fatal(err)
		}
		for more := true; more; {
			out, more = h.emit(out[:0])
		}
	}
}
