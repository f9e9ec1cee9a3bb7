package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// helloTimeout is how long to wait for the greeting that a node sends on a new connection. It also
// limits other short exchanges, such as a login.
const helloTimeout = 3 * time.Second

// nodesFlag adds --nodes.
func nodesFlag(cmd *cobra.Command) {
	cmd.Flags().String(config.Nodes, "", "client `addresses` of the nodes, as host:port,…, to use instead of asking the controller")
}

// dial returns a client for the addresses in --nodes or, by default, for the nodes that the
// controller lists. If node is set, the client is given only that node. The second result is a helper
// that can tell the user why a response is slow.
func (a *app) dial(ctx context.Context, node string, options client.Options) (*client.Client, *quiet, error) {
	addresses, err := a.addresses(ctx, node)
	if err != nil {
		return nil, nil, err
	}
	c, err := a.client(addresses, options)
	return c, &quiet{app: a, client: c, addresses: addresses}, err
}

// connect is the dial function for all connections of wiberctl, except those to https:// URLs. It
// uses plain text on loopback, and TLS everywhere else.
func (a *app) connect(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := a.connectTCP(ctx, network, address)
	if err != nil || access.OnLoopback(conn) {
		return conn, err
	}
	trust, err := a.trust()
	if err != nil {
		conn.Close()
		return nil, &access.SettingError{Err: err}
	}
	conn, err = access.StartTLS(ctx, conn, address, trust.config)
	return conn, trust.explain(err)
}

// connectTCP opens a connection without TLS.
//
// wiberctl may later log in with a password that it derives from the cluster's key. In that case,
// another local user must not be able to capture the password. So connectTCP accepts a server on
// loopback only if the server runs as the owner of the key file, as the current user or as root.
func (a *app) connectTCP(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: 30 * time.Second}
	owner, ok := a.keyOwner()
	if !ok {
		return dialer.DialContext(ctx, network, address)
	}
	conn, err := access.DialOwner(dialer, owner)(ctx, network, address)
	if errors.As(err, new(*access.OwnerError)) {
		return nil, fmt.Errorf("%w, who does not own the cluster in this folder; to use that user's cluster, set WIBER_LOGIN=NAME:PASSWORD", err)
	}
	return conn, err
}

// keyOwner returns the user who owns the key file. ok is false if wiberctl will not use the key,
// either because a password is configured or because the file cannot be opened. Both are typical
// when the cluster belongs to another user. keyOwner does not report invalid settings; the method
// login does that if a password is needed.
func (a *app) keyOwner() (uid int, ok bool) {
	if login, err := a.settings.Login(); err == nil && login != "" {
		return 0, false
	}
	path, err := a.clientKeyFile()
	if err != nil {
		return os.Geteuid(), true
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return os.Geteuid(), true
	}
	return int(st.Sys().(*syscall.Stat_t).Uid), true
}

func (a *app) addresses(ctx context.Context, node string) ([]string, error) {
	given, err := a.settings.Nodes()
	if err != nil {
		return nil, err
	}
	if len(given) == 0 {
		return a.listedAddresses(ctx, node)
	}
	if node == "" {
		return given, nil
	}
	var errs []error
	for _, address := range given {
		hello, err := a.greet(ctx, address)
		if errors.As(err, new(*access.SettingError)) {
			return nil, err
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if hello.Node == node {
			return []string{address}, nil
		}
		errs = append(errs, fmt.Errorf("%s is node %s", address, hello.Node))
	}
	return nil, fmt.Errorf("none of the addresses in --nodes is node %s: %w", node, joinFailures(errs))
}

// joinFailures combines the errors of several nodes. If one of them is about the password, the
// certificate or a setting, it returns only that one, because the other nodes would repeat it.
func joinFailures(errs []error) error {
	if i := slices.IndexFunc(errs, isLockedOut); i >= 0 {
		return errs[i]
	}
	return errors.Join(errs...)
}

// listedNodes returns the nodes of the chosen cluster, with the ports on which they listen now. It asks
// the controller or, if that is not running, looks for the nodes that it has left.
func (a *app) listedNodes(ctx context.Context) ([]v1alpha1.Node, error) {
	nodes, _, err := a.findNodes(ctx)
	return nodes, err
}

// findNodes is like listedNodes, and also reports whether the controller is not running.
func (a *app) findNodes(ctx context.Context) (nodes []v1alpha1.Node, orphaned bool, err error) {
	nodes, err = apiclient.List[v1alpha1.Node](ctx, a.controller(), "nodes", nil)
	if errors.Is(err, syscall.ECONNREFUSED) {
		if nodes = a.orphanedNodes(ctx); nodes != nil {
			orphaned, err = true, nil
		}
	}
	if errors.As(err, new(*apiclient.UnreachableError)) {
		return nil, false, fmt.Errorf("%w\nTo use the cluster without a controller, specify its nodes: --nodes 127.0.0.1:9101,127.0.0.1:9102,127.0.0.1:9103", err)
	}
	if err != nil {
		return nil, false, err
	}
	nodes, err = nodesOfOneCluster(nodes)
	for i := range nodes {
		nodes[i].Spec.NodeSpec = nodes[i].Listening()
	}
	return nodes, orphaned, err
}

// nodesOfOneCluster returns a copy of the nodes of the only cluster, or of the one named default.
func nodesOfOneCluster(nodes []v1alpha1.Node) ([]v1alpha1.Node, error) {
	byCluster := map[string][]v1alpha1.Node{}
	for _, n := range nodes {
		byCluster[n.Namespace] = append(byCluster[n.Namespace], n)
	}
	switch {
	case len(nodes) == 0:
		return nil, errors.New(`there are no nodes: create a cluster first, with "wiberctl up" or "wiberctl apply -f FILE"`)
	case len(byCluster) == 1:
		return byCluster[nodes[0].Namespace], nil
	case byCluster[manifests.DefaultCluster] != nil:
		return byCluster[manifests.DefaultCluster], nil
	}
	return nil, fmt.Errorf("there are several clusters: choose one with --cluster %s", strings.Join(slices.Sorted(maps.Keys(byCluster)), "|"))
}

// listedAddresses returns the client addresses of listedNodes.
func (a *app) listedAddresses(ctx context.Context, node string) ([]string, error) {
	nodes, orphaned, err := a.findNodes(ctx)
	if err != nil {
		return nil, err
	}
	if orphaned {
		a.warn([]string{fmt.Sprintf(`the controller at %s is not running; using the nodes of cluster %s directly ("wiberctl controller -d" starts it)`, a.controller().Base, nodes[0].Namespace)})
	}
	addresses := nodeAddresses(nodes, node)
	if len(addresses) == 0 {
		return nil, apiclient.NotFound(v1alpha1.KindNode, node)
	}
	return addresses, nil
}

// nodeAddresses returns the client addresses of all nodes, or of the named one if name is set.
// Running nodes that are not leaving come first. Apart from that the order is random, to spread
// clients over the nodes.
func nodeAddresses(nodes []v1alpha1.Node, name string) []string {
	var running, others []string
	for _, i := range rand.Perm(len(nodes)) {
		n := &nodes[i]
		address := net.JoinHostPort(n.Spec.Host, strconv.Itoa(n.Spec.Port))
		switch {
		case name != "" && n.Name != name:
		case n.Status.Phase == v1alpha1.NodeRunning && !isIn(n, v1alpha1.MembershipLeaving):
			running = append(running, address)
		default:
			others = append(others, address)
		}
	}
	return append(running, others...)
}

// nodeAt returns the node at an address from --nodes, which config has validated. The flag gives
// only the client port, so the Kafka and HTTP ports are assumed to be at their default distance.
func nodeAt(address string) v1alpha1.NodeSpec {
	host, digits, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(digits)
	return v1alpha1.NodeSpec{ID: address, Host: host, Port: port, HTTPPort: port + v1alpha1.HTTPPortOffset, KafkaPort: port + v1alpha1.KafkaPortOffset}
}

// nodesAt is like nodeAt. But if the environment has both the nodes and a controller, as under
// "wiberctl run", the ports are those that the controller lists.
func (a *app) nodesAt(ctx context.Context, addresses []string) (nodes []v1alpha1.NodeSpec) {
	var listed []v1alpha1.Node
	if a.settings.From(config.Nodes) == "WIBER_NODES" && a.settings.From(config.Server) == "WIBER_SERVER" {
		ctx, cancel := context.WithTimeout(ctx, helloTimeout)
		defer cancel()
		listed, _ = a.listedNodes(ctx) // the nodes must work without it
	}
	for _, address := range addresses {
		n := nodeAt(address)
		if i := slices.IndexFunc(listed, func(l v1alpha1.Node) bool { return l.Spec.Host == n.Host && l.Spec.Port == n.Port }); i >= 0 {
			n.HTTPPort, n.KafkaPort = listed[i].Spec.HTTPPort, listed[i].Spec.KafkaPort
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// greet connects to a node and returns its greeting. An error has the address and a short cause.
func (a *app) greet(ctx context.Context, address string) (wire.Hello, error) {
	limited, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	conn, err := a.connect(limited, "tcp", address)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		return wire.Hello{}, fmt.Errorf("%s: no response", address)
	}
	if err != nil {
		return wire.Hello{}, fmt.Errorf("%s: %w", address, apiclient.RootCause(err))
	}
	defer conn.Close()
	stop := context.AfterFunc(limited, func() { conn.Close() })
	defer stop()
	var reply wire.Reply
	switch err = wire.NewReplyReader(conn, 0).Next(&reply); {
	case err == nil && reply.Kind == wire.KindHello:
		return reply.Hello, nil
	case err == nil && reply.Kind == wire.KindError:
		err = reply.Err
	case err == nil || errors.Is(err, wire.ErrMalformed):
		err = errors.New("not a node's client port")
	case limited.Err() != nil:
		// Kafka and HTTP ports wait for the client to speak, but a node that hangs is silent too.
		err = errors.New("no greeting; is this a node's client port?")
	case errors.Is(err, io.EOF):
		err = errors.New("closed without a greeting")
	}
	return wire.Hello{}, fmt.Errorf("%s: %w", address, apiclient.RootCause(err))
}
