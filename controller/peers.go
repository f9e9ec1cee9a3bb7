package controller

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// The peers of a controller are the controllers on the other machines of a cluster. A controller
// expects a peer at the host of each node, on the same port on which it listens itself. In an
// exchange, it gets the peer's copy of the Cluster object and, if necessary, sends its own. So two
// controllers stay in agreement even if only one of them can reach the other.

const (
	// shareEvery is the interval between exchanges while nothing changes.
	shareEvery = 2 * time.Second
	// shareTimeout is how long a peer has to respond.
	shareTimeout = 2 * time.Second
)

// peerClient sends requests to other controllers.
type peerClient interface {
	// Exchange sends this controller's copy of a cluster and returns the peer's.
	Exchange(ctx context.Context, addr, cluster string, mine v1alpha1.Shared) (apiserver.Exchange, error)
}

// peer is another controller, with the outcome of the last exchange.
type peer struct {
	addr string
	// reason is empty if both controllers have the same copy. Otherwise it becomes the Reason of
	// the cluster's Synced condition, and problem tells the user what is wrong and what to do.
	reason, problem string
}

func (p peer) unreachable() bool { return p.reason == v1alpha1.ControllerUnreachable }

// syncState is the outcome of the last exchanges about one generation of a cluster.
type syncState struct {
	generation int64
	peers      []peer
}

// runShare exchanges the copies of all clusters with the peers until ctx ends. It does so after
// each change, and also at intervals of shareEvery.
func (c *Controller) runShare(ctx context.Context) {
	ticker := c.clock.NewTicker(shareEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		case <-c.sharec:
		}
		c.shareAll(ctx)
	}
}

// shareSoon starts the next round of exchanges early.
func (c *Controller) shareSoon() {
	select {
	case c.sharec <- struct{}{}:
	default:
	}
}

func (c *Controller) shareAll(ctx context.Context) {
	clusters, err := c.pickClusters("")
	if err != nil {
		c.log.Error("cannot list the clusters", "err", err)
	}
	var wg sync.WaitGroup
	for _, cl := range clusters {
		wg.Go(func() {
			peers, isMember := c.peersOf(&cl.Spec)
			c.exchangeAll(ctx, cl.Name, peers)
			if ctx.Err() == nil {
				c.countVotes(&cl, peers)
				c.reportPeers(&cl, expected(peers, isMember))
			}
		})
	}
	wg.Wait()
}

// changeShared calls change, a function that applies or deletes the cluster with the given name and
// spec. Before the call, it gets the peers' copies, so that the change is based on the newest copy.
// After the call, it sends the changed copy to the peers. It returns the peers that should be
// reported to the user (see the function expected), each with the outcome of its exchange.
func (c *Controller) changeShared(name string, spec *v1alpha1.ClusterSpec, change func() error) ([]peer, error) {
	peers, isMember := c.peersOf(spec)
	c.exchangeAll(c.ctx, name, peers)
	if err := change(); err != nil {
		return nil, err
	}
	c.exchangeAll(c.ctx, name, peers)
	return expected(peers, isMember), nil
}

// problems returns a message for each peer whose copy may differ from this controller's.
func problems(peers []peer) (texts []string) {
	for _, p := range peers {
		if p.reason != "" {
			texts = append(texts, p.problem)
		}
	}
	return texts
}

// peerAddr returns the address of the controller on a node's machine.
func (c *Controller) peerAddr(n v1alpha1.NodeSpec) string {
	_, port, _ := net.SplitHostPort(c.o.Listen)
	return net.JoinHostPort(n.Host, port)
}

// peersOf returns the peers for the cluster with this spec. isMember reports whether a node of that
// cluster belongs on this machine.
func (c *Controller) peersOf(spec *v1alpha1.ClusterSpec) (peers []peer, isMember bool) {
	if onLoopback(spec) {
		return nil, true
	}
	for _, n := range spec.Nodes {
		p := peer{addr: c.peerAddr(n)}
		if c.isHere(n) {
			isMember = true
		} else if !slices.Contains(peers, p) {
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
func (c *Controller) exchangeAll(ctx context.Context, name string, peers []peer) {
	var wg sync.WaitGroup
	for i, p := range peers {
		if !p.unreachable() {
			wg.Go(func() { peers[i] = c.exchange(ctx, name, p.addr) })
		}
	}
	wg.Wait()
}

func (c *Controller) exchange(ctx context.Context, name, addr string) peer {
	failed := func(reason, format string, args ...any) peer {
		return peer{addr, reason, fmt.Sprintf("the controller at "+format, append([]any{addr}, args...)...)}
	}
	mine, err := c.shared(name)
	if err != nil {
		return failed(v1alpha1.CopyRefused, "%s was not contacted: %v", err)
	}
	send := func(s v1alpha1.Shared) (apiserver.Exchange, error) {
		ctx, cancel := context.WithTimeout(ctx, shareTimeout)
		defer cancel()
		return c.o.peers.Exchange(ctx, addr, name, s)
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
	case err != nil:
		return failed(v1alpha1.ControllerUnreachable, `%s cannot be reached (%s) and gets all changes when it is back; to start it, run "wiberctl controller -d --listen %s --key-file FILE" on its machine`, whyUnreachable(err), addr)
	}
	switch err := c.merge(name, theirs.Shared); {
	case errors.As(err, new(otherClusterError)):
		return failed(v1alpha1.OtherCluster, "%s does not belong with this one: %v", err)
	case err != nil:
		return failed(v1alpha1.CopyRefused, "%s has settings that this one cannot use: %v", err)
	}
	if theirs.Refused != "" {
		return failed(v1alpha1.CopyRefused, "%s cannot use the settings: %s", theirs.Refused)
	}
	return peer{addr: addr}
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

// reportPeers stores the outcome of a round of exchanges, and records an event for each peer whose
// state has changed. cl is the cluster as it was when the round began.
func (c *Controller) reportPeers(cl *v1alpha1.Cluster, peers []peer) {
	k := key{cluster: cl.Name}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now, err := c.cluster(cl.Name); err != nil || now.Generation != cl.Generation || now.DeletionTimestamp != nil {
		return // the outcome is out of date
	}
	before := c.synced[cl.Name]
	if before.generation == cl.Generation && slices.Equal(before.peers, peers) {
		return
	}
	c.synced[cl.Name] = syncState{cl.Generation, peers}
	c.queue.Add(k)
	reasons := map[string]string{}
	for _, p := range before.peers {
		reasons[p.addr] = p.reason
	}
	for _, p := range peers {
		switch p.reason {
		case reasons[p.addr]:
		case "":
			c.events.Normal(k.cluster, k.node, v1alpha1.EventSynced, "the controller at %s has the same settings again", p.addr)
		default:
			c.events.Warning(k.cluster, k.node, v1alpha1.EventNotSynced, "%s", p.problem)
		}
	}
}

// setSynced updates the Synced condition in the status of a cluster.
func (c *Controller) setSynced(cl *v1alpha1.Cluster) {
	c.mu.Lock()
	state := c.synced[cl.Name]
	c.mu.Unlock()
	conditions := &cl.Status.Conditions
	if len(state.peers) == 0 {
		*conditions = slices.DeleteFunc(*conditions, func(c v1alpha1.Condition) bool { return c.Type == v1alpha1.ClusterSynced })
		return
	}
	if i := slices.IndexFunc(state.peers, func(p peer) bool { return p.reason != "" }); i >= 0 {
		c.setCondition(conditions, state.generation, v1alpha1.ClusterSynced, v1alpha1.ConditionFalse, state.peers[i].reason, strings.Join(problems(state.peers), "; "))
		return
	}
	message := fmt.Sprintf("%d controllers have the same settings", len(state.peers)+1)
	c.setCondition(conditions, state.generation, v1alpha1.ClusterSynced, v1alpha1.ConditionTrue, "Synced", message)
}

// httpPeers is the peerClient for production.
type httpPeers struct{ *nodeapi.HTTP }

func (h httpPeers) Exchange(ctx context.Context, addr, cluster string, mine v1alpha1.Shared) (apiserver.Exchange, error) {
	var body json.RawMessage
	with := *h.HTTP
	with.Header = http.Header{}
	apiserver.WriteClusterIDs(with.Header, mine.IDs)
	header, err := with.Do(ctx, http.MethodPost, addr, apiserver.SharePath, url.Values{"cluster": {cluster}}, mine, &body)
	if err != nil {
		return apiserver.Exchange{}, err
	}
	theirs, err := apiserver.DecodeExchange(body)
	if err == nil {
		theirs.IDs, err = apiserver.ReadClusterIDs(header)
	}
	if err != nil {
		return theirs, &nodeapi.Error{Message: err.Error()}
	}
	return theirs, nil
}

// newHTTPPeers returns a peerClient whose requests have "localhost" in the Host header. A
// controller rejects host names that it does not know, and one that has no cluster yet does not
// know the name under which the others reach its machine.
func newHTTPPeers(login access.Login, config *tls.Config) httpPeers {
	h := nodeapi.NewHTTP(login, config)
	h.Host = "localhost"
	return httpPeers{h}
}
