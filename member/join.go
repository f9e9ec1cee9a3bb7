package member

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/topics/nodestatus"
)

const joinInterval = 200 * time.Millisecond

// join waits until the node has joined a cluster and the membership is stored in its folder. It
// returns at once if that is already the case.
func (n *node) join(ctx context.Context) error {
	if id := n.identity(); id.Member != nil && !id.Retired() {
		return nil
	}
	forming := n.o.Bootstrap
	if len(forming) == 0 {
		forming = nodeIDs(n.o.Cluster, false)
	}
	all := nodeIDs(n.o.Cluster, true)
	for _, name := range forming {
		if !slices.Contains(all, name) {
			return &RefusedError{"--bootstrap names " + name + ", which is not in the file; its nodes are " + strings.Join(all, ", ")}
		}
	}
	n.boot.mu.Lock()
	n.boot.b = NewBootstrap(BootstrapConfig{Self: n.identity(), Cluster: n.o.Cluster.Name, Shards: n.o.Cluster.Spec.Shards,
		Forming: forming, All: all, NewID: newID})
	n.boot.mu.Unlock()
	ticker := n.clock.NewTicker(joinInterval)
	defer ticker.Stop()
	logged := ""
	for {
		done, waiting, err := n.joined()
		if done || err != nil {
			return err
		}
		if waiting != logged {
			logged = waiting
			n.log.Info(waiting)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-n.exit.requested:
			return errDrained
		case <-ticker.C():
			n.askPeers(ctx)
		}
	}
}

// joined checks whether the bootstrap has decided on the cluster's membership. If so, it writes the
// membership to disk and returns true. Otherwise it returns a description of what the node is
// waiting for.
func (n *node) joined() (done bool, waiting string, err error) {
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	b := n.boot.b
	if b.Err() != nil {
		return false, "", b.Err()
	}
	if b.Replaced() && n.identity().Replacement == nil {
		if err := n.folder.noteErased(n.wall()); err != nil {
			return false, "", err
		}
		n.log.Warn("the data of this node is missing; rejoining the cluster as a new replica", "reason", n.identity().Replacement.Reason)
	}
	if b.Decided() == nil {
		n.boot.wait = cmp.Or(n.boot.full, b.Waiting())
		return false, n.boot.wait, nil
	}
	if err := n.folder.Join(b.Decided()); err != nil {
		return false, "", err
	}
	id := n.identity()
	n.log.Info("joined the cluster", "cluster", id.Member.Cluster, "clusterId", id.Member.ClusterID, "raftId", id.raftID())
	return true, "", nil
}

// askPeers exchanges PeerInfo with each peer once, one after the other, and passes the answers to
// the bootstrap. It contacts no peer while the disk lacks the space for a new replica.
func (n *node) askPeers(ctx context.Context) {
	full := n.spaceForReplica()
	n.boot.mu.Lock()
	n.boot.full = full
	peers, self := n.boot.b.Peers(), n.boot.b.Info()
	n.boot.mu.Unlock()
	if full != "" {
		return
	}
	dialer := &net.Dialer{LocalAddr: localAddr(n.self.Host)}
	for _, peer := range peers {
		spec, _ := n.o.Cluster.Spec.Node(peer)
		a, err := askPeer(ctx, n.o.Key, dialer, peerAddr(spec), self)
		n.boot.mu.Lock()
		if err != nil {
			n.boot.b.Lost(peer, err)
		} else {
			n.boot.b.Handle(peer, a)
		}
		n.boot.mu.Unlock()
	}
}

// spaceForReplica checks that the disk can hold a new replica next to the old data. It returns a
// description of the problem, or "" if there is none.
func (n *node) spaceForReplica() string {
	if !n.identity().Retired() {
		return ""
	}
	missing, err := n.folder.lacksSpace()
	switch {
	case err != nil:
		return err.Error()
	case missing > 0:
		return fmt.Sprintf("waiting for %d MiB more free disk space to rejoin: the old data in %s is kept until the new copy is complete; free some space, or stop the node and remove that folder", missing>>20+1, n.dir)
	}
	return ""
}

// localAddr returns the node's own address for outgoing connections, so that tests can block the
// traffic between two nodes by address.
func localAddr(host string) net.Addr {
	if ip := net.ParseIP(host); ip != nil && !ip.IsUnspecified() {
		return &net.TCPAddr{IP: ip}
	}
	return nil
}

// reply answers a peer that asks to join the cluster. A peer asks if its folder is empty, or if the
// data in its folder must no longer be used.
func (n *node) reply(q PeerInfo) PeerInfo {
	id := n.identity()
	a := PeerInfo{Cluster: n.o.Cluster.Name, Node: n.o.Node, UID: id.UID}
	if e := n.engine.Load(); e != nil {
		connected := slices.ContainsFunc(n.links.list(), func(l nodestatus.Link) bool { return l.Node == q.Node && l.Up })
		return e.Reply(a, q, connected)
	}
	if !id.Retired() {
		a.Member = id.Member
	}
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	if n.boot.b != nil {
		info := n.boot.b.Info()
		a.Forming, a.Level = info.Forming, info.Level
	}
	return a
}
