package controller

import (
	"context"
	"net"
	"slices"
	"strconv"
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

// clients holds the topic clients that the gateway uses, one per cluster, created on first use.
// When the addresses of a cluster change, the next request gets a new client, and the old one is
// closed after its last use.
type clients struct {
	clock timesvc.Clock
	login access.Login
	key   *clusterkey.Key

	mu sync.Mutex
	of map[string]*sharedClient // by cluster
}

// sharedClient is a topic client that several requests use at the same time. All fields except
// client are guarded by clients.mu.
type sharedClient struct {
	client *client.Client
	nodes  []string
	uses   int
	old    bool // set once it is retired: new requests get another client
}

func (m *clients) dial(ctx context.Context, address string) (net.Conn, error) {
	return access.Dial(net.Dialer{}, m.key.ClientTLS())(ctx, "tcp", address)
}

// take returns the client of a cluster. The caller must call release when it no longer uses the
// client.
func (m *clients) take(cl *v1alpha1.Cluster) (c *client.Client, release func(), err error) {
	var nodes []string
	for _, n := range cl.Spec.Nodes {
		nodes = append(nodes, net.JoinHostPort(n.Host, strconv.Itoa(n.Port)))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	current := m.of[cl.Name]
	if current == nil || !slices.Equal(current.nodes, nodes) {
		c, err := client.New(client.Options{Nodes: nodes, Clock: m.clock, Login: m.login, Dial: m.dial, Stall: clientStall})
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

func (m *clients) release(u *sharedClient) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if u.uses--; u.uses == 0 && u.old {
		_ = u.client.Close()
	}
}

// retire makes sure that the current client of a cluster is not given to new requests. The client
// is closed after its last use.
func (m *clients) retire(cluster string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.retireLocked(cluster)
}

func (m *clients) retireLocked(cluster string) {
	u := m.of[cluster]
	if u == nil {
		return
	}
	delete(m.of, cluster)
	if u.old = true; u.uses == 0 {
		_ = u.client.Close()
	}
}

// close retires all clients.
func (m *clients) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name := range m.of {
		m.retireLocked(name)
	}
}

// Messages implements apiserver.Backend.
func (c *Controller) Messages(cluster string) (*client.Client, func(), error) {
	cl, err := c.pick(cluster)
	if err != nil {
		return nil, nil, err
	}
	if !c.anyExpected(cl) {
		return nil, nil, gateway.NoQuorum("all nodes of cluster %q are stopped; start one with wiberctl start, or all with POST /cluster/start", cl.Name)
	}
	return c.clients.take(cl)
}

// anyExpected reports whether a node of the cluster is running or will be started. If none is, a
// request can fail immediately instead of timing out.
func (c *Controller) anyExpected(cl *v1alpha1.Cluster) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(cl.Spec.Nodes, func(spec v1alpha1.NodeSpec) bool {
		n := c.nodeLocked(key{cl.Name, spec.ID})
		return n.observed.Alive || !spec.Stopped && c.heldLocked(n) == nil && n.observed.Halted == ""
	})
}

// NodeAddr implements apiserver.Backend.
func (c *Controller) NodeAddr(cluster, id string) (string, error) {
	_, spec, err := c.pickNode(cluster, id)
	if err != nil {
		return "", err
	}
	return address(spec, spec.HTTPPort), nil
}
