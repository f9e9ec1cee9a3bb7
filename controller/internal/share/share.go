// Package share keeps the controllers of a cluster on several machines in agreement about its
// Cluster object. It is not a consensus protocol: plan.Merge picks one of two copies, and the
// controller decides whether it can use that copy.
//
// The peers of a controller are the controllers on the other machines of a cluster. A controller
// expects a peer at the host of each node, on the same port on which it listens itself. In an
// exchange, it gets the peer's copy of the Cluster object and, if necessary, sends its own. So two
// controllers stay in agreement even if only one of them can reach the other.
//
// Invariants, which the tests of package controller check:
//   - A change starts from the newest copy that can be reached.
//   - The copy of another cluster with the same name is not used.
//   - A cluster on loopback is neither sent nor replaced.
//
// Start reading at Exchanger.exchange and Exchanger.merge.
package share

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

const (
	// Interval is the interval between exchanges while nothing changes.
	Interval = 2 * time.Second
	// Timeout is how long a peer has to respond.
	Timeout = 2 * time.Second
)

// Machine is the controller of this machine. Its methods are called concurrently.
type Machine interface {
	// IsHere reports whether a node's host is an address of this machine.
	IsHere(n v1alpha1.NodeSpec) bool
	// IsElsewhere reports whether a node was last located on another machine.
	IsElsewhere(cl *v1alpha1.Cluster, n v1alpha1.NodeSpec) bool
	// Serves reports whether a node of the cluster is ready on this machine.
	Serves(cluster string) bool
	// Take stores another controller's copy of a cluster, with its cluster ids, or returns why it
	// cannot be used. deleted has the merged tombstones. Options.ApplyMu is held.
	Take(cl *v1alpha1.Cluster, ids v1alpha1.ClusterIDs, deleted []v1alpha1.Tombstone) error
	// Delete starts to delete a cluster that was deleted on another machine. Options.ApplyMu is held.
	Delete(cluster string, withData bool) error
	// Changed is called when the result of Exchanger.Synced or Outvoted.Problem has changed. It must
	// not block or call the Exchanger.
	Changed(cluster string)
}

// Options configure an Exchanger. All fields are required.
type Options struct {
	// Listen is the address of this controller's API, and State is its state folder.
	Listen, State string
	Machine       Machine
	// ApplyMu is the controller's lock for creating, changing and deleting clusters.
	ApplyMu sync.Locker
	// Outvoted is updated after each round of exchanges.
	Outvoted *Outvoted
	Client   Client
	Store    *store.Store
	Folders  *datadir.Folders
	Events   *recorder.Recorder
	Clock    timesvc.Clock
	Logger   *slog.Logger
}

// Exchanger exchanges the clusters of one controller with its peers. It is safe for concurrent use.
// It has one goroutine per peer during an exchange, and holds no lock during a request.
type Exchanger struct {
	o     Options
	wakec chan struct{} // wakes Run

	mu     sync.Mutex
	synced map[string]syncState // by cluster name
}

// New returns an Exchanger. It sends nothing until Run, Round or Change is called.
func New(o Options) *Exchanger {
	return &Exchanger{o: o, wakec: make(chan struct{}, 1), synced: map[string]syncState{}}
}

// peer is another controller, with the outcome of the last exchange.
type peer struct {
	addr string
	// reason is empty if both controllers have the same copy. Otherwise it becomes the Reason of
	// the cluster's Synced condition, and problem tells the user what is wrong and what to do.
	reason, problem string
	// leaving is set if the spec lists none of the nodes on its machine.
	leaving bool
}

func (p peer) unreachable() bool { return p.reason == v1alpha1.ControllerUnreachable }

// Run exchanges the copies of all clusters with the peers until ctx ends. It does so after
// each change, and also at intervals of Interval.
func (x *Exchanger) Run(ctx context.Context) {
	ticker := x.o.Clock.NewTicker(Interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		case <-x.wakec:
		}
		x.Round(ctx)
	}
}

// Soon starts the next round of exchanges early.
func (x *Exchanger) Soon() {
	select {
	case x.wakec <- struct{}{}:
	default:
	}
}

// Round exchanges the copies of all clusters once.
func (x *Exchanger) Round(ctx context.Context) {
	clusters, _, err := store.List[v1alpha1.Cluster](x.o.Store, v1alpha1.KindCluster, "")
	if err != nil {
		x.o.Logger.Error("cannot list the clusters", "err", err)
	}
	var wg sync.WaitGroup
	for _, cl := range clusters {
		wg.Go(func() {
			peers, isMember := x.peersOf(cl.Spec.Nodes, cl.Leaving())
			x.exchangeAll(ctx, cl.Name, peers)
			if ctx.Err() == nil {
				x.countVotes(&cl, peers)
				x.reportPeers(&cl, expected(peers, isMember))
			}
		})
	}
	wg.Wait()
}

// Change calls change, a function that applies or deletes the cluster with the given name and
// spec. Before the call, it gets the peers' copies, so that the change is based on the newest copy.
// After the call, it sends the changed copy to the peers. They include the machines of nodes that the
// change removes.
func (x *Exchanger) Change(ctx context.Context, name string, spec *v1alpha1.ClusterSpec, change func() error) (Outcome, error) {
	var leaving []v1alpha1.NodeSpec
	if old, _ := x.cluster(name); old != nil { // if the store fails, so does the change
		for _, n := range old.AllNodes() {
			if _, listed := spec.Node(n.ID); !listed && !n.IsLoopback() {
				leaving = append(leaving, n)
			}
		}
	}
	peers, isMember := x.peersOf(spec.Nodes, leaving)
	x.exchangeAll(ctx, name, peers)
	if err := change(); err != nil {
		return Outcome{}, err
	}
	x.exchangeAll(ctx, name, peers)
	return Outcome{x.o.Listen, expected(peers, isMember)}, nil
}

// peerAddr returns the address of the controller on a node's machine. listen is the address of
// this one.
func peerAddr(listen string, n v1alpha1.NodeSpec) string {
	_, port, _ := net.SplitHostPort(listen)
	return net.JoinHostPort(n.Host, port)
}

// peersOf returns the peers for the cluster with these nodes. isMember reports whether a node of that
// cluster belongs on this machine.
func (x *Exchanger) peersOf(listed, leaving []v1alpha1.NodeSpec) (peers []peer, isMember bool) {
	nodes := slices.Concat(listed, leaving)
	if slices.ContainsFunc(nodes, v1alpha1.NodeSpec.IsLoopback) {
		return nil, true
	}
	for i, n := range nodes {
		p := peer{addr: peerAddr(x.o.Listen, n), leaving: i >= len(listed)}
		if x.o.Machine.IsHere(n) {
			isMember = true
		} else if !slices.ContainsFunc(peers, func(other peer) bool { return other.addr == p.addr }) {
			peers = append(peers, p)
		}
	}
	return peers, isMember
}

// expected returns the peers whose state should be reported to the user. Normally that is all of
// them. It returns none if this machine has no node of the cluster (isMember is false) and no peer
// can be reached. The nodes then probably run without controllers, as on Kubernetes.
func expected(peers []peer, isMember bool) []peer {
	if isMember || slices.ContainsFunc(peers, func(p peer) bool { return !p.unreachable() }) {
		return peers
	}
	return nil
}

// exchangeAll exchanges copies of a cluster with all peers at the same time, and stores each
// outcome in the slice peers. It skips a peer that is already marked as unreachable.
func (x *Exchanger) exchangeAll(ctx context.Context, name string, peers []peer) {
	var wg sync.WaitGroup
	for i, p := range peers {
		if !p.unreachable() {
			wg.Go(func() { peers[i] = x.exchange(ctx, name, p) })
		}
	}
	wg.Wait()
}

func (x *Exchanger) exchange(ctx context.Context, name string, p peer) peer {
	addr := p.addr
	failed := func(reason, format string, args ...any) peer {
		return peer{addr, reason, fmt.Sprintf("the controller at "+format, append([]any{addr}, args...)...), p.leaving}
	}
	mine, err := x.Copy(name)
	if err != nil {
		return failed(v1alpha1.CopyRefused, "%s was not contacted: %v", err)
	}
	send := func(s v1alpha1.Shared) (apiserver.Exchange, error) {
		ctx, cancel := context.WithTimeout(ctx, Timeout)
		defer cancel()
		return x.o.Client.Exchange(ctx, addr, name, s)
	}
	// Look before sending, because a controller of 0ee8579d merges even an unrelated copy.
	theirs, err := send(v1alpha1.Shared{})
	if err == nil && !plan.Unrelated(mine, theirs.Shared) && hasNews(mine, theirs.Shared) {
		theirs, err = send(mine)
	}
	response, responded := errors.AsType[*nodeapi.Error](err)
	switch {
	case errors.As(err, new(*tls.CertificateVerificationError)), responded && response.Status == http.StatusUnauthorized:
		return failed(v1alpha1.EventKeysDiffer, `%s has another key; use the same key file on all machines: run "wiberctl down" where it is wrong, then "wiberctl controller -d --listen ADDRESS --key-file FILE"`)
	case responded:
		return failed(v1alpha1.CopyRefused, "%s cannot exchange settings with this one: %v", err)
	case err != nil && p.leaving:
		return failed(v1alpha1.ControllerUnreachable, "%s, whose nodes are leaving, cannot be reached (%s); a majority of the nodes can remove them without it", whyUnreachable(err))
	case err != nil:
		return failed(v1alpha1.ControllerUnreachable, `%s cannot be reached (%s) and gets all changes when it is back; to start it, run "wiberctl controller -d --listen %s --key-file FILE" on its machine`, whyUnreachable(err), addr)
	}
	switch err := x.merge(name, theirs.Shared); {
	case errors.As(err, new(otherClusterError)):
		return failed(v1alpha1.OtherCluster, "%s does not belong with this one: %v", err)
	case err != nil:
		return failed(v1alpha1.CopyRefused, "%s has settings that this one cannot use: %v", err)
	}
	if theirs.Refused != "" {
		return failed(v1alpha1.CopyRefused, "%s cannot use the settings: %s", theirs.Refused)
	}
	return peer{addr: addr, leaving: p.leaving}
}

func whyUnreachable(err error) string {
	switch {
	case errors.As(err, new(*net.DNSError)):
		return "its name cannot be resolved"
	case nodeapi.TimedOut(err):
		return "no response"
	}
	return nodeapi.Briefly(err)
}
