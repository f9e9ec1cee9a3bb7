package storage

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// A transfer takes a range of one group's entries, and copies their live batches into a store
// segment, chunk by chunk. If a source refuses a request or does not respond, the transfer
// continues at the same batch with the next source. Transfers are used by replicas that need a
// snapshot (snapshot.go). A node can be its own source, so they are also used for compaction and
// repair (compact.go). This file has the receiving side, and source.go has the sending side.

// transfers is the state of all transfers. Only the settle loop uses it, except for the inbox, to
// which other goroutines add messages.
type transfers struct {
	mu    sync.Mutex // guards inbox
	inbox []received

	lastID     uint64   // id of the last Fetch; unique across starts
	installing *catchUp // the catch-up whose group is being stopped to install the snapshot

	requests []request // requests that this node has yet to answer as a source, oldest first
	offers   []*offer
	throttle throttle
}

// received is a Fetch or a Chunk.
type received struct {
	from uint64
	transport.Message
}

const (
	// maxReceived is the maximum number of messages in the inbox; further ones are dropped. Few are
	// needed, because a node has at most two unanswered requests for each group.
	maxReceived = 1024
	// fetchTimeout is how long to wait for a response before asking the next source. It doubles
	// with each consecutive timeout, up to a factor of eight.
	fetchTimeout = time.Second
	// fetchPause is the time between two attempts after all sources have failed.
	fetchPause = 200 * time.Millisecond
)

// fetcher is the receiving side of a transfer.
type fetcher struct {
	g        *replica
	fetch    topics.Fetch  // the next request; its ID is 0 until it is sent
	local    bool          // if set, this node itself is the first source to try
	ahead    *outlook      // see span.ahead
	source   uint64        // raft id of the node to fetch from; 0 before the first request
	failures int           // consecutive failures
	timeouts int           // consecutive timeouts
	due      time.Duration // when to send the next request or, once it is sent, when it times out
	chunk    *topics.Chunk // the response, if one has arrived

	store *wal.Store // nil before the first chunk
	asOf  uint64     // the highest Chunk.AsOf of the chunks received so far
}

// Receive passes a Fetch or a Chunk from another node to the settle loop.
func (k *Keeper) Receive(from uint64, m transport.Message) {
	t := &k.transfers
	t.mu.Lock()
	if len(t.inbox) < maxReceived {
		t.inbox = append(t.inbox, received{from, m})
	}
	t.mu.Unlock()
	k.c.WakeSettle()
}

// transfer does one step of each transfer.
func (k *Keeper) transfer() (busy bool, err error) {
	t := &k.transfers
	t.mu.Lock()
	inbox := t.inbox
	t.inbox = nil
	t.mu.Unlock()
	for _, m := range inbox {
		if err := k.dispatch(m); err != nil {
			k.refuse(m.from, raftnode.GroupID(m.Group), err)
		}
	}
	busy, err = k.compact()
	for _, g := range k.groups {
		if err == nil && t.installing == nil {
			var done bool
			done, err = k.catchUp(g)
			busy = busy || done
		}
	}
	return k.serve() || busy, err
}

// dispatch queues a request, or passes a response to its fetcher.
func (k *Keeper) dispatch(m received) error {
	g := k.byID[m.Group]
	if g == nil {
		return errors.New("this node has no replica of the group")
	}
	if m.Kind == transport.KindFetch {
		f, err := topics.DecodeFetch(m.Body)
		if err == nil {
			k.transfers.enqueue(request{from: m.from, g: g, Fetch: f})
		}
		return err
	}
	c, err := topics.DecodeChunk(m.Body)
	f := k.fetcherOf(g, m.from, c.ID)
	if err != nil || f == nil {
		return err
	}
	if c.AsOf >= raftnode.MaxIndex {
		return errors.New("a chunk has an impossible index")
	}
	if !c.Refused {
		if err := c.Check(&f.fetch); err != nil {
			return err
		}
		if err := g.CheckBatches(m.from, c.Batches); err != nil {
			return err
		}
	}
	f.chunk = &c
	return nil
}

// fetcherOf returns the fetcher that is waiting for source to answer the request with the given id,
// or nil if there is none.
func (k *Keeper) fetcherOf(g *replica, source, id uint64) *fetcher {
	waits := func(f *fetcher) bool { return f.g == g && f.source == source && f.fetch.ID == id && id != 0 }
	if c := g.catchUp; c != nil && waits(&c.fetcher) {
		return &c.fetcher
	}
	if f := g.lookout.asking; f != nil && waits(f) {
		return f
	}
	if c := k.reclaim.compaction; c != nil && waits(&c.fetcher) {
		return &c.fetcher
	}
	return nil
}

// poll returns the response to a fetcher's request, or nil if there is none yet. It also sends the
// request when it is due. failed reports that the source refused or timed out, and that the fetcher
// has moved to the next source.
func (k *Keeper) poll(f *fetcher) (c *topics.Chunk, failed bool) {
	now := k.c.Mono()
	c, f.chunk = f.chunk, nil
	switch {
	case c != nil && !c.Refused:
		f.fetch.ID, f.due = 0, now
		f.failures, f.timeouts = 0, 0
		k.counters.copied(f.source == k.c.ID, len(c.Data))
		return c, false
	case c == nil && now < f.due:
		return nil, false
	case f.fetch.ID == 0:
		k.request(f)
		return nil, false
	case c == nil:
		f.timeouts++
	}
	k.changeSource(f)
	return nil, true
}

// request sends a fetcher's next request.
func (k *Keeper) request(f *fetcher) {
	if f.source == 0 {
		f.source = k.sources(f)[0]
	}
	k.transfers.lastID++
	f.fetch.ID, f.due = k.transfers.lastID, k.c.Mono()+fetchTimeout<<min(f.timeouts, 3)
	if f.source == k.c.ID {
		k.transfers.enqueue(request{from: k.c.ID, g: f.g, Fetch: f.fetch, ahead: f.ahead})
	} else {
		k.send(f.source, f.g, transport.KindFetch, f.fetch.Encode())
	}
}

// changeSource makes a fetcher ask the next source.
func (k *Keeper) changeSource(f *fetcher) {
	sources := k.sources(f)
	f.source = sources[(slices.Index(sources, f.source)+1)%len(sources)]
	f.fetch.ID, f.due = 0, k.c.Mono()
	if f.failures++; f.failures%len(sources) == 0 {
		f.due += fetchPause
	}
}

// sources returns the nodes that a fetcher may ask, in order of preference. The leader comes before
// the other peers. After installing a snapshot, the replica must get the later entries from the
// leader. But only the node that served the snapshot makes sure not to free those entries, so it is
// best if that node is the leader.
func (k *Keeper) sources(f *fetcher) (ids []uint64) {
	leader := f.g.Status().Leader
	if leader != 0 && leader != k.c.ID {
		ids = append(ids, leader)
	}
	for _, n := range k.c.Layout().Replicas(f.g.id) {
		if n.Number() != raftnode.NodeOf(leader) && n.Number() != raftnode.NodeOf(k.c.ID) {
			ids = append(ids, n.RaftID)
		}
	}
	if f.local || len(ids) == 0 {
		return slices.Insert(ids, 0, k.c.ID)
	}
	return ids
}

// write adds a chunk to the fetcher's store segment, and finishes the segment after the last chunk.
// After an error the caller must call abort.
func (k *Keeper) write(f *fetcher, c *topics.Chunk) error {
	if f.store == nil {
		f.fetch.Last = c.Last
		f.store = k.log.NewStore(wal.GroupRange{Group: uint64(f.g.id), First: f.fetch.First, Last: c.Last})
	}
	f.asOf = max(f.asOf, c.AsOf)
	if c.More {
		last := c.Batches[len(c.Batches)-1]
		f.fetch.From = topics.StreamRecord{Stream: last.Stream, Base: last.Next()}
		k.request(f) // ask now, so that the source reads the next chunk while this one is written
	}
	if err := f.store.Add(c.Batches, c.Data); err != nil || c.More {
		return err
	}
	return f.store.Finish()
}

// abort removes the store segment that is being written.
func (f *fetcher) abort() {
	if f.store != nil {
		f.store.Abort()
		f.store = nil
	}
}
