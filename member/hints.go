package member

import (
	"context"
	"net"
	"strconv"
	"syscall"
	"time"

	"github.com/wiber/wiber/member/gossip"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/nodestatus"
)

// This file connects a node to gossip. The results of gossip are only shown to users; the Engine
// does not use them.

// runGossip takes part in gossip until ctx ends. If gossip cannot be started, the node runs without
// it.
func (n *node) runGossip(ctx context.Context, e *Engine) {
	local := localAddr(n.self.Host)
	dialling := context.WithoutCancel(ctx) // after ctx ends, gossip dials peers to say that it leaves
	cluster := n.identity().Member
	g, err := gossip.New(gossip.Options{
		Node: n.o.Node, Cluster: cluster.ClusterID, Key: n.o.Key.Derive(cluster.ClusterID, "gossip"),
		SecondKey: n.o.Key.DeriveSecond(cluster.ClusterID, "gossip"),
		Peers:     gossipPeers(n.peers(e.layout())),
		Meta:      n.gossipMeta(e),
		Send: func(payload []byte, node string) error {
			to, ok := n.resolver.addr(node)
			if !ok || n.gossipCut() {
				return nil // gossip treats this like a lost packet
			}
			return n.sendPacket(node, payload, to)
		},
		Dial: func(addr string, timeout time.Duration) (net.Conn, error) {
			if n.gossipCut() {
				return nil, syscall.ENETUNREACH
			}
			ctx, cancel := context.WithTimeout(dialling, timeout)
			defer cancel()
			for _, s := range n.peers(e.layout()) {
				if peerAddr(s) == addr {
					if err := n.beforeDial(ctx, s.ID); err != nil {
						return nil, err
					}
					return dialPeer(ctx, n.o.Key, &net.Dialer{LocalAddr: local}, peerAddr(n.resolver.current(s)))
				}
			}
			return nil, syscall.ENETUNREACH // the node was removed
		},
		Clock: n.clock, Logger: n.log,
	})
	if err != nil {
		n.log.Warn("gossip is unavailable on this node", "err", err)
		return
	}
	n.packets.handle(gossip.FirstByte, func(p packet) {
		if !n.gossipCut() && !n.faults.Paused() {
			g.Packet(p.payload, p.from)
		}
	})
	n.gossip.Store(g)
	n.layoutChanged() // peers may have connected or changed before gossip started
	g.Run(ctx)
	n.packets.handle(gossip.FirstByte, nil)
}

// gossipStream passes a connection that a peer has opened for gossip to this node's gossip. It
// closes the connection if gossip is not running.
func (n *node) gossipStream(c net.Conn) {
	if g := n.gossip.Load(); g != nil && !n.gossipCut() {
		g.Stream(c)
		return
	}
	_ = c.Close()
}

func (n *node) gossipCut() bool { return n.o.cutGossip != nil && n.o.cutGossip.Load() }

// gossipMeta returns a function that creates this node's report about itself.
func (n *node) gossipMeta(e *Engine) func() gossip.Meta {
	before, at := cpuTime(), n.clock.Mono()
	return func() gossip.Meta {
		m := gossip.Meta{Incarnation: uint64(n.identity().Start), Host: n.self.Host, ClientPort: uint16(n.self.Port), HTTPPort: uint16(n.self.HTTPPort)}
		for _, g := range e.Status() {
			if g.Role == raftnode.Leader {
				m.Leader = true
				m.Leads = append(m.Leads, uint32(g.Group))
			}
		}
		used, now := cpuTime(), n.clock.Mono()
		if d := now - at; d > 0 {
			m.CPUMillis = uint32((used - before) * 1000 / d)
		}
		before, at = used, now
		return m
	}
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// gossipStates returns the state of each node, according to this node's gossip.
func (n *node) gossipStates() []nodestatus.Gossip {
	var members []gossip.Member
	if g := n.gossip.Load(); g != nil {
		members = g.Members()
	} else {
		for _, m := range n.layout().Nodes() {
			state := gossip.Unknown
			if m.Name == n.o.Node {
				state = gossip.Alive
			}
			members = append(members, gossip.Member{Node: m.Name, State: state, Since: n.start})
		}
	}
	var all []nodestatus.Gossip
	for _, m := range members {
		s := nodestatus.Gossip{Node: m.Node, State: string(m.State), Since: m.Since, LeftStartNumber: m.LeftIncarnation}
		if m.Meta.Heartbeat > 0 {
			s.Incarnation = Start(m.Meta.Incarnation).Count()
			s.CPUMillis = m.Meta.CPUMillis
			s.Role = raftnode.Follower.String()
			if m.Meta.Leader {
				s.Role = raftnode.Leader.String()
			}
			if m.Meta.Host != "" {
				s.Addr = net.JoinHostPort(m.Meta.Host, strconv.Itoa(int(m.Meta.ClientPort)))
				s.HTTPAddr = net.JoinHostPort(m.Meta.Host, strconv.Itoa(int(m.Meta.HTTPPort)))
			}
			for _, id := range m.Meta.Leads {
				s.Leads = append(s.Leads, raftnode.GroupID(id).String())
			}
		}
		all = append(all, s)
	}
	return all
}
