package storage

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// space tracks a node's disk space (docs/internals/decisions.md). The node holds a reserve, which any of its
// writes may use. The disk counts as full when little space is free beyond the reserve. The node
// then stores no new messages, so that the reserve stays available for the work of freeing space.
type space struct {
	full atomic.Bool
	// appended is how many bytes had been written to the log when the append loop last measured the
	// free space. Only the append loop uses it.
	appended uint64
	// due is the time of the next check of the reserve. checked is how many bytes had been written
	// to the log at the last check. Only the settle loop uses these two fields.
	due     time.Duration
	checked uint64

	mu        sync.Mutex    // guards the fields below
	available int64         // free space plus the current size of the reserve
	reserve   int64         // the target size of the reserve
	freeing   int64         // the part of the reserve that is for the work of freeing segments
	copying   int64         // how much of s.freeing is for the copies that a compaction writes
	failing   time.Duration // after a failed write, the disk counts as full until this time
}

const (
	// These two limits apply to the free space beyond the reserve, measured in small segments
	// (WAL.FirstSegmentBytes). A disk becomes full when that space falls below fullBelow segments.
	// It stops being full when the space reaches freeFrom segments.
	fullBelow = 4
	freeFrom  = 6
	// reserveEvery is the minimum time between two checks of the reserve, unless the log grows fast
	// or the disk is full.
	reserveEvery = 200 * time.Millisecond
	// fullAfterFailure is how long a disk counts as full after ENOSPC. The file system may still
	// report free space, for example if it has run out of inodes.
	fullAfterFailure = 2 * time.Second
)

// DiskFull reports whether this node has no space for new messages.
func (k *Keeper) DiskFull() bool { return k.space.full.Load() || k.fullByFault() }

func (k *Keeper) fullByFault() bool { return k.c.FullByFault != nil && k.c.FullByFault() }

// Append writes records to the log, and syncs it. After wal.ErrNoSpace it must be called again later
// with the same records. After any other error the process must exit.
func (k *Keeper) Append(recs []wal.Record) error {
	err := k.log.Append(recs)
	if errors.Is(err, wal.ErrNoSpace) {
		k.RanOut(err)
	} else if n := k.log.Bytes(); int64(n-k.space.appended) >= k.log.FirstSegmentBytes()/4 {
		k.space.appended = n
		k.measureSpace()
		k.c.WakeSettle() // the log has grown, so the settle loop may have to enlarge the reserve
	}
	return err
}

// Settle does one step of the settle loop, and returns false if there was nothing to do. Work that
// fails because the disk is full is retried by a later call. After an error the process must exit.
func (k *Keeper) Settle() (bool, error) {
	busy, err := k.settle()
	k.keepReserve() // claim the freed space before another program does
	if errors.Is(err, syscall.ENOSPC) {
		k.RanOut(err)
		return busy, nil
	}
	return busy, err
}

// RanOut records that a write has failed for lack of space, even with the reserve.
func (k *Keeper) RanOut(err error) {
	k.c.Limited.Error("the disk is full and the reserve is used up; retrying until there is space", "err", err)
	k.space.mu.Lock()
	k.space.failing = k.c.Mono() + fullAfterFailure
	k.space.mu.Unlock()
	k.measureSpace()
}

// keepReserve adjusts the reserve to the size of the node's data, as far as the free space allows.
func (k *Keeper) keepReserve() {
	s, r, now := &k.space, k.c.FS, k.c.Mono()
	if !k.DiskFull() && now < s.due && int64(k.log.Bytes()-s.checked) < k.log.FirstSegmentBytes() {
		return
	}
	s.due, s.checked = now+reserveEvery, k.log.Bytes()
	freeing, copying, finishing := k.reserveBytes()
	s.mu.Lock()
	s.freeing, s.reserve = freeing, freeing+finishing
	s.copying = copying
	s.mu.Unlock()
	possible := k.measureSpace()
	if planted.Bug == planted.NoReserve {
		return
	}
	size := min(freeing+finishing, max(r.Held(), possible))
	err := r.Hold(size)
	if errors.Is(err, syscall.ENOSPC) { // the file system may need some blocks for metadata
		err = r.Hold((r.Held() + size) / 2)
	}
	if err != nil && !errors.Is(err, syscall.ENOSPC) {
		k.c.Limited.Warn("cannot reserve disk space", "err", err)
	}
}

// reserveBytes returns the sizes of the two parts of the reserve:
//
//   - freeing is the room that the node needs in order to free space: for a checkpoint, for a
//     compaction, and for small segments that hold commands and votes.
//   - finishing is the room for publishes that leaders have already proposed. These must be written
//     before space can be freed.
//
// Both parts are smaller for a small log, and zero for an almost empty one. The result copying is
// not a third part: it says how much of the first part is meant for the compaction.
func (k *Keeper) reserveBytes() (freeing, copying, finishing int64) {
	small, used := k.log.FirstSegmentBytes(), k.log.UsedBytes()
	if used < small/4 {
		return 0, 0, 0
	}
	copying = min(used/2, k.log.SegmentBytes())
	freeing = copying + small
	for _, g := range k.groups {
		m, _ := k.settling.state.Manifest(uint64(g.id))
		for _, f := range m.Files {
			freeing += f.Size
		}
	}
	finishing = min(used/4, int64(k.c.QueueBytes()*len(k.groups)))
	return (freeing/small + 1) * small, copying, (finishing/small + 1) * small
}

// measureSpace updates whether the disk is full, and returns the free space plus the reserve.
func (k *Keeper) measureSpace() int64 {
	s, injected := &k.space, k.fullByFault()
	free, err := k.c.FS.Free(k.c.Dir)
	if err != nil {
		return 0 // the folder was removed, which is reported elsewhere
	}
	available := int64(min(free, 1<<62)) + k.c.FS.Held()
	s.mu.Lock()
	s.available = available
	fit, was := (available-s.reserve)/k.log.FirstSegmentBytes(), s.full.Load()
	full := fit < fullBelow || was && fit < freeFrom || k.c.Mono() < s.failing
	if injected || k.fullByFault() {
		full = was // the measurement is false, and must not outlast the fault
	}
	s.full.Store(full)
	s.mu.Unlock()
	if full && !was {
		k.c.Logger.Error("the disk is full; this node stores no new messages", "free_bytes", free)
	} else if was && !full {
		k.c.Logger.Info("the disk has space again", "free_bytes", free)
	}
	return available
}

// leaves reports whether the available space is at least the given percentage of s.freeing.
func (s *space) leaves(percent int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.available >= s.freeing*percent/100
}

// roomForCopies returns how many bytes a compaction may write. The rest of the available space is
// needed for commands, votes, and the checkpoint after which the old segments are freed.
func (s *space) roomForCopies() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.available - (s.freeing - s.copying)
}

// mayFetch reports whether there is space to store the next chunk for a replica that is catching
// up. A node fetches chunks even if its disk counts as full. A replica with old messages may use
// half of the room for freeing space, because the snapshot at the end of the transfer lets it free
// them. A new replica has only what it has fetched, and needs all that room to compact it.
func (k *Keeper) mayFetch(g *replica) bool {
	k.measureSpace()
	if g.AppliedIndex() == 0 {
		return k.space.leaves(100)
	}
	return k.space.leaves(50)
}

// DropsAppend reports whether a raft message must be dropped because the disk is full. A full node
// normally drops all raft messages that contain publishes.
//
// There is an exception when so many nodes are full that the nodes with space are not a majority of
// the shard. The leader then stops proposing publishes. This node accepts the publishes that were
// already proposed, as long as it keeps enough room for the work of freeing space. It must accept
// them because space is freed by Drop and Trim commands, and these cannot commit before the
// publishes that precede them in the log. The exception does not apply to an injected fault, which
// ends by itself, and must stop the very next publish.
func (k *Keeper) DropsAppend(m transport.Message) bool {
	g := k.dropping(m.Group)
	if g == nil {
		return false
	}
	for _, entry := range m.Raft.GetEntries() {
		for it := topics.Commands(entry.GetData()); it.Next(); {
			if it.Command.Kind == topics.KindPublish {
				g.dropped.Store(entry.GetIndex())
				return true
			}
		}
	}
	return false
}

// dropping returns the replica of a group if this node currently drops its publishes, or else nil.
func (k *Keeper) dropping(group uint64) *replica {
	if !k.DiskFull() {
		return nil
	}
	if g := k.byID[group]; g != nil && (k.fullByFault() || !g.Status().NoSpace || !k.space.leaves(100)) {
		return g
	}
	return nil
}

// CheckDropped refuses a read that would wait for entries that this node has dropped because its
// disk is full, or for a snapshot that must fit on that disk.
func (k *Keeper) CheckDropped(id raftnode.GroupID, consistency wire.Consistency, index uint64) error {
	g := k.dropping(uint64(id))
	if g == nil {
		return nil
	}
	first, applied := g.dropped.Load(), g.AppliedIndex()
	if g.Status().NeedsSnapshot != 0 {
		first = applied + 1
	}
	if first <= applied || consistency != wire.ReadLinearizable && index < first {
		return nil
	}
	return wire.Errorf(wire.NoQuorum, "the disk of node %s is full, so it lacks the latest messages of %s: use another node, or read with read=local", k.nodeName(k.c.ID), id.Name())
}

// spaceProblems returns the problem of a full disk, if there is one.
func (k *Keeper) spaceProblems() []nodestatus.Problem {
	if !k.DiskFull() {
		return nil
	}
	return []nodestatus.Problem{{Reason: v1alpha1.EventDiskFull, Message: fmt.Sprintf(
		"the disk of %s is full (%v), so it stores no new messages: delete a topic, lower its retention, or free space on the disk", k.nodeName(k.c.ID), k.c.FS.Shortage())}}
}
