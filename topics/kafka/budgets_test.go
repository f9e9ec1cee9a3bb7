package kafka

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics/web"
)

// observedConn reports what the client has done, like a connection of package access.
type observedConn struct {
	loopbackConn
	ended, reset atomic.Bool
}

func (c *observedConn) Ended() (bool, time.Duration) { return c.ended.Load(), 0 }
func (c *observedConn) Broken() bool                 { return c.reset.Load() }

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
