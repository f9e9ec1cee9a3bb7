// Package transporttest provides Mem, a virtual network for tests and the simulation. It delays,
// loses, duplicates and reorders messages at random, from a seed.
package transporttest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/wiber/wiber/raftnode/transport"
)

// Mem is a virtual network without a clock or goroutine: each delivery is an event in the queue of
// the simulation. The same seed and the same calls have the same effects.
//
// Messages are encoded when they are sent and decoded when they are delivered, so nodes share no
// memory.
type Mem struct {
	opts  MemOptions
	nodes []*MemNode // sorted by id, including stopped nodes
	// cuts has an entry for each interrupted direction {from, to}. The value is the serial number of
	// the interruption, which lets Cut's timer tell it from a later one in the same direction.
	cuts map[[2]uint64]uint64
	// lost contains the pairs of nodes whose connections have ended because of an interruption. In
	// each pair, the lower id comes first.
	lost  map[[2]uint64]bool
	last  uint64 // serial number of the latest interruption
	stats MemStats
}

// MemOptions configure a Mem. The faults can be changed with Mem.SetFaults.
type MemOptions struct {
	// Schedule adds an event to the simulation's queue. The event must run later, after the given
	// delay of virtual time, and never during the call of Schedule. Required.
	Schedule func(after time.Duration, event func())
	// Rand determines delays and faults. Required.
	Rand *rand.Rand
	// Faults are the initial faults.
	Faults MemFaults
}

// MemFaults are the faults of a network. With the zero value, there are no faults and each message
// takes 100 us.
type MemFaults struct {
	// MinDelay and MaxDelay limit the delay of a message. If they differ, messages can overtake
	// each other. Both zero means 100 us.
	MinDelay, MaxDelay time.Duration
	// Loss, Duplicate and Late are probabilities from 0 to 1. A duplicate has its own delay. A late
	// message is delayed by up to LateBy in addition.
	Loss, Duplicate, Late float64
	LateBy                time.Duration
}

// MemStats counts the effects of a network, so that a simulation can check that its faults
// occurred.
type MemStats struct {
	Sent, Delivered, Lost, Cut, Down, Refused, Duplicated, Late, Overtaken uint64
}

// MemNode is a node's connection to a Mem. It implements Transport.
type MemNode struct {
	net         *Mem
	id          uint64
	incarnation uint64
	recv        transport.Receiver
	up          bool
	met         map[*MemNode]bool // incarnations of peers with which this node has exchanged greetings
	heard       map[*MemNode]bool // incarnations of peers from which this node has received a message
	// latest maps the id of a sender to the highest serial number among its messages that have
	// arrived here. A message that arrives with a lower number is counted as overtaken.
	latest map[uint64]uint64
	linked map[uint64]*MemNode // peers for which OnUp was called, and OnDown not yet
}

// NewMem returns a network without nodes.
func NewMem(o MemOptions) *Mem {
	return &Mem{opts: o, cuts: make(map[[2]uint64]uint64), lost: make(map[[2]uint64]bool)}
}

// Attach connects a node, for the first time or after a crash, and returns its transport. The node
// may still receive messages that were sent to its previous incarnation. After the network's delay,
// the node and its peers check each other's greetings and call OnUp, before the first message
// arrives.
func (n *Mem) Attach(id, incarnation uint64, r transport.Receiver) *MemNode {
	e := &MemNode{net: n, id: id, incarnation: incarnation, recv: r.WithDefaults(), up: true, met: make(map[*MemNode]bool), heard: make(map[*MemNode]bool), latest: make(map[uint64]uint64), linked: make(map[uint64]*MemNode)}
	i, found := slices.BinarySearchFunc(n.nodes, id, func(e *MemNode, id uint64) int {
		switch {
		case e.id < id:
			return -1
		case e.id > id:
			return 1
		}
		return 0
	})
	if found {
		n.nodes[i].up = false
		n.nodes[i] = e
	} else {
		n.nodes = slices.Insert(n.nodes, i, e)
	}
	for _, peer := range n.nodes {
		if peer != e {
			n.opts.Schedule(n.delay(), func() { n.connect(e, peer) })
		}
	}
	return e
}

// Crash disconnects a node. Its peers call OnDown after the network's delay. A peer that is cut off
// from the node notices only after transport.Silence.
func (n *Mem) Crash(id uint64) {
	e := n.node(id)
	if e == nil || !e.up {
		return
	}
	e.up = false
	for _, peer := range n.nodes {
		d := n.delay()
		if n.cuts[[2]uint64{id, peer.id}] != 0 {
			d = transport.Silence
		}
		n.opts.Schedule(d, func() {
			if peer.linked[id] == e {
				peer.down(id)
			}
		})
	}
}

// Cut interrupts one direction between two nodes. The other direction still works for
// transport.Silence (2 s). If the interruption lasts longer, the connections between the two nodes
// end, and both nodes call OnDown.
func (n *Mem) Cut(from, to uint64) {
	way := [2]uint64{from, to}
	if from == to || n.cuts[way] != 0 {
		return
	}
	n.last++
	number := n.last
	n.cuts[way] = number
	n.opts.Schedule(transport.Silence, func() {
		if n.cuts[way] != number {
			return
		}
		n.lost[ends(from, to)] = true
		for _, e := range n.nodes {
			if e.id == from {
				e.down(to)
			} else if e.id == to {
				e.down(from)
			}
		}
	})
}

// Isolate interrupts both directions between a node and all others.
func (n *Mem) Isolate(id uint64) {
	for _, e := range n.nodes {
		if e.id != id {
			n.Cut(id, e.id)
			n.Cut(e.id, id)
		}
	}
}

// Heal restores one direction. Within a second after both directions are restored, the two nodes
// are connected again.
func (n *Mem) Heal(from, to uint64) {
	delete(n.cuts, [2]uint64{from, to})
	if from != to && n.node(from) != nil && n.node(to) != nil {
		n.opts.Schedule(time.Duration(n.opts.Rand.Int64N(int64(time.Second))), func() { n.connect(n.node(from), n.node(to)) })
	}
}

// HealAll restores all directions. It does not change the faults.
func (n *Mem) HealAll() {
	for _, a := range n.nodes {
		for _, b := range n.nodes {
			if n.cuts[[2]uint64{a.id, b.id}] != 0 {
				n.Heal(a.id, b.id)
			}
		}
	}
	clear(n.cuts) // the loops above miss the directions of nodes that are not attached yet
}

// Severed reports whether one of the directions between two nodes is interrupted.
func (n *Mem) Severed(a, b uint64) bool {
	return n.cuts[[2]uint64{a, b}] != 0 || n.cuts[[2]uint64{b, a}] != 0
}

func ends(a, b uint64) [2]uint64 { return [2]uint64{min(a, b), max(a, b)} }

// connect connects two nodes, unless one of them is stopped, the network between them is
// interrupted, or one refuses the other's greeting.
func (n *Mem) connect(a, b *MemNode) {
	if !a.up || !b.up || n.Severed(a.id, b.id) || !n.meet(a, b) {
		return
	}
	delete(n.lost, ends(a.id, b.id))
	a.connected(b)
	b.connected(a)
}

// Greet exchanges greetings with all reachable peers.
func (e *MemNode) Greet() {
	n := e.net
	for _, peer := range n.nodes {
		if peer != e && e.up && peer.up && !n.Severed(e.id, peer.id) {
			n.meet(e, peer)
		}
	}
}

// Drop ends the connections with a peer, as TCP.SetPeers does for a node that is no longer listed.
// The peer notices it and dials again, so the two exchange greetings once more.
func (e *MemNode) Drop(peer uint64) {
	n, other := e.net, e.net.node(peer)
	if other == nil || other == e {
		return
	}
	delete(e.met, other)
	delete(other.met, e)
	e.down(peer)
	n.opts.Schedule(n.delay(), func() {
		if other.linked[e.id] == e {
			other.down(e.id)
		}
		n.connect(other, e)
	})
}

// connected calls OnUp. If an earlier incarnation of the peer is still connected, it calls OnDown
// first.
func (e *MemNode) connected(peer *MemNode) {
	if e.linked[peer.id] == peer {
		return
	}
	e.down(peer.id)
	e.linked[peer.id] = peer
	e.recv.OnUp(peer.id)
	e.recv.OnLink(peer.id, true)
}

// down calls OnDown for a peer, if this node is running and considers the peer connected.
func (e *MemNode) down(peer uint64) {
	if e.up && e.linked[peer] != nil {
		delete(e.linked, peer)
		e.recv.OnLink(peer, false)
		e.recv.OnDown(peer)
	}
}

// SetFaults changes the faults.
func (n *Mem) SetFaults(f MemFaults) { n.opts.Faults = f }

// Stats returns the counters.
func (n *Mem) Stats() MemStats { return n.stats }

func (n *Mem) node(id uint64) *MemNode {
	for _, e := range n.nodes {
		if e.id == id {
			return e
		}
	}
	return nil
}

func (n *Mem) delay() time.Duration {
	f := &n.opts.Faults
	if f.MinDelay <= 0 && f.MaxDelay <= 0 {
		return 100 * time.Microsecond
	}
	d := f.MinDelay
	if f.MaxDelay > d {
		d += time.Duration(n.opts.Rand.Int64N(int64(f.MaxDelay - d)))
	}
	return d
}

func (n *Mem) chance(p float64) bool { return p > 0 && n.opts.Rand.Float64() < p }

// Send implements Transport.
func (e *MemNode) Send(to uint64, m transport.Message) {
	n := e.net
	if !e.up {
		return
	}
	n.stats.Sent++
	seq := n.stats.Sent
	p, err := encodeMem(m)
	if err != nil {
		n.stats.Lost++
		return
	}
	if to != e.id && n.chance(n.opts.Faults.Loss) {
		n.stats.Lost++
		return
	}
	copies := 1
	if to != e.id && n.chance(n.opts.Faults.Duplicate) {
		n.stats.Duplicated++
		copies = 2
	}
	for range copies {
		d := n.delay()
		if to != e.id && n.chance(n.opts.Faults.Late) && n.opts.Faults.LateBy > 0 {
			n.stats.Late++
			d += time.Duration(n.opts.Rand.Int64N(int64(n.opts.Faults.LateBy)))
		}
		n.opts.Schedule(d, func() { n.deliver(e, to, seq, p) })
	}
}

// Close implements Transport. It disconnects the node as Crash does. If a later incarnation of the
// node has been attached, Close does nothing.
func (e *MemNode) Close() {
	if e.net.node(e.id) == e {
		e.net.Crash(e.id)
	}
}

// deliver is called when a message's delay has passed. It delivers the message, unless the network
// between the two nodes is interrupted at that moment, the receiver is down, or one of the nodes
// refuses the other's greeting.
func (n *Mem) deliver(sender *MemNode, to, seq uint64, p memPayload) {
	from := sender.id
	if n.cuts[[2]uint64{from, to}] != 0 || n.lost[ends(from, to)] {
		n.stats.Cut++
		return
	}
	e := n.node(to)
	if e == nil || !e.up {
		n.stats.Down++
		return
	}
	if !n.meet(sender, e) {
		n.stats.Refused++
		return
	}
	if seq < e.latest[from] {
		n.stats.Overtaken++
	}
	e.latest[from] = max(e.latest[from], seq)
	n.stats.Delivered++
	if !e.heard[sender] && sender != e {
		e.heard[sender] = true
		e.recv.OnFirst(from, sender.incarnation)
	}
	e.recv.OnMessage(from, p.decode())
}

// meet exchanges greetings before the first message between two processes, and reports whether both
// accept each other.
func (n *Mem) meet(from, to *MemNode) bool {
	if from.id == to.id || to.met[from] {
		return true
	}
	if !from.up {
		return false
	}
	greeting, answer := from.hello(to.id), to.hello(from.id)
	if greeting.Recovery != answer.Recovery {
		to.recv.OnRecovery(from.id, greeting.Recovery)
		from.recv.OnRecovery(to.id, answer.Recovery)
		return false
	}
	// Both receive the other's greeting, even if one of them refuses.
	a := to.recv.Accept(from.id, greeting)
	b := from.recv.Accept(to.id, answer)
	if a != nil || b != nil {
		return false
	}
	from.met[to], to.met[from] = true, true
	return true
}

func (e *MemNode) hello(peer uint64) transport.Hello {
	h := e.recv.Hello(peer)
	h.Incarnation = e.incarnation
	return h
}

// memPayload is an encoded message.
type memPayload struct {
	kind  transport.Kind
	group uint64
	bytes []byte
}

func encodeMem(m transport.Message) (memPayload, error) {
	p := memPayload{kind: m.Kind, group: m.Group}
	if m.Kind != transport.KindRaft {
		p.bytes = slices.Clone(m.Body)
		return p, nil
	}
	var err error
	p.bytes, err = proto.Marshal(m.Raft)
	return p, err
}

func (p memPayload) decode() transport.Message {
	m := transport.Message{Kind: p.kind, Group: p.group}
	if p.kind != transport.KindRaft {
		m.Body = slices.Clone(p.bytes)
		return m
	}
	m.Raft = new(raftpb.Message)
	if err := proto.Unmarshal(p.bytes, m.Raft); err != nil {
		panic(fmt.Sprintf("transport: decode a message that was just encoded: %v", err))
	}
	return m
}
