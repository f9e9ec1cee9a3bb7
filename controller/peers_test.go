package controller

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/share"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// fakePeers is the share.Client of one controller in a peerGroup. The field from is the address of
// that controller. The zero value of fakePeers reaches no peer.
type fakePeers struct {
	group *peerGroup
	from  string
}

// peerGroup has three controllers. Each of them believes that all nodes are on other machines. So
// the controllers start no nodes, and can all use the same data root.
type peerGroup struct {
	a, b, c *world
	at      map[string]*world
	// cut simulates network failures. It maps an address to the error with which all requests from
	// or to that address fail.
	cut sync.Map
}

func (f fakePeers) Exchange(_ context.Context, addr, cluster string, mine v1alpha1.Shared) (theirs apiserver.Exchange, err error) {
	if f.group == nil || f.group.at[addr] == nil {
		return theirs, syscall.ECONNREFUSED
	}
	for _, end := range []string{addr, f.from} {
		if err, ok := f.group.cut.Load(end); ok {
			return theirs, err.(error)
		}
	}
	body, _ := json.Marshal(mine)
	request, err := apiserver.DecodeExchange(body)
	if err != nil {
		return theirs, err
	}
	request.IDs = mine.IDs
	return f.group.at[addr].Exchange(cluster, request.Shared)
}

const peerC = "192.0.2.3:8080"

func peerStory(t *testing.T, f func(t *testing.T, g *peerGroup)) {
	synctest.Test(t, func(t *testing.T) {
		g := &peerGroup{a: newWorld(t), b: newWorld(t), c: newWorld(t), at: map[string]*world{}}
		for i, w := range []*world{g.a, g.b, g.c} {
			addr := fmt.Sprintf("192.0.2.%d:8080", i+1)
			g.at[addr] = w
			w.options = func(o *Options) {
				o.peers = fakePeers{g, addr}
				o.ownAddress = func(context.Context, string) (string, error) { return "", nil }
			}
			w.begin()
			defer w.stop()
		}
		f(t, g)
	})
}

// demo returns a cluster that has one node on the host of each controller. Tests pass different
// values of dedupIDs to tell the versions of the cluster apart.
func (g *peerGroup) demo(w *world, dedupIDs int) *v1alpha1.Cluster {
	return w.demo(func(c *v1alpha1.Cluster) {
		c.Spec.DataRoot, c.Spec.DedupIDs = g.a.dir+"/data", dedupIDs
		for i := range c.Spec.Nodes {
			c.Spec.Nodes[i].Host = fmt.Sprintf("192.0.2.%d", i+1)
		}
	})
}

func (g *peerGroup) apply(w *world, dedupIDs int) (warnings string) {
	w.t.Helper()
	put, err := w.PutCluster(g.demo(w, dedupIDs), false)
	must(w.t, err)
	return strings.Join(put.Warnings, "\n")
}

// awaitEqual waits until all controllers have the same copy of the cluster and report the condition
// Synced. It returns that copy.
func (g *peerGroup) awaitEqual() (first *v1alpha1.Cluster) {
	g.a.t.Helper()
	g.a.within(3*share.Interval, "all controllers have the same copy", func() bool {
		first, _ = g.a.Cluster("demo")
		return first != nil && !slices.ContainsFunc([]*world{g.a, g.b, g.c}, func(w *world) bool {
			cl, err := w.Cluster("demo")
			return err != nil || cl.UID != first.UID || cl.Generation != first.Generation || hash(cl.Spec) != hash(first.Spec) ||
				!v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterSynced)
		})
	})
	return first
}

func (w *world) awaitNotSynced(reason, says string) {
	w.t.Helper()
	w.within(3*share.Interval, "Synced is false with the reason "+reason, func() bool {
		cl, err := w.Cluster("demo")
		must(w.t, err)
		c := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterSynced)
		return c != nil && c.Reason == reason && strings.Contains(c.Message, says)
	})
}

func (w *world) hasEvent(reason, says string) bool {
	events, err := w.Events("", v1alpha1.ObjectReference{})
	must(w.t, err)
	return slices.ContainsFunc(events.Items, func(e v1alpha1.Event) bool { return e.Reason == reason && strings.Contains(e.Message, says) })
}

func TestChangesReachAllControllers(t *testing.T) {
	peerStory(t, func(t *testing.T, g *peerGroup) {
		g.apply(g.a, 1000)
		if _, err := g.c.Cluster("demo"); err != nil {
			t.Errorf("when apply returns: %v", err)
		}
		must(t, g.b.Stop(t.Context(), "demo", "n3", true))
		if cl := g.awaitEqual(); !cl.Spec.Nodes[2].Stopped {
			t.Error("the stop is lost")
		}
		labelled := g.awaitEqual()
		labelled.Labels = map[string]string{"team": "shop"}
		_, err := g.a.PutCluster(labelled, false)
		must(t, err)
		if cl, _ := g.c.Cluster("demo"); cl.Labels["team"] != "shop" || g.c.hasEvent(v1alpha1.EventConflict, "") {
			t.Errorf("a change of labels: %v", cl.Labels)
		}
		_, err = g.a.PutCluster(g.a.demo(nil), false)
		refused(t, err, v1alpha1.ReasonInvalid, "from several machines to loopback")
	})
}

func TestApplyIsBasedOnTheNewestCopy(t *testing.T) {
	t.Parallel()
	peerStory(t, func(t *testing.T, g *peerGroup) {
		g.cut.Store(peerC, syscall.EHOSTUNREACH)
		g.apply(g.a, 1000)
		if warnings := g.apply(g.a, 2000); !strings.Contains(warnings, peerC+" cannot be reached") {
			t.Errorf("warnings: %s", warnings)
		}
		g.b.awaitNotSynced(v1alpha1.ControllerUnreachable, "--listen "+peerC)
		g.cut.Clear()
		g.apply(g.c, 3000) // controller c does not know the cluster yet
		if cl := g.awaitEqual(); cl.Spec.DedupIDs != 3000 || cl.Generation != 3 {
			t.Errorf("dedupIds %d in generation %d", cl.Spec.DedupIDs, cl.Generation)
		}
		if !g.b.hasEvent(v1alpha1.EventNotSynced, peerC) || !g.b.hasEvent(v1alpha1.EventSynced, peerC) {
			t.Error("events are missing")
		}
		g.cut.Store(peerC, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded})
		g.b.awaitNotSynced(v1alpha1.ControllerUnreachable, "cannot be reached (no response)")
		g.cut.Store(peerC, &tls.CertificateVerificationError{})
		g.b.awaitNotSynced(v1alpha1.EventKeysDiffer, peerC+" has another key")
	})
}

func TestIndependentChangesAreReported(t *testing.T) {
	t.Parallel()
	peerStory(t, func(t *testing.T, g *peerGroup) {
		g.apply(g.a, 1000)
		g.cut.Store(peerC, syscall.EHOSTUNREACH)
		g.apply(g.c, 2000)
		g.apply(g.a, 3000)
		g.cut.Clear()
		if cl := g.awaitEqual(); cl.Spec.DedupIDs != 3000 || !g.c.hasEvent(v1alpha1.EventConflict, "dedupIds changed from 2000 to 3000") {
			t.Errorf("dedupIds is %d, or the event is missing", cl.Spec.DedupIDs)
		}
	})
}

func TestRecreatedClusterReplacesTheDeletedOne(t *testing.T) {
	t.Parallel()
	peerStory(t, func(t *testing.T, g *peerGroup) {
		g.apply(g.a, 1000)
		g.apply(g.a, 2000)
		old := g.awaitEqual()
		g.cut.Store(peerC, syscall.EHOSTUNREACH)
		warnings, err := g.a.DeleteCluster(t.Context(), "demo", true, false)
		if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "n3 is on 192.0.2.3") {
			t.Fatalf("delete: %q, %v", warnings, err)
		}
		g.a.pass(time.Second)
		next := g.demo(g.b, 500)
		_, err = g.b.fake.Start(proc.Spec{Node: "n3"})
		must(t, err)
		_, err = g.b.PutCluster(next, false)
		refused(t, err, v1alpha1.ReasonConflict, "node n3 of the deleted cluster still runs")
		g.b.fake.Exit("n3", 0)
		g.apply(g.b, 500)
		g.cut.Clear()
		if cl := g.awaitEqual(); cl.UID == old.UID || cl.Spec.DedupIDs != 500 || !g.c.hasEvent(v1alpha1.EventDeleting, "removing their data") {
			t.Errorf("uid %s, dedupIds %d", cl.UID, cl.Spec.DedupIDs)
		}
	})
}

func TestClusterOnLoopbackIsNotReplaced(t *testing.T) {
	peerStory(t, func(t *testing.T, g *peerGroup) {
		g.c.apply(nil)
		g.apply(g.a, 1000)
		g.a.awaitNotSynced(v1alpha1.CopyRefused, "its own cluster demo on loopback")
		must(t, g.a.delete("demo", true, false))
		g.a.pass(3 * share.Interval)
		if cl, err := g.c.Cluster("demo"); err != nil || !share.OnLoopback(&cl.Spec) {
			t.Errorf("%+v, %v", cl, err)
		}
	})
}
