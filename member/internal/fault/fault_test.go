package fault

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/timesvc"
)

type spec = v1alpha1.FaultSpec

const second = v1alpha1.Duration(time.Second)

var n2 = []string{"n2"}

// bench is a table and its hooks in simulated time.
type bench struct {
	*Table
	*Hooks
	t    *testing.T
	stop func()
	log  strings.Builder
}

func run(t *testing.T, test func(*bench)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		b := &bench{t: t, stop: stop}
		b.Table = NewTable(timesvc.NewSystem(timesvc.Skew{}), slog.New(slog.NewTextHandler(&b.log, nil)))
		b.Hooks = b.Table.Hooks(ctx.Done())
		defer b.Close()
		test(b)
	})
}

func (b *bench) put(s spec, hits int64) v1alpha1.FaultStatus {
	b.t.Helper()
	s.Nodes = []string{"n1"}
	status, err := b.Put("uid", &v1alpha1.Fault{Spec: s, Status: v1alpha1.FaultStatus{Hits: hits}})
	if err != nil {
		b.t.Fatal(err)
	}
	return status
}

func (b *bench) takes(want time.Duration, what string, do func()) {
	b.t.Helper()
	began := time.Now()
	if do(); time.Since(began) != want {
		b.t.Errorf("%s took %v, want %v", what, time.Since(began), want)
	}
}

func TestFaultsAlwaysHeal(t *testing.T) {
	pause := spec{Action: v1alpha1.FaultPause}
	short := spec{Action: v1alpha1.FaultPause, Duration: 2 * second}
	for _, c := range []struct {
		reason string
		after  time.Duration
		start  func(*bench)
	}{
		{"its lease expired", Lease, func(b *bench) { b.put(pause, 0) }},
		{"its lease expired", Lease + time.Second, func(b *bench) { b.put(pause, 0); time.Sleep(time.Second); b.put(pause, 0) }},
		{"its duration passed", 2 * time.Second, func(b *bench) { b.put(short, 0) }},
		{"its duration passed", 2 * time.Second, func(b *bench) { b.Add("f", short) }},
		{"it was healed", time.Hour, func(b *bench) { time.AfterFunc(time.Hour, b.Add("f", pause)) }},
		{"it was deleted", 0, func(b *bench) { b.put(pause, 0); b.Delete("uid"); b.put(pause, 0) }},
		{"the node is shutting down", 0, func(b *bench) { b.Add("f", pause); b.Close(); b.Add("g", pause); b.put(pause, 0) }},
	} {
		run(t, func(b *bench) {
			b.takes(c.after, c.reason, func() { c.start(b); _ = b.AwaitResume(b.t.Context()) })
			synctest.Wait()
			if log := b.log.String(); strings.Count(log, "fault started") != 1 || strings.Count(log, c.reason) != 1 {
				b.t.Errorf("%s: the log has\n%s", c.reason, log)
			}
			time.Sleep(Lease + time.Second)
			b.mu.Lock()
			defer b.mu.Unlock()
			if !b.closed && len(b.leased) > 0 {
				b.t.Errorf("%s: the fault is not forgotten", c.reason)
			}
		})
	}
}

func TestHealingEndsEveryWait(t *testing.T) {
	ctx, name := context.Background(), t.TempDir()+"/file"
	send := func(h *Hooks) bool { return h.BeforeSend(ctx, "n2") == nil }
	for _, c := range []struct {
		fault spec
		wait  func(*Hooks) (proceed bool)
	}{
		{spec{Action: v1alpha1.FaultPause}, func(h *Hooks) bool { return h.AwaitResume(ctx) == nil }},
		{spec{Action: v1alpha1.FaultPause}, send},
		{spec{Action: v1alpha1.FaultPartition, Peers: n2}, send},
		{spec{Action: v1alpha1.FaultDelay, Peers: n2, Delay: 60 * second}, send},
		{spec{Action: v1alpha1.FaultDelayResponse, Delay: 60 * second}, func(h *Hooks) bool {
			return h.BeforeResponse(v1alpha1.RequestProduce, []string{"t"}, 0)(ctx)
		}},
		{spec{Action: v1alpha1.FaultSlowDisk, Delay: 60 * second}, func(h *Hooks) bool { return h.FS(vfs.OS{}).WriteFile(name, nil) == nil }},
	} {
		for _, healed := range []bool{true, false} {
			run(t, func(b *bench) {
				end := b.Add("f", c.fault)
				if !healed {
					end = b.stop
				}
				time.AfterFunc(time.Second, end)
				b.takes(time.Second, string(c.fault.Action), func() {
					if got := c.wait(b.Hooks); got != (healed || c.fault.Action == v1alpha1.FaultSlowDisk) {
						b.t.Errorf("%s, healed %v: proceeds %v", c.fault.Action, healed, got)
					}
				})
			})
		}
	}
}

func TestCountIsExact(t *testing.T) {
	run(t, func(b *bench) {
		b.put(spec{Action: v1alpha1.FaultDropResponse, Topic: "orders", Count: 10}, 3) // 3 hits before a restart
		if b.BeforeResponse(v1alpha1.RequestFetch, []string{"orders"}, 0) != nil || b.BeforeResponse(v1alpha1.RequestProduce, []string{"other"}, 0) != nil {
			b.t.Error("another request or topic is affected")
		}
		var dropped atomic.Int32
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				if hold := b.BeforeResponse(v1alpha1.RequestProduce, []string{"other", "orders"}, 0); hold != nil && !hold(b.t.Context()) {
					dropped.Add(1)
				}
			})
		}
		wg.Wait()
		if hits := b.Delete("uid").Hits; dropped.Load() != 7 || hits != 10 {
			b.t.Errorf("%d dropped, %d hits", dropped.Load(), hits)
		}
	})
}

func TestDelaysOfPipelinedResponsesDoNotAddUp(t *testing.T) {
	run(t, func(b *bench) {
		b.Add("f", spec{Action: v1alpha1.FaultDelayResponse, Delay: second})
		b.takes(time.Second, "five responses", func() {
			for range 5 {
				b.BeforeResponse(v1alpha1.RequestProduce, []string{"t"}, 0)(b.t.Context())
			}
		})
	})
}

func TestOnlyALongPartitionCutsALink(t *testing.T) {
	run(t, func(b *bench) {
		b.Add("other peer", spec{Action: v1alpha1.FaultPartition, Peers: []string{"n3"}})
		b.Add("pause", spec{Action: v1alpha1.FaultPause})
		b.Add("short", spec{Action: v1alpha1.FaultPartition, Peers: n2, Duration: second})
		time.AfterFunc(10*time.Second, func() { b.Add("long", spec{Action: v1alpha1.FaultPartition, Peers: n2}) })
		b.takes(12*time.Second, "the cut", func() {
			if !b.AwaitCut(b.t.Context(), "n2", 2*time.Second) {
				b.t.Error("the link is not cut")
			}
		})
	})
}

func TestPacketsAreDroppedOrDelayed(t *testing.T) {
	run(t, func(b *bench) {
		b.Add("f", spec{Action: v1alpha1.FaultDelay, Peers: []string{"n2", "n3"}, Delay: second})
		b.Add("g", spec{Action: v1alpha1.FaultPartition, Peers: []string{"n3"}})
		sent, payload := make(chan string, 3), []byte("a")
		for peer, want := range map[string]bool{"n2": true, "n3": true, "n4": false} {
			if b.TakePacket(peer, payload, func(p []byte) { sent <- fmt.Sprintf("%s %s", peer, p) }) != want {
				b.t.Errorf("%s: taken is not %v", peer, want)
			}
		}
		payload[0] = 'b'
		b.takes(time.Second, "the packet", func() {
			got := <-sent
			if synctest.Wait(); got != "n2 a" || len(sent) > 0 {
				b.t.Errorf("sent %q and %d more", got, len(sent))
			}
		})
	})
}
