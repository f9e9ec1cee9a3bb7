package kafka

import (
	"cmp"
	"net"
	"slices"

	"github.com/wiber/wiber/topics/backend"
)

// view is the state of the cluster that one response describes.
type view struct {
	leaders []backend.Leadership // by raft group
	up      []Broker             // the nodes that clients should connect to
	// replicas has the ids of all nodes, online those of the reachable nodes that are not still
	// copying, and offline those of the unreachable ones.
	replicas, online, offline []int32
	controller                int32
}

func (c *conn) view() view {
	v, all := view{offline: []int32{}}, c.brokers()
	for group := range uint64(c.o.Shards) + 1 {
		l := c.backend.Leadership(group)
		if !slices.ContainsFunc(all, func(b Broker) bool { return b.ID == l.Node }) {
			l.Node = 0 // clients cannot use a leader without its address
		}
		v.leaders = append(v.leaders, l)
	}
	// A leaving node may lead the catalogue long after it has left some shards. Clients need not know
	// it then, because any leader of a shard can stand in for it.
	if first := &v.leaders[backend.Catalogue]; slices.ContainsFunc(all, func(b Broker) bool { return b.ID == first.Node && b.Leaving }) {
		if i := slices.IndexFunc(v.leaders[1:], func(l backend.Leadership) bool { return l.Node != 0 }); i >= 0 {
			first.Node = v.leaders[1+i].Node
		}
	}
	// If this node knows no leader of the catalogue, it may itself be cut off while the other nodes
	// are fine. It then lists all nodes as brokers, because clients forget the brokers that are not
	// listed.
	cutOff := v.leaders[backend.Catalogue].Node == 0
	// Clients ask any broker for metadata, but a node that is joining or leaving does not know the
	// leaders of all groups. So it is listed only while it leads, or if there is no other choice.
	settled := slices.ContainsFunc(all, func(b Broker) bool { return b.Up && !b.Joining && !b.Leaving })
	for _, b := range all {
		v.replicas = append(v.replicas, int32(b.ID))
		leads := slices.ContainsFunc(v.leaders, func(l backend.Leadership) bool { return l.Node == b.ID })
		if leads || (b.Up || cutOff) && !(settled && (b.Joining || b.Leaving)) {
			v.up = append(v.up, b)
		}
		switch {
		case leads || b.Up && !b.Joining:
			v.online = append(v.online, int32(b.ID))
		case !b.Up:
			v.offline = append(v.offline, int32(b.ID))
		}
	}
	v.controller = int32(cmp.Or(v.leaders[backend.Catalogue].Node, c.o.Node))
	if len(v.up) > 0 && !slices.ContainsFunc(v.up, func(b Broker) bool { return int32(b.ID) == v.controller }) {
		v.controller = int32(v.up[0].ID)
	}
	return v
}

// brokers returns all nodes with the addresses at which this client can reach them. They depend
// on the port to which it has connected.
//
// A client that connects to a loopback address may be using a forwarded port, and may then be
// unable to resolve the nodes' host names. So if all nodes are on this machine, their host is
// replaced with the IP address to which the client has connected. If some nodes are on other
// machines, the client needs their real addresses anyway, and nothing is replaced.
func (c *conn) brokers() []Broker {
	all := slices.Clone(c.backend.Brokers())
	local, ok := c.nc.LocalAddr().(*net.TCPAddr)
	internal := ok && c.o.Internal != nil && local.Port == c.o.Internal.Addr().(*net.TCPAddr).Port
	for i, b := range all {
		if internal && b.InternalPort != 0 {
			all[i].Host, all[i].Port, all[i].Advertised = b.InternalHost, b.InternalPort, false
		}
	}
	if !ok || !local.IP.IsLoopback() || slices.ContainsFunc(all, func(b Broker) bool { return b.Advertised || b.Host != all[0].Host }) {
		return all
	}
	for i := range all {
		if all[i].Host != "localhost" {
			all[i].Host = local.IP.String()
		}
	}
	return all
}

// replicationFactor returns the number of copies of every partition, once all nodes have joined or
// left.
func (s *Server) replicationFactor() (copies int) {
	for _, b := range s.backend.Brokers() {
		if !b.Leaving {
			copies++
		}
	}
	return copies
}
