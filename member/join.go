package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	joinInterval = 200 * time.Millisecond
	// During its first hastyFor, a node asks its peers at an interval that doubles from firstInterval
	// to hastyInterval. It needs two or three responses to form or join a cluster.
	firstInterval = time.Millisecond
	hastyInterval = 25 * time.Millisecond
	hastyFor      = 2 * time.Second
)

// errReopen is returned by join if the node has joined, but must start again to open its ports.
var errReopen = errors.New("the ports for clients are closed")

// contact is a peer that a node asks while it joins. The name is empty if only the address is known.
type contact struct{ name, addr string }

// response is the outcome of asking a contact.
type response struct {
	contact
	info PeerInfo
	err  error
}

// join waits until the node has joined a cluster and the membership is stored in its folder. It
// returns at once if that is already the case.
func (n *node) join(ctx context.Context) error {
	if id := n.identity(); id.Member != nil && !id.Retired() {
		return nil
	}
	if err := n.beginBootstrap(); err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer, began := n.clock.NewTimer(0), n.clock.Mono()
	defer timer.Stop()
	asking, responses := make(map[contact]bool), make(chan response)
	logged, loggedAt, closed, interval := "", began, false, firstInterval
	for {
		done, waiting, err := n.joined()
		if done && closed {
			return errReopen
		} else if done || err != nil {
			return err
		}
		// Clients would wait for an answer, and not try the other nodes.
		if !closed && n.clock.Mono()-began >= hastyFor && n.unwanted() {
			closed = true
			ports{client: n.ports.client, kafka: n.ports.kafka, kafkaInternal: n.ports.kafkaInternal}.close()
		}
		// The first responses change the text several times.
		if now := n.clock.Mono(); waiting != logged && (logged == "" || now-loggedAt >= joinInterval) {
			logged, loggedAt = waiting, now
			n.log.Info(waiting)
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-n.exit.requested:
			return errDrained
		case r := <-responses:
			delete(asking, r.contact)
			n.handle(r)
		case <-timer.C():
			contacts, self := n.contacts()
			for _, c := range contacts {
				if !asking[c] { // a dead machine must not delay the next request to the others
					asking[c] = true
					wg.Go(func() { n.ask(ctx, c, self, responses) })
				}
			}
			if n.clock.Mono()-began < hastyFor {
				timer.Reset(interval)
				interval = min(2*interval, hastyInterval)
			} else {
				timer.Reset(joinInterval)
			}
		}
	}
}

// unwanted reports whether a formed cluster has answered, and has no use for this node.
func (n *node) unwanted() bool {
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	return n.boot.b.unwanted()
}

func (n *node) beginBootstrap() error {
	forming, all := n.o.Bootstrap, nodeIDs(n.o.Cluster, true)
	for _, name := range forming {
		if !slices.Contains(all, name) {
			return &RefusedError{"--bootstrap names " + name + ", which is not in the file; its nodes are " + strings.Join(all, ", ")}
		}
	}
	if len(n.o.Join) > 0 {
		forming = nil
	} else if len(forming) == 0 {
		forming = nodeIDs(n.o.Cluster, false)
	}
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	n.boot.b = NewBootstrap(BootstrapConfig{Self: n.identity(), Cluster: n.o.Cluster.Name, Shards: n.o.Cluster.Spec.Shards,
		Forming: forming, All: all, NewID: newID})
	return nil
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

// contacts returns the peers to ask, and what to tell them. They are the nodes of the file, those
// of Options.Join, and those that the folder or a response has named. There are none while the disk
// lacks the space for a new replica.
func (n *node) contacts() (contacts []contact, self PeerInfo) {
	full := n.spaceForReplica()
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	if n.boot.full = full; full != "" {
		return nil, self
	}
	for _, peer := range n.boot.b.Peers() {
		spec, _ := n.o.Cluster.Spec.Node(peer)
		contacts = append(contacts, contact{peer, peerAddr(spec)})
	}
	addrs := slices.Clone(n.o.Join)
	if known := cmp.Or(n.boot.b.formed, n.identity().Member); known != nil {
		for _, peer := range known.Present() {
			if _, listed := n.o.Cluster.Spec.Node(peer.Name); !listed && peer.Address.Host != "" {
				addrs = append(addrs, peerAddr(specOf(peer.Name, peer.Address)))
			}
		}
	}
	for _, addr := range addrs {
		if addr != peerAddr(n.self) && !slices.ContainsFunc(contacts, func(c contact) bool { return c.addr == addr }) {
			contacts = append(contacts, contact{addr: addr})
		}
	}
	return contacts, n.boot.b.Info()
}

// ask exchanges PeerInfo with a peer.
func (n *node) ask(ctx context.Context, c contact, self PeerInfo, responses chan<- response) {
	var info PeerInfo
	err := n.beforeDial(ctx, c.name)
	if err == nil {
		info, err = askPeer(ctx, n.o.Key, &net.Dialer{LocalAddr: localAddr(n.self.Host)}, c.addr, self)
	}
	select {
	case responses <- response{c, info, err}:
	case <-ctx.Done():
	}
}

// handle passes a response to the bootstrap.
func (n *node) handle(r response) {
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	switch b := n.boot.b; {
	case r.err != nil:
		b.Lost(cmp.Or(r.name, r.addr), r.err)
	case r.name != "":
		b.Handle(r.name, r.info)
	case r.info.Cluster != n.o.Cluster.Name && slices.Contains(n.o.Join, r.addr):
		b.refuse("the node at %s belongs to cluster %q, but this node belongs to %q; correct --join", r.addr, r.info.Cluster, n.o.Cluster.Name)
	case r.info.Cluster == n.o.Cluster.Name && r.info.Member != nil:
		delete(b.lost, r.addr)
		b.Handle(r.info.Node, r.info)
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
		asker, known := e.layout().ByName(q.Node)
		return e.Reply(a, q, known && n.links.isUp(asker.Number()))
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
