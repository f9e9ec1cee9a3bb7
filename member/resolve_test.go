package member

import (
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/timesvc"
)

func TestResolverFollowsAPeerToAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newResolver(timesvc.NewSystem(timesvc.Skew{}))
		r.set(map[uint64]v1alpha1.NodeSpec{2: {ID: "n2", Host: "hangs"}, 3: {ID: "n3", Host: "moves", PeerPort: 9201}, 4: {ID: "n4", Host: "10.0.0.4", PeerPort: 9201}})
		var record atomic.Value // the address of n3 in DNS; "" if there is none
		var silent atomic.Bool
		record.Store("")
		r.lookup = func(ctx context.Context, _, host string) ([]netip.Addr, error) {
			if host == "hangs" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			if ip := record.Load().(string); ip != "" {
				return []netip.Addr{netip.IPv6Loopback(), netip.MustParseAddr("::ffff:" + ip)}, nil
			}
			return nil, errors.New("no such host")
		}
		if addr, _ := r.addr("n4"); addr.String() != "10.0.0.4:9201" {
			t.Errorf("an IP address needs no lookup, but n4 is at %v", addr)
		}
		go r.run(t.Context(), func(string) bool { return silent.Load() })
		for _, step := range []struct {
			name, record      string
			silent, connected bool
			wait              time.Duration
			want              string
		}{
			{"the name does not resolve yet", "", true, false, time.Minute, "invalid AddrPort"},
			{"it resolves", "10.0.0.1", true, false, 2 * time.Second, "10.0.0.1:9201"},
			{"a peer that responds is looked up rarely", "10.0.0.2", false, false, 8 * time.Second, "10.0.0.1:9201"},
			{"but it is looked up", "10.0.0.2", false, false, 2 * time.Second, "10.0.0.2:9201"},
			{"the name does not resolve any more", "", true, false, time.Minute, "10.0.0.2:9201"},
			{"a silent peer has moved", "10.0.0.3", true, false, 2 * time.Second, "10.0.0.3:9201"},
			{"a peer has moved and connects", "10.0.0.5", false, true, 0, "10.0.0.5:9201"},
		} {
			record.Store(step.record)
			silent.Store(step.silent)
			if step.connected {
				r.refresh("n3")
			}
			time.Sleep(step.wait)
			synctest.Wait()
			if addr, _ := r.addr("n3"); addr.String() != step.want {
				t.Errorf("%s: n3 is at %v, want %s", step.name, addr, step.want)
			}
		}
	})
}

func TestResolverFollowsTheLayout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newResolver(timesvc.NewSystem(timesvc.Skew{}))
		var oldLookups atomic.Int32
		r.lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
			if host == "old" {
				oldLookups.Add(1)
				return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil
			}
			return []netip.Addr{netip.MustParseAddr("10.0.0.2")}, nil
		}
		go r.run(t.Context(), func(string) bool { return false })
		check := func(what, host string, port int, want string) {
			r.set(map[uint64]v1alpha1.NodeSpec{2: {ID: "n2", Host: host, PeerPort: port}})
			synctest.Wait()
			if addr, _ := r.addr("n2"); addr.String() != want {
				t.Errorf("%s: n2 is at %v, want %s", what, addr, want)
			}
		}
		check("added", "old", 1, "10.0.0.1:1")
		check("another port", "old", 2, "10.0.0.1:2")
		r.greeted("n2", transport.Ports{Peer: 2})
		check("another port, which the running node does not use yet", "old", 3, "10.0.0.1:2")
		check("another host", "new", 3, "10.0.0.2:3")
		r.set(nil)
		time.Sleep(time.Minute)
		if addr, ok := r.addr("n2"); ok || oldLookups.Load() != 1 {
			t.Errorf("a removed node is at %v, and its first host was looked up %d times", addr, oldLookups.Load())
		}
	})
}
