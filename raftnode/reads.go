package raftnode

import (
	"encoding/binary"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/wiber/wiber/member/sim/planted"
)

// maxReads limits the pending read index requests of a group. A node keeps at most maxReads
// requests of its own. A new leader also holds back requests from other nodes until it can answer
// them (see readIndex). The limit for all of those together is maxReads times the number of group
// members. Callers need only one request at a time, because concurrent reads can share a read
// index.
const maxReads = 64

// readQueue has the pending read index requests.
type readQueue struct {
	asked  []askedRead
	others []*raftpb.Message // requests from other nodes, held back until this leader can answer them
	salt   uint64            // Config.Incarnation; part of the context of each request passed to raft
	last   uint64            // number of the last request
}

type askedRead struct {
	ctx    uint64 // the caller's context
	number uint64 // unique number of the request
	ticks  int    // ticks since the request was made
	parked bool   // the request is held back and was not passed to raft yet; see readIndex
}

// readIndex passes a request to raft, or parks it (holds it back) until raft can answer correctly.
//
// Raft does not safely handle requests that reach a new leader too early. With several voters, raft
// puts them in a queue that is unbounded and survives a change of term. With a single voter, raft
// answers at once with the log's commit index. After a crash, that index may be lower than the
// index of an acknowledged entry.
//
// So a leader parks requests until the empty entry that starts its term is committed. With a single
// voter, the leader waits until that entry is also applied. This is sufficient because the empty
// entry comes after every entry that was acknowledged in earlier terms.
func (c *core) readIndex(out *Output, ctx uint64) {
	s := c.current()
	switch {
	case planted.Bug == planted.ReadWithoutQuorum && s.Role == Leader:
		out.Reads = append(out.Reads, Read{Group: c.group, Ctx: ctx, Index: s.Commit})
		return
	case s.Leader == 0:
		out.Reads = append(out.Reads, Read{Group: c.group, Ctx: ctx, Err: ErrNoLeader})
		return
	case len(c.reads.asked) >= maxReads:
		out.Reads = append(out.Reads, Read{Group: c.group, Ctx: ctx, Err: ErrBusy})
		return
	}
	c.reads.last++
	r := askedRead{ctx: ctx, number: c.reads.last, parked: s.Role == Leader && !c.answersReads(s)}
	c.reads.asked = append(c.reads.asked, r)
	if !r.parked {
		c.ask(r.number)
	}
}

// answersReads reports whether this leader may pass read requests to raft.
func (c *core) answersReads(s State) bool {
	own := c.ownTerm == s.Term && c.ownIndex > 0
	if c.alone() {
		return own && c.applied >= c.ownIndex
	}
	return own && s.Commit >= c.ownIndex
}

func (c *core) ask(number uint64) {
	c.rn.ReadIndex(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(make([]byte, 0, 16), c.reads.salt), number))
	c.touch()
}

// receiveRead processes a request from another node. If this node is not the leader, it ignores the
// request. The read then fails on the sending node, whose caller retries it.
func (c *core) receiveRead(m *raftpb.Message) {
	s := c.current()
	switch {
	case s.Role != Leader:
	case c.answersReads(s):
		if p := c.peers.find(m.GetFrom()); p != nil {
			// Before raft answers the read, it confirms its leadership with a heartbeat. End the
			// group's quiescence, so that raft gets ticks and repeats the heartbeat if it is lost.
			p.listedFor = 0
		}
		c.step(m)
	case len(c.reads.others) < maxReads*len(c.peers):
		c.reads.others = append(c.reads.others, m)
	}
}

// unpark passes the parked requests to raft when that is possible.
func (c *core) unpark() {
	if len(c.reads.asked) == 0 && len(c.reads.others) == 0 {
		return
	}
	if s := c.current(); s.Role != Leader || !c.answersReads(s) {
		return
	}
	for i := range c.reads.asked {
		if r := &c.reads.asked[i]; r.parked {
			r.parked = false
			c.ask(r.number)
		}
	}
	for _, m := range c.reads.others {
		c.step(m)
	}
	c.reads.others = nil
}

// answered takes the read indexes that raft has returned and adds them to the output. It ignores an
// answer if its request has already timed out, or was made before this node last restarted.
func (c *core) answered(out *Output, states []raft.ReadState) {
	for _, s := range states {
		if len(s.RequestCtx) != 16 || binary.LittleEndian.Uint64(s.RequestCtx) != c.reads.salt {
			continue
		}
		number := binary.LittleEndian.Uint64(s.RequestCtx[8:])
		for i, r := range c.reads.asked {
			if r.number == number {
				out.Reads = append(out.Reads, Read{Group: c.group, Ctx: r.ctx, Index: s.Index})
				c.reads.asked = append(c.reads.asked[:i], c.reads.asked[i+1:]...)
				break
			}
		}
	}
}

// dropReads fails all pending requests.
func (c *core) dropReads(out *Output, err error) {
	for _, r := range c.reads.asked {
		out.Reads = append(out.Reads, Read{Group: c.group, Ctx: r.ctx, Err: err})
	}
	c.reads.asked, c.reads.others = nil, nil
}

// tickReads fails requests that have waited for Config.ReadTicks.
func (c *core) tickReads(out *Output) {
	kept := c.reads.asked[:0]
	for _, r := range c.reads.asked {
		if r.ticks++; r.ticks < c.cfg.ReadTicks {
			kept = append(kept, r)
			continue
		}
		out.Reads = append(out.Reads, Read{Group: c.group, Ctx: r.ctx, Err: ErrReadDropped})
	}
	c.reads.asked = kept
}
