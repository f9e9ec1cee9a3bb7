package nodeapi

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/config/access"
	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/gateway"
)

// clientStall is how long a topic client waits for a silent node before it tries another one. The
// client gives the node one second less than this to complete a publish. Those three seconds are
// still enough for the nodes to elect a new leader.
const clientStall = 4 * time.Second

// Clients holds the topic clients that the gateway uses, one per cluster, created on first use.
// When the addresses of a cluster change, the next request gets a new client, and the old one is
// closed after its last use. It is safe for concurrent use.
type Clients struct {
	clock timesvc.Clock
	login access.Login
	key   *clusterkey.Key

	mu sync.Mutex
	of map[string]*sharedClient // by cluster
}

// sharedClient is a topic client that several requests use at the same time. All fields except
// client are guarded by Clients.mu.
type sharedClient struct {
	client *client.Client
	nodes  []string
	uses   int
	old    bool // set once it is retired: new requests get another client
}

// NewClients returns Clients that log in with login, and use key for TLS connections.
func NewClients(clock timesvc.Clock, login access.Login, key *clusterkey.Key) *Clients {
	return &Clients{clock: clock, login: login, key: key}
}

func (m *Clients) dial(ctx context.Context, address string) (net.Conn, error) {
	return access.Dial(net.Dialer{}, m.key.ClientTLS())(ctx, "tcp", address)
}

// take returns the client of a cluster. The caller must call release when it no longer uses the
// client. locate returns the address at which a node listens now, or "" if that is unknown. So a
// client follows a change of ports, even if it was retired.
func (m *Clients) take(cl *v1alpha1.Cluster, locate func(id string) string) (c *client.Client, release func(), err error) {
	var nodes []string
	ids := map[string]string{}
	for _, n := range cl.Spec.Nodes {
		nodes = append(nodes, Address(n, n.Port))
		ids[Address(n, n.Port)] = n.ID
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return m.dial(ctx, cmp.Or(locate(ids[address]), address))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	current := m.of[cl.Name]
	if current == nil || !slices.Equal(current.nodes, nodes) {
		c, err := client.New(client.Options{Nodes: nodes, Clock: m.clock, Login: m.login, Dial: dial, Stall: clientStall})
		if err != nil {
			return nil, nil, err
		}
		m.retireLocked(cl.Name)
		current = &sharedClient{client: c, nodes: nodes}
		if m.of == nil {
			m.of = map[string]*sharedClient{}
		}
		m.of[cl.Name] = current
	}
	current.uses++
	return current.client, sync.OnceFunc(func() { m.release(current) }), nil
}

func (m *Clients) release(u *sharedClient) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if u.uses--; u.uses == 0 && u.old {
		_ = u.client.Close()
	}
}

// Retire makes sure that the current client of a cluster is not given to new requests. The client
// is closed after its last use.
func (m *Clients) Retire(cluster string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.retireLocked(cluster)
}

func (m *Clients) retireLocked(cluster string) {
	u := m.of[cluster]
	if u == nil {
		return
	}
	delete(m.of, cluster)
	if u.old = true; u.uses == 0 {
		_ = u.client.Close()
	}
}

// Close retires all clients.
func (m *Clients) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.of {
		m.retireLocked(name)
	}
}

// Messages implements apiserver.Backend.
func (b *Backend) Messages(cluster string) (*client.Client, func(), error) {
	cl, err := b.router.clusters.Pick(cluster)
	if err != nil {
		return nil, nil, err
	}
	// If no node runs or will be started, fail at once instead of timing out.
	if !slices.ContainsFunc(b.router.clusters.Nodes(cl), func(n Node) bool { return n.Expected }) {
		return nil, nil, gateway.NoQuorum("all nodes of cluster %q are stopped; start one with wiberctl start, or all with POST /cluster/start", cl.Name)
	}
	return b.clients.take(cl, func(id string) string { return b.router.clientAddr(cl.Name, id) })
}

// clientAddr returns the address of a node's client port, or "" if it is unknown. For a node that was
// removed, or is not ready because it joins or leaves, it returns that of a ready node. So a client
// continues even if none of the nodes for which it was created remains.
func (o *Router) clientAddr(cluster, id string) (addr string) {
	cl, err := o.clusters.Pick(cluster)
	if err != nil || id == "" {
		return ""
	}
	other := ""
	for _, n := range o.clusters.Nodes(cl) {
		switch {
		case n.ID == id && (n.Ready || !n.Changing):
			return n.ClientAddr
		case n.ID == id:
			addr = n.ClientAddr
		case n.Ready && other == "":
			other = n.ClientAddr
		}
	}
	return cmp.Or(other, addr)
}
