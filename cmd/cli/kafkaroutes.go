package cli

import (
	"context"
	"net"
	"slices"
	"strconv"
	"sync"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// kafkaRoutes connects to nodes that have the setting kafkaAdvertise. A Kafka client learns only the
// advertised address, which is often unreachable from the node's own machine or network. So
// kafkaRoutes tries the address on which the node listens, and then the advertised one.
//
// It may be used concurrently.
type kafkaRoutes struct {
	connect func(ctx context.Context, network, address string) (net.Conn, error)
	info    func(context.Context) ([]wire.NodeLine, error)
	ports   []string // the Kafka ports of the nodes, according to the controller or to --nodes

	mu sync.Mutex
	// routes has the two addresses to try for each advertised address. The one that worked last
	// comes first.
	routes map[string][2]string
}

// newKafkaRoutes returns the routes to the nodes of a cluster. nodes may be incomplete.
func (a *app) newKafkaRoutes(ctx context.Context, text *client.Client, nodes []v1alpha1.NodeSpec) *kafkaRoutes {
	r := &kafkaRoutes{connect: a.connectKafka, info: text.Info, routes: map[string][2]string{}}
	for i, advertised := range kafkaAddresses(nodes) {
		port := strconv.Itoa(nodes[i].KafkaPort)
		r.ports = append(r.ports, port)
		r.add(advertised, net.JoinHostPort(nodes[i].Host, port))
	}
	r.refresh(ctx)
	return r
}

// dial connects to the node that advertises address.
func (r *kafkaRoutes) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	r.mu.Lock()
	route, ok := r.routes[address]
	r.mu.Unlock()
	if ok {
		conn, err = r.dialEither(ctx, network, address, route)
	} else {
		conn, err = r.connect(ctx, network, address)
	}
	if err != nil && !isLockedOut(err) {
		r.refresh(ctx) // for the next attempt: the node may have restarted with other addresses
	}
	return conn, err
}

func (r *kafkaRoutes) dialEither(ctx context.Context, network, advertised string, route [2]string) (net.Conn, error) {
	limited, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	conn, first := r.connect(limited, network, route[0])
	if first == nil {
		return conn, nil
	}
	conn, second := r.connect(ctx, network, route[1])
	if second != nil {
		return nil, joinFailures([]error{first, second})
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.routes[advertised] = [2]string{route[1], route[0]}
	return conn, nil
}

// refresh asks a node for the addresses of all nodes. It ignores them if --nodes has other port
// numbers. The ports are forwarded then, and the nodes' own addresses may belong to another cluster
// on this machine.
func (r *kafkaRoutes) refresh(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	lines, _ := r.info(limited) // without a response, the known routes remain
	direct := slices.ContainsFunc(lines, func(n wire.NodeLine) bool {
		_, port, _ := net.SplitHostPort(n.Field("kafka"))
		return slices.Contains(r.ports, port)
	})
	if direct {
		for _, n := range lines {
			r.add(n.Field("advertised"), n.Field("kafka"))
		}
	}
}

func (r *kafkaRoutes) add(advertised, own string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.routes[advertised]; advertised != own && !slices.Contains(known[:], own) {
		r.routes[advertised] = [2]string{own, advertised}
	}
}
