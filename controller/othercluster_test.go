package controller

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/share"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode/vfs"
	nodestore "github.com/wiber/wiber/topics/store"
)

const oldID, newID = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"

// trustingPeers stands for the controllers of the other machines. Like those of 0ee8579d, they merge
// every copy that they get. They cannot be reached while they have no copy.
type trustingPeers struct {
	mu   sync.Mutex
	copy *v1alpha1.Shared
}

func (p *trustingPeers) Exchange(_ context.Context, _, _ string, sent v1alpha1.Shared) (apiserver.Exchange, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.copy == nil {
		return apiserver.Exchange{}, syscall.EHOSTUNREACH
	}
	before := *p.copy
	if plan.Merge(before, sent).Take {
		p.copy.Cluster = sent.Cluster
	}
	return apiserver.Exchange{Shared: before}, nil
}

func (p *trustingPeers) set(s v1alpha1.Shared) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.copy = &s
}

func (p *trustingPeers) uid() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.copy.Cluster.UID
}

// firstMachineStory runs f with the controller of n1, in a cluster with one node on each machine.
func firstMachineStory(t *testing.T, f func(t *testing.T, w *world, peers *trustingPeers)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, peers := newWorld(t), new(trustingPeers)
		w.options = func(o *Options) {
			o.peers = peers
			o.ownAddress = func(_ context.Context, host string) (string, error) {
				if host != machineAddress(0) {
					return "", nil
				}
				return host, nil
			}
		}
		w.begin()
		defer func() { w.stop() }()
		f(t, w, peers)
	})
}

// join gives n1 the folder of a member of the cluster with this id, and returns the folder.
func (w *world) join(clusterID string) string {
	dir := filepath.Join(w.dir, "data", "n1")
	must(w.t, os.MkdirAll(dir, 0o700))
	meta, err := nodestore.OpenMeta(vfs.OS{}, filepath.Join(dir, "node.json"))
	must(w.t, err)
	identity := member.Identity{Node: "n1", Member: &member.Membership{Cluster: "demo", ClusterID: clusterID}}
	must(w.t, meta.Update(map[string]any{"identity": identity}))
	return dir
}

func keepHundred(c *v1alpha1.Cluster) {
	c.Spec.Retention.Messages = 100
	c.Spec.Access = []v1alpha1.AccessRule{{Name: "former", Read: v1alpha1.Patterns{"*"}}}
}

// otherCopy returns the copy of another controller. An empty clusterID stands for one of 0ee8579d.
func (w *world) otherCopy(uid string, generation int64, clusterID string, change func(*v1alpha1.Cluster)) v1alpha1.Shared {
	s := v1alpha1.Shared{Cluster: w.demo(spread(change))}
	s.Cluster.UID, s.Cluster.Generation = uid, generation
	if clusterID != "" {
		s.IDs = map[string]v1alpha1.ClusterIDs{uid: {First: clusterID, Current: clusterID}}
	}
	return s
}

func TestReturningMachineChangesNothing(t *testing.T) {
	for name, returning := range map[string]func(w *world, uid string) v1alpha1.Shared{
		"newer settings":           func(w *world, _ string) v1alpha1.Shared { return w.otherCopy("old", 5, oldID, keepHundred) },
		"a controller without ids": func(w *world, _ string) v1alpha1.Shared { return w.otherCopy("old", 5, "", keepHundred) },
		"the uid survived a purge": func(w *world, uid string) v1alpha1.Shared { return w.otherCopy(uid, 5, oldID, keepHundred) },
		"a deletion of the old data": func(w *world, uid string) v1alpha1.Shared {
			s := w.otherCopy(uid, 5, oldID, nil)
			s.Cluster, s.Deleted = nil, plan.AddTombstone(nil, uid, true)
			return s
		},
	} {
		t.Run(name, func(t *testing.T) {
			firstMachineStory(t, func(t *testing.T, w *world, peers *trustingPeers) {
				w.apply(spread(nil))
				dir := w.join(newID)
				before, err := w.Cluster("demo")
				must(t, err)
				theirs := returning(w, before.UID)
				answer, err := w.Exchange("demo", theirs)
				must(t, err)
				peers.set(theirs)
				w.pass(2 * share.Interval)
				cl, err := w.Cluster("demo")
				must(t, err)
				if cl.UID != before.UID || hash(cl.Spec) != hash(before.Spec) || !datadir.Exists(filepath.Join(dir, "node.json")) {
					t.Fatalf("uid %s, retention %v, access %v", cl.UID, cl.Spec.Retention, cl.Spec.Access)
				}
				if answer.Cluster != nil || !strings.Contains(answer.Refused, "different clusters named demo") {
					t.Errorf("the answer is %+v", answer)
				}
				w.awaitNotSynced(v1alpha1.OtherCluster, "10.0.0.3:8080")
			})
		})
	}
}

func TestReturningMachineKeepsItsDataAndSaysWhatToDo(t *testing.T) {
	firstMachineStory(t, func(t *testing.T, w *world, peers *trustingPeers) {
		w.apply(spread(nil))
		w.apply(spread(keepHundred))
		dir := w.join(oldID)
		w.pass(2 * share.Interval)
		w.stop()
		w.nodes.set(func() { w.nodes.unready["n1"] = "no leader" })
		peers.set(w.otherCopy("new", 1, "", nil))
		w.begin()
		w.pass(2 * share.Interval)
		if peers.uid() != "new" {
			t.Fatal("the other controllers have taken the old settings")
		}
		cl, err := w.Cluster("demo")
		must(t, err)
		ready := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterReady)
		if ready.Reason != v1alpha1.OtherCluster || !strings.Contains(ready.Message, "wiberctl down") || !strings.Contains(ready.Message, dir) || !datadir.Exists(dir) {
			t.Errorf("Ready: %+v", ready)
		}
		guard := access.New(access.Options{List: &w.permissions.list, Passwords: func(string) string { return "pw" }})
		if former, _ := guard.LogIn("former", "pw", ""); former.MayRead("orders") {
			t.Error("the old permissions give access to the new cluster")
		}

		// An empty node would join the new cluster, and apply the old retention to its topics.
		must(t, os.RemoveAll(dir))
		starts := w.starts("n1")
		w.fake.Exit("n1", 1)
		w.pass(10 * time.Second)
		if w.starts("n1") != starts || !w.hasEvent(v1alpha1.EventStartFailed, "another cluster named demo") {
			t.Errorf("n1 was started %d times without its data", w.starts("n1")-starts)
		}

		// If it has joined all the same, the settings are still those of the old cluster.
		w.join(newID)
		peers.set(w.otherCopy("new", 1, newID, nil))
		if w.pass(2 * share.Interval); peers.uid() != "new" {
			t.Error("the other controllers have taken the old settings after n1 joined")
		}
	})
}

func TestControllerWithoutStateTakesOnlyTheSettingsOfItsData(t *testing.T) {
	firstMachineStory(t, func(t *testing.T, w *world, _ *trustingPeers) {
		dir := w.join(newID)
		answer, err := w.Exchange("demo", w.otherCopy("old", 5, oldID, keepHundred))
		must(t, err)
		if _, err := w.Cluster("demo"); err == nil || !strings.Contains(answer.Refused, dir) {
			t.Fatalf("the old settings were taken; refused: %q", answer.Refused)
		}
		// A copy that was restored from a file has a new uid, but belongs to the same cluster.
		for i, uid := range []string{"new", "restored"} {
			answer, err = w.Exchange("demo", w.otherCopy(uid, int64(i+1), newID, func(c *v1alpha1.Cluster) { c.Spec.DedupIDs = 1000 + i }))
			must(t, err)
			if cl, err := w.Cluster("demo"); err != nil || cl.UID != uid {
				t.Errorf("the copy %s was not taken: %v, %q", uid, err, answer.Refused)
			}
		}
	})
}
