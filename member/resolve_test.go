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
	"github.com/wiber/wiber/timesvc"
)

func TestResolverFollowsAPeerToAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newResolver(timesvc.NewSystem(timesvc.Skew{}), "n1", []v1alpha1.NodeSpec{
			{ID: "n1", Host: "self"}, {ID: "n2", Host: "hangs"}, {ID: "n3", Host: "moves", PeerPort: 9201}, {ID: "n4", Host: "10.0.0.4", PeerPort: 9201}})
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
