package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/kafka"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/server"
	"github.com/wiber/wiber/topics/wire"
)

// errDrained is returned if the node has to stop before it has joined its cluster.
var errDrained = errors.New("stopped before it had joined its cluster")

// nodeBackend implements server.Backend by combining the engine with information about the process.
// Until the node has joined its cluster, Engine is nil and only the methods of server.Self may be
// called.
type nodeBackend struct {
	*Engine
	n *node
}

var _ server.Backend = nodeBackend{}

// Info implements backend.Node.
func (b nodeBackend) Info() backend.Info {
	return backend.Info{Node: b.n.o.Node, Cluster: b.n.o.Cluster.Name, Version: b.n.o.Version, Shards: b.layout().Shards(),
		MaxMessageBytes: b.cat.LargestMessage(), HTTPPort: b.n.self.HTTPPort}
}

// Now implements backend.Node.
func (b nodeBackend) Now() (us uint64, eps int64) {
	now, eps := b.c.Reference()
	return uint64(now), eps
}

// Nodes implements backend.Node.
func (b nodeBackend) Nodes() []backend.NodeInfo {
	status, states := b.Engine.Status(), b.n.gossipStates()
	term := b.groups.Catalogue().Status().Term
	var nodes []backend.NodeInfo
	for _, m := range b.layout().Nodes() {
		line := backend.NodeInfo{ID: m.Name, Role: raftnode.Follower.String(), Term: term}
		for _, g := range status {
			if b.nodeName(g.Leader) == m.Name {
				line.LeaderOf = append(line.LeaderOf, g.Group.String())
			}
		}
		if len(line.LeaderOf) > 0 {
			line.Role = raftnode.Leader.String()
		}
		for _, s := range states {
			if s.Node == m.Name {
				line.Gossip = s.State
			}
		}
		if spec := b.n.current(m); spec.Host != "" {
			host, port := spec.KafkaAddress()
			line.Kafka, line.Advertised = net.JoinHostPort(spec.Host, strconv.Itoa(spec.KafkaPort)), net.JoinHostPort(host, strconv.Itoa(port))
		}
		nodes = append(nodes, line)
	}
	return nodes
}

// Brokers implements kafka.Backend.
func (b nodeBackend) Brokers() []kafka.Broker {
	var brokers []kafka.Broker
	for _, m := range b.layout().Replicas(raftnode.Catalogue) {
		spec := b.n.current(m)
		if spec.Host == "" {
			continue
		}
		broker := kafka.Broker{ID: int(m.Number()), InternalHost: spec.Host, InternalPort: spec.KafkaInternalPort,
			Advertised: spec.KafkaAdvertise != "", Up: m.Name == b.n.o.Node || b.n.links.isUp(m.Number()),
			Joining: m.State == topics.NodeJoining, Leaving: m.State == topics.NodeLeaving}
		broker.Host, broker.Port = spec.KafkaAddress()
		brokers = append(brokers, broker)
	}
	return brokers
}

// DataFolder returns the path of the node's folder, and the size and free space of its file system.
func (b nodeBackend) DataFolder() (path string, total, free uint64, err error) {
	total, free, err = vfs.OS{}.Space(b.n.dir)
	return b.n.dir, total, free, err
}

// current returns a node's address with the ports that it uses now, which are not those of the
// layout until the node has restarted.
func (n *node) current(m layout.Node) v1alpha1.NodeSpec {
	if m.Name == n.o.Node {
		return n.self
	}
	return n.resolver.current(specOf(m.Name, m.Address))
}

// Clocks implements backend.Node.
func (b nodeBackend) Clocks() []wire.ClockLine { return b.n.time.lines() }

// maxReadyLag is the number of committed entries that may wait to be applied in a group. If more
// are waiting, the node reports that it is not ready.
const maxReadyLag = 1000

// NotReady implements backend.Node.
func (b nodeBackend) NotReady() (reasons []string) {
	if b.n.faults.Paused() {
		return []string{"the node is paused by a fault"}
	}
	if b.Engine == nil {
		return b.n.notJoined()
	}
	if b.n.readOnly != "" {
		return []string{b.n.readOnly}
	}
	if b.HasLeft() {
		return []string{"the node is leaving the cluster"}
	}
	if b.n.exit.draining.Load() {
		reasons = append(reasons, "the node is draining")
	}
	if s := b.n.time.ref.Status(); s.State == timesvc.Unsyncd {
		reasons = append(reasons, "the clock is unsynchronised: "+s.Why)
	}
	for _, g := range b.Engine.Status() {
		switch lag := behind(g, b.groups.Get(g.Group).Committed()); {
		case b.groups.Sender(g.Group).HeadlessTicks() >= group.ElectionTicks: // a shorter time without a leader is normal during an election
			reasons = append(reasons, fmt.Sprintf("%s has no leader", g.Group.Name()))
		case lag != "":
			reasons = append(reasons, lag)
		}
	}
	if !b.cat.IsFormed() {
		reasons = append(reasons, "the catalogue has not been initialised yet")
	}
	if j := b.n.joining(); j != nil {
		reasons = append([]string{fmt.Sprintf("joining, %d%% copied", j.Percent)}, reasons...)
	}
	if r := b.n.replacement(); r != nil {
		if r.Waiting != "" {
			reasons = append(reasons, r.Waiting)
		}
		reasons = append([]string{fmt.Sprintf("new replica, %d%% copied", r.Percent)}, reasons...)
	}
	return reasons
}

// behind returns why a replica is too far behind to be ready, or "". Its own commit index is not
// enough, because that does not exceed the end of its log. reported is that of its peers.
func behind(g raftnode.GroupStatus, reported uint64) string {
	switch commit := max(g.Commit, reported); {
	case g.NeedsSnapshot != 0:
		return fmt.Sprintf("%s is fetching a snapshot", g.Group.Name())
	case g.Applied+maxReadyLag < commit:
		return fmt.Sprintf("%s is %d entries behind", g.Group.Name(), commit-g.Applied)
	}
	return ""
}

// Status implements backend.Node.
func (b nodeBackend) Status() nodestatus.Status {
	s := nodestatus.Status{Node: b.n.o.Node, Cluster: b.n.o.Cluster.Name, Version: b.n.o.Version, Incarnation: b.n.identity().Start.Count(),
		StartNumber: uint64(b.n.identity().Start), Process: b.n.processStatus(), Replacement: b.n.replacement(), Join: b.n.joining()}
	if b.Engine == nil {
		return s
	}
	s.Level, s.Layout = int(b.Engine.Level()), new(b.Layout())
	for _, g := range b.Engine.Status() {
		chain, applied := b.Chain(g.Group)
		status := nodestatus.Group{ID: g.Group.String(), Role: g.Role.String(), Leader: b.nodeName(g.Leader),
			Term: g.Term, Commit: max(g.Commit, applied), Applied: applied, Chain: chain.String()}
		if g.Group != raftnode.Catalogue {
			stored, _ := b.groups.Get(g.Group).Stored()
			status.Messages = &stored
		}
		for _, p := range g.Peers {
			if p.ID != b.newestID(p.ID) {
				continue // p is the old replica of a node that is being replaced
			}
			status.Followers = append(status.Followers, nodestatus.Follower{Node: b.nodeName(p.ID), Match: p.Match,
				Lag: g.Last - min(p.Match, g.Last), Active: p.Active})
		}
		s.Groups = append(s.Groups, status)
	}
	s.Gossip = b.n.gossipStates()
	s.Links = b.n.linkStates(b.Engine)
	list := []nodestatus.Ahead{}
	for _, g := range b.groups.All() {
		if by := g.Ahead(); by != 0 {
			list = append(list, nodestatus.Ahead{Group: g.ID().String(), Micros: by})
		}
	}
	s.Clock = b.n.time.report(list)
	s.Problems = b.problems()
	s.Storage = b.Storage()
	if b.n.readOnly != "" && !b.n.o.Rescue {
		s.Problems = append(s.Problems, nodestatus.Problem{Reason: v1alpha1.EventDiskFull, Message: b.n.readOnly})
	}
	if b.n.folder.Removed() {
		s.Problems = append(s.Problems, b.n.removedFolder())
	}
	s.Load = withMessageBytes(b.n.load.Load(), b.Engine)
	return s
}

// removedFolder returns the problem to report when the node's folder was removed. The node keeps
// running, because its open files may be the last copy of the data.
func (n *node) removedFolder() nodestatus.Problem {
	advice := "run wiberctl backup DIR now"
	if n.mayReplace() {
		advice = fmt.Sprintf("run wiberctl restart %s, and it gets a new copy from the others; if other nodes report this too, first run wiberctl backup DIR", n.o.Node)
	}
	return nodestatus.Problem{Reason: v1alpha1.EventDataDamaged, File: lockName,
		Message: fmt.Sprintf("the folder %s was removed or replaced while node %s was running, and its data is lost when the node exits: %s", n.dir, n.o.Node, advice)}
}

// Counters implements backend.Node.
func (b nodeBackend) Counters() backend.Counters {
	log, clock, packets := b.log, b.n.time, b.n.packets
	c := backend.Counters{
		LogSyncs: log.SyncTimes(), LogFrames: log.Frames(), LogBytes: log.Bytes(), ScrubbedBytes: b.keeper.Scrubbed(),
		LeaderChanges: make(map[string]uint64),
		PacketsSent:   packets.sent.Load(), PacketsReceived: packets.received.Load(),
		PacketsUntaken: packets.untaken.Load(), PacketsStrange: packets.strangers.Load(),
		ProbesAsked: clock.asked.Load(), ProbesAnswered: clock.answered.Load(),
	}
	cleaner := b.cleaner.Counters()
	c.CleanerReadBytes, c.CleanerCopiedBytes, c.CleanerOverdue = cleaner.ReadBytes, cleaner.CopiedBytes, cleaner.Overdue
	if tcp := b.n.links.tcp.Load(); tcp != nil {
		c.MessagesDropped = tcp.Dropped()
	}
	if g := b.n.gossip.Load(); g != nil {
		c.PacketsNoRoom = g.Dropped()
	}
	for _, g := range b.groups.Senders() {
		changes, sent, waiting := g.Counters()
		c.LeaderChanges[g.ID().String()] = changes
		c.ForwardsSent += sent
		c.ForwardsWaiting += waiting
	}
	return c
}

// Identity implements backend.Node.
func (b nodeBackend) Identity() nodestatus.Identity { return b.n.whoami() }

func (n *node) whoami() nodestatus.Identity {
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	return nodestatus.Identity{Cluster: n.o.Cluster.Name, Node: n.o.Node, UID: string(n.identity().UID), Incarnation: n.identity().Start.Count(),
		PID: os.Getpid(), BootID: bootID(), PIDNamespace: proc.PIDNamespace(), DataDir: n.dir, KeyID: n.o.Key.ID()}
}

// Drain implements backend.Node.
func (b nodeBackend) Drain(_ context.Context, reason string, force bool) error {
	b.n.requestExit(reason, force)
	return nil
}

// notJoined returns what the node is waiting for while it has not joined its cluster.
func (n *node) notJoined() []string {
	n.boot.mu.Lock()
	defer n.boot.mu.Unlock()
	if n.boot.wait != "" {
		return []string{n.boot.wait}
	}
	return []string{"starting"}
}
