package storage

import (
	"errors"
	"hash/crc32"
	"path"
	"slices"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/store"
)

// offeredSnapshot is the snapshot of an offer. It is an ordinary checkpoint, and is sent from the
// state files. Before the offer can be used, the checkpoint must be saved and then read once,
// because the first chunk has the snapshot's checksum.
type offeredSnapshot struct {
	info     topics.SnapshotInfo
	files    *store.Outgoing // nil until the checkpoint is saved
	size     uint64          // the bytes that info.Sum covers
	ready    bool            // info.Sum is complete
	sent     bool            // its last chunk was sent
	removals uint64          // see topics.Broker.Removed

	taken time.Duration // when the checkpoint was taken
	// patience is added to offerTimeout. A replica that gets no response asks the other nodes, which
	// take as long to prepare their snapshots, before it returns.
	patience time.Duration
}

const (
	// checksumChunks is the number of chunks that one step of the settle loop adds to a checksum.
	checksumChunks = 8
	// maxOffered limits the snapshots of a source, each of which has open files and buffers.
	maxOffered = 32
)

// errNotSaved means that the checkpoint of a snapshot was dropped or replaced.
var errNotSaved = errors.New("the checkpoint was not saved")

// prepare does the next step towards s.ready. The snapshot ends at entry last of a group.
func (s *offeredSnapshot) prepare(from *settling, group, last uint64, chunkBytes int) (busy bool, err error) {
	if s.files == nil {
		if m, _ := from.state.Manifest(group); m.Applied != last {
			if from.taken == nil {
				return false, errNotSaved
			}
			return false, nil
		}
		if s.files, err = from.state.OpenSnapshot(group); err != nil {
			return false, err
		}
		from.sending = append(from.sending, s)
	}
	for i := 0; i < checksumChunks && !s.ready; i++ {
		data, more, err := s.files.Read(s.size, chunkBytes)
		if err != nil {
			return false, err
		}
		s.info.Sum = crc32.Update(s.info.Sum, castagnoli, data)
		s.size, s.ready = s.size+uint64(len(data)), !more
	}
	return true, nil
}

// tendOffers prepares the snapshots of the offers, and drops the offers that are no longer used.
func (k *Keeper) tendOffers() (busy bool) {
	t, now := &k.transfers, k.c.Mono()
	t.offers = slices.DeleteFunc(t.offers, func(o *offer) bool {
		s := o.snapshot
		if s == nil {
			return now-o.used > offerTimeout
		}
		if s.ready {
			return now-o.used > offerTimeout+s.patience
		}
		done, err := s.prepare(&k.settling, o.Group, o.Last, k.chunkBytes())
		busy = busy || done
		o.used, s.patience = now, time.Duration(k.copies(raftnode.GroupID(o.Group)))*(now-s.taken)
		if err != nil {
			k.cannotRead(k.byID[o.Group], err)
			// Leave its request unanswered, so that the replica turns to another node.
			t.requests = slices.DeleteFunc(t.requests, o.isFor)
		}
		return err != nil
	})
	k.settling.sending = slices.DeleteFunc(k.settling.sending, func(s *offeredSnapshot) bool {
		unused := !slices.ContainsFunc(t.offers, func(o *offer) bool { return o.snapshot == s })
		if unused {
			s.files.Close()
		}
		return unused
	})
	return busy
}

// roomForSnapshot reports whether another snapshot may be offered. If necessary, it drops the offer
// of one that was already sent.
func (t *transfers) roomForSnapshot() bool {
	offered, sent := 0, -1
	for i, o := range t.offers {
		if o.snapshot != nil {
			if offered++; o.snapshot.sent && sent < 0 {
				sent = i
			}
		}
	}
	if offered >= maxOffered && sent >= 0 {
		t.offers = slices.Delete(t.offers, sent, sent+1)
	}
	return offered < maxOffered || sent >= 0
}

// cannotRead handles an error from reading the data of a transfer, and records any damage.
func (k *Keeper) cannotRead(g *replica, err error) {
	if damaged, ok := errors.AsType[*store.CorruptError](err); ok {
		err = errors.Join(err, k.foundDamage(vfs.Join("state", path.Base(damaged.File)), err))
	}
	k.c.Limited.Warn("cannot read data for a transfer", g.id.Attr(), "err", k.ReadError(err))
}

// resume reports whether the snapshot of an offer answers a request that leaves the end of its range
// to the source, and then makes the offer begin where the request does. A replica sends such a
// request again after a timeout, and when it starts over.
func (o *offer) resume(r request, now time.Duration) bool {
	s := o.snapshot
	if s == nil || r.Last != 0 || r.First < o.First || r.First > o.Last+1 || r.MinIndex > o.Last {
		return false
	}
	if s.ready && r.First <= o.Last && now-s.taken > offerTimeout+2*s.patience && s.removals != r.g.Removed() {
		return false // the replica may be waiting for batches to expire, because its disk is full
	}
	o.First = r.First
	o.batches = slices.DeleteFunc(o.batches, func(b topics.Located) bool { return b.Index < r.First })
	return true
}
