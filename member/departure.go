package member

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/server"
	"github.com/wiber/wiber/topics/store"
)

// This file has what a node does when the layout changes its own state. A node that is not wanted
// any more goes through these steps:
//
//	leaving   it votes and serves as before, because the groups may need it
//	left      a shard has other voters; the node closes its connections, except those of Kafka
//	          clients, whose requests must reach the shards that it still leads
//	removed   its peers refuse it; it retires its folder and exits

// removedReason is the Replacement.Reason in the folder of a removed node.
const removedReason = "it was removed from the cluster"

// layoutChanged wakes the layout loop.
func (n *node) layoutChanged() {
	select {
	case n.layoutc <- struct{}{}:
	default:
	}
}

// layoutLoop passes the layout on to the node's parts, to clients and to node.json, and calls
// stopServing when the node has left.
func (n *node) layoutLoop(ctx context.Context, e *Engine, srv *server.Server, stopServing func()) {
	left, state := false, e.self().State
	for {
		hasLeft := e.HasLeft() // read first, so that clients hear of the nodes that remain
		srv.SetNodes(e.member.ClusterID, e.wantedAddresses())
		n.followPeers(e)
		if e.Level() >= topics.LayoutLevel {
			// Without the copy, a start only has to wait for the catalogue, or for peers to connect.
			if err := n.folder.Remember(e.Membership()); err != nil {
				e.limited.Warn("cannot store the cluster's layout in node.json", "err", err)
			}
		}
		if now := e.self().State; now != state {
			state = now
			n.log.Info("the state of this node in the cluster has changed", "state", now)
		}
		switch {
		case !left && hasLeft:
			left = true
			n.log.Info("this node has left a shard; closing the connections of its clients")
			stopServing()
		case left && state.Wanted() && !n.exit.isRequested():
			n.o.process.resume.Store(true)
			n.requestExit("the node is wanted again, and restarts to serve clients", false)
		}
		select {
		case <-ctx.Done():
			return
		case <-n.layoutc:
		}
	}
}

// joining returns the progress of a node that is being added to its cluster, or nil.
//
// A name that returns gets a new replica, like a node that has lost its data. It is joining until
// that replacement is complete.
func (n *node) joining() *nodestatus.Join {
	n.boot.mu.Lock()
	adding, wait := n.boot.b != nil && n.boot.b.adding(), n.boot.wait
	n.boot.mu.Unlock()
	r := n.identity().Replacement
	returning := r != nil && (adding || r.Reason == removedReason)
	if e := n.engine.Load(); e != nil {
		if state := e.self().State; state == topics.NodeJoining || state == topics.NodeMember && returning {
			return &nodestatus.Join{Percent: e.copied()}
		}
		return nil
	}
	if adding || returning {
		return &nodestatus.Join{Waiting: wait}
	}
	return nil
}

// warnOfOtherNodes logs a warning if the file has other nodes than the cluster, whose layout counts.
func (n *node) warnOfOtherNodes(e *Engine) {
	have, listed := wanted(e.Membership().Nodes), nodeIDs(n.o.Cluster, true)
	if !n.o.Cluster.Spec.NodeTemplate.IsZero() || !e.self().State.Wanted() ||
		len(have) == len(listed) && !slices.ContainsFunc(have, func(m NodeIdentity) bool { return !slices.Contains(listed, m.Name) }) {
		return
	}
	n.log.Warn("the file has other nodes than the cluster; to change the cluster, run wiberctl apply -f FILE (without a controller: --nodes HOST:PORT)",
		"file", strings.Join(listed, ", "), "cluster", names(have))
}

// withOwnAddress returns the options with a cluster that lists the node. The file of a leaving node
// no longer does, so its address comes from its folder.
func (o Options) withOwnAddress() (Options, error) {
	if _, ok := o.Cluster.Spec.Node(o.Node); ok {
		return o, nil
	}
	var id Identity
	if filepath.IsLocal(o.Node) {
		if meta, err := store.OpenMeta(vfs.OS{}, filepath.Join(o.DataRoot, o.Node, nodefile.Name)); err == nil {
			_, _ = meta.Get(identityKey, &id) // an unreadable identity has no address
		}
	}
	if id.Member != nil && id.Member.Cluster == o.Cluster.Name {
		if self, _ := id.Member.byName(o.Node); self.Address.Host != "" {
			o.Cluster = o.Cluster.Clone()
			o.Cluster.Spec.Nodes = append(o.Cluster.Spec.Nodes, specOf(self.Name, self.Address))
			return o, nil
		}
	}
	return o, &RefusedError{fmt.Sprintf("cluster %q has no node %q; its nodes are %s", o.Cluster.Name, o.Node, strings.Join(nodeIDs(o.Cluster, true), ", "))}
}

// specOf returns a node's name and address as a cluster's spec has them.
func specOf(name string, a topics.Address) v1alpha1.NodeSpec {
	return v1alpha1.NodeSpec{ID: name, Host: a.Host, Port: int(a.Port), PeerPort: int(a.PeerPort),
		HTTPPort: int(a.HTTPPort), KafkaPort: int(a.KafkaPort), KafkaInternalPort: int(a.KafkaInternalPort), KafkaAdvertise: a.KafkaAdvertise}
}

func addressOf(s v1alpha1.NodeSpec) topics.Address {
	return topics.Address{Host: s.Host, Port: uint16(s.Port), PeerPort: uint16(s.PeerPort),
		HTTPPort: uint16(s.HTTPPort), KafkaPort: uint16(s.KafkaPort), KafkaInternalPort: uint16(s.KafkaInternalPort), KafkaAdvertise: s.KafkaAdvertise}
}
