package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
	"github.com/wiber/wiber/topics/wire"
)

// checks observes a run and records the first violation. What it remembers about each node is kept
// in node.record.
type checks struct {
	w         *world
	violation error

	leaders map[termKey]leader
	entries map[indexKey]*entry        // entries that some node has applied
	content map[topics.Stream][]string // the payloads that nodes have returned, by offset
	// acked has, for each stream, the offset after the last acknowledged message, and the raft
	// index of that message.
	acked map[topics.Stream]position
	// sent has the highest sequence number that each forwarding session has sent to each group.
	sent map[requestsKey]uint64
	// promoted has the index from which a replica votes in a configuration that is not joint.
	promoted map[replicaKey]uint64
	folders  map[uint64]member.UID // the folder that has each raft id
	former   map[uint64]*record    // the replicas whose nodes have got another raft id
}

type (
	termKey struct {
		group raftnode.GroupID
		term  uint64
	}
	indexKey struct {
		group raftnode.GroupID
		index uint64
	}
	requestsKey struct {
		group   uint64
		session topics.ForwardingSession
	}
	leader struct {
		n          *node
		rightClock bool // the node's clock was correct when it started
	}
	entry struct {
		term  uint64
		since time.Duration // when the entry was first applied by any node
		chain topics.Chain  // the chain hash after this entry; zero until a node reports one
	}
	vote     struct{ term, to uint64 }
	position struct{ next, index uint64 }
	// closed records one observation of a group on a node: the raft term, the closed timestamp that
	// the node reported (ts), and the timestamp of the last entry that it had applied (applied).
	closed struct{ term, ts, applied uint64 }
)

func newChecks(w *world) *checks {
	return &checks{
		w: w, leaders: map[termKey]leader{}, entries: map[indexKey]*entry{},
		content: map[topics.Stream][]string{}, acked: map[topics.Stream]position{}, sent: map[requestsKey]uint64{},
		promoted: map[replicaKey]uint64{}, folders: map[uint64]member.UID{}, former: map[uint64]*record{},
	}
}

func (c *checks) fail(format string, args ...any) {
	if c.violation == nil {
		c.violation = fmt.Errorf("%s: %s", c.w, fmt.Sprintf(format, args...))
	}
}

// elected checks that each term has at most one leader.
func (c *checks) elected(n *node) {
	for _, s := range n.engine.Status() {
		if s.Role != raftnode.Leader {
			continue
		}
		k := termKey{s.Group, s.Term}
		switch other := c.leaders[k].n; {
		case other == nil:
			c.leaders[k] = leader{n, n.wall == 0 && n.machine <= c.w.middle()}
			c.w.count("elections")
		case other != n:
			c.fail("group %s has two leaders in term %d: %s and %s", s.Group, s.Term, other.name, n.name)
		}
	}
}

// sending checks the messages of a node.
func (c *checks) sending(n *node, to uint64, m transport.Message) {
	switch m.Kind {
	case transport.KindRaft:
		c.w.moves.proposing(n, raftnode.GroupID(m.Group), m.Raft.GetEntries())
		if m.Raft.GetType().String() == "MsgVoteResp" && !m.Raft.GetReject() {
			c.voted(n, m.Group, vote{m.Raft.GetTerm(), to})
		}
	case transport.KindClosed:
		nemesis{c.w}.afterClosed(n)
	case transport.KindRequests:
		session, requests, err := topics.DecodeRequests(m.Body)
		if err != nil {
			c.fail("%s sends malformed requests: %v", n.name, err)
			return
		}
		k := requestsKey{m.Group, session}
		for _, r := range requests {
			if r.Sequence <= c.sent[k] {
				c.w.count("requests sent again")
			}
			c.sent[k] = max(c.sent[k], r.Sequence)
		}
	}
}

// voted checks that a node does not vote for two different nodes in the same term.
func (c *checks) voted(n *node, group uint64, v vote) {
	if before := n.votes[group]; before.term == v.term && before.to != v.to {
		c.fail("%s votes for %d and for %d in term %d of group %d", n.name, before.to, v.to, v.term, group)
	}
	n.votes[group] = v
	nemesis{c.w}.afterVote(n)
}

// appended records what a node has synced.
func (c *checks) appended(n *node, recs []wal.Record) {
	for _, r := range recs {
		for _, e := range r.Entries {
			n.durable[r.Group] = append(n.durable[r.Group][:e.GetIndex()-1], e.GetTerm())
		}
		n.commits[r.Group] = max(n.commits[r.Group], n.log.Group(r.Group).Durable().GetCommit())
	}
}

// recovered checks the log and the checkpoint at a start: the node must have all synced entries,
// votes and terms.
func (c *checks) recovered(n *node, log *wal.WAL) {
	if n.damaged {
		c.fail("%s starts although its synced log is damaged", n.name)
	}
	meta, err := store.OpenMeta(n.disk, vfs.Join(nodeDir, nodefile.Name))
	if err != nil {
		c.fail("%s: %v", n.name, err)
		return
	}
	manifest, err := store.OpenState(n.disk, stateDir, meta)
	if err != nil {
		c.fail("%s: the manifest: %v", n.name, err)
		return
	}
	n.behind = 0
	for id := range n.durable {
		g := log.Group(uint64(id))
		last, _ := g.LastIndex()
		if !c.recoveredEntries(n, id, g, last) {
			return
		}
		hs, _, _ := g.InitialState()
		if m, ok := manifest.Manifest(uint64(id)); ok && m.Applied > hs.GetCommit() {
			c.fail("%s: the checkpoint of group %d contains entry %d, but according to its log only %d are committed (D2)", n.name, id, m.Applied, hs.GetCommit())
		}
		if v := n.votes[id]; v.term > hs.GetTerm() || v.term == hs.GetTerm() && v.term != 0 && v.to != hs.GetVote() {
			c.fail("%s has lost its vote in group %d: it was for %d in term %d, and the log has %d in term %d", n.name, id, v.to, v.term, hs.GetVote(), hs.GetTerm())
		}
		most := last
		for _, o := range c.w.nodes {
			most = max(most, uint64(len(o.durable[id])))
		}
		n.behind += most - last
	}
}

// recoveredEntries checks a group's log, which ends at index last, against the entries that the
// node is known to have synced.
func (c *checks) recoveredEntries(n *node, id int, g *wal.Group, last uint64) bool {
	n.commits[id] = max(g.Durable().GetCommit(), g.Base())
	terms := make([]uint64, last)
	for i := range terms {
		var err error
		if index := uint64(i) + 1; index < g.Base() {
			terms[i] = c.entries[indexKey{raftnode.GroupID(id), index}].term
		} else if terms[i], err = g.Term(index); err != nil {
			c.fail("%s: term of entry %d of group %d: %v", n.name, i+1, id, err)
			return false
		}
	}
	synced := n.durable[id]
	n.durable[id] = terms // may include a write that reached the disk just before the crash
	if base := int(g.Base()); base > 0 && (len(synced) < base || synced[base-1] != terms[base-1]) {
		return true // the log was discarded when a snapshot was installed
	}
	if len(synced) > len(terms) {
		// A shorter log is fine if the last write before the crash replaced its tail with entries
		// from a later leader.
		if last == 0 || terms[last-1] <= synced[last-1] {
			c.fail("%s lost synced entries of group %d: the log ends at %d, and %d were synced", n.name, id, last, len(synced))
			return false
		}
		synced = synced[:last]
	}
	for i, term := range synced {
		if terms[i] < term {
			c.fail("%s: entry %d of group %d has term %d, and was synced with term %d", n.name, i+1, id, terms[i], term)
			return false
		}
	}
	return true
}

// applying checks committed entries before a node applies them. All nodes must apply the same
// entries. The timestamp of each message must be higher than the closed timestamp that the node has
// reported. A leader with a correct clock must not assign timestamps in the future, even if it has
// received wrong timestamps from other nodes.
func (c *checks) applying(n *node, a raftnode.Apply) {
	closed, last := n.closed[a.Group], n.engine.LastStamp(a.Group).TS
	latest := uint64(truth(c.w.now + max(c.w.middle(), c.w.wrong) + 2*time.Second))
	for _, e := range a.Entries {
		k := indexKey{a.Group, e.Index}
		if known := c.entries[k]; known == nil {
			c.entries[k] = &entry{term: e.Term, since: c.w.now}
			c.w.moves.applying(a.Group, e)
		} else if known.term != e.Term {
			c.fail("group %s: %s applies entry %d of term %d, and another node that of term %d", a.Group, n.name, e.Index, e.Term, known.term)
		}
		if e.Conf != nil {
			c.configured(a.Group, e)
		}
		for it := topics.Commands(e.Data); it.Next(); {
			ts := it.Command.Stamp.TS
			if it.Command.Kind == topics.KindPublish && (ts <= closed.applied || e.Term == closed.term && ts <= closed.ts) {
				c.fail("%s: group %s: timestamp %d in term %d, after %d was closed in term %d (%d in the log)", n.name, a.Group, ts, e.Term, closed.ts, closed.term, closed.applied)
			}
			if ts > max(last+1, latest) && c.leaders[termKey{a.Group, e.Term}].rightClock {
				c.fail("group %s: a leader with a right clock assigns timestamp %d in term %d, which is %d us in the future", a.Group, ts, e.Term, ts-latest)
			}
			last = max(last, ts)
		}
	}
}

// A node that lacks more than manyEntries entries when it starts is counted as far behind in the
// statistics of the run.
const manyEntries = 30

// applied checks that all replicas have the same state after the same entry (D5). It also checks
// what n knows about each node's progress: if n says that a node has synced an entry, the entry
// must be on that node's disk.
func (c *checks) applied(n *node, group raftnode.GroupID) {
	// These checks come before the return below, because a node whose log the simulation has altered
	// may still clean partitions, or be the coordinator of the consumer group.
	c.w.keyed.applied(n, group)
	if group == c.w.consumers.shard {
		c.w.consumers.applied(n)
	}
	if n.altered != nil {
		return
	}
	for _, o := range c.w.nodes {
		if synced := n.engine.Synced(group, o.id); synced > uint64(len(o.durable[group])) {
			c.fail("group %s: according to %s, %s has synced entry %d, but it has only %d", group, n.name, o.name, synced, len(o.durable[group]))
		}
	}
	chain, index := n.engine.Chain(group)
	if e := c.entries[indexKey{group, index}]; e.chain == (topics.Chain{}) {
		e.chain = chain
	} else if e.chain != chain {
		c.fail("group %s: the chain hash of %s at %d is %s, and that of another node is %s", group, n.name, index, chain, e.chain)
	}
	if n.behind > manyEntries {
		n.behind = 0
		c.w.count("starts with many missing entries")
	}
}

// closed records a node's closed timestamp for a group, and checks that it does not decrease within
// a term.
func (c *checks) closed(n *node, g raftnode.GroupID) {
	now := closed{term: n.engine.Leadership(uint64(g)).Term, ts: n.engine.Closed(uint64(g)), applied: n.engine.LastStamp(g).TS}
	if before := n.closed[g]; before.term == now.term && now.ts < before.ts {
		c.fail("%s: the closed timestamp of group %s went back from %d to %d in term %d", n.name, g, before.ts, now.ts, now.term)
	}
	n.closed[g] = now
	if now.ts > now.applied {
		c.w.count("closed timestamps of leaders")
	}
}

// acknowledged checks an acknowledgement: a majority must have the message on disk (D1), and all
// receipts for the same message must agree.
func (c *checks) acknowledged(a *attempt, r wire.Receipt) {
	m := a.m
	c.onMajority(m.payload, c.w.group(m.stream), r)
	if r.Duplicate {
		c.w.count("duplicates")
		if m.by.kind == plain {
			c.fail("a message without id and number is a duplicate: %.20s", m.payload)
		}
	}
	if m.by.kind == restored {
		if was := m.before(); r.Offset != was.Offset || r.Stamp != was.Stamp {
			c.fail("restored message %d has the receipt %+v, want %+v", m.number, r, *was)
		}
		c.w.countReplacing("restored messages", 1)
	}
	if m.acked {
		if lasting(m.receipt) != lasting(r) && r.Offset != wire.NoOffset {
			c.fail("the receipt of %.20s was %+v, and is %+v", m.payload, m.receipt, r)
		}
		return
	}
	m.acked, m.receipt = true, r
	c.w.count("acknowledgements")
	end := c.acked[m.stream]
	c.acked[m.stream] = position{max(end.next, r.Offset+1), max(end.index, r.Index)}
}

// lasting returns a receipt without the fields that may differ when the message is sent again.
// onMajority checks those.
func lasting(r wire.Receipt) wire.Receipt {
	r.Synced, r.Replicas, r.Duplicate = 0, 0, false
	return r
}

// onMajority checks that a majority of the voters has the entry of a receipt on disk (D1). The
// receipt must have a number of voters that the group has had since that entry.
func (c *checks) onMajority(what string, group raftnode.GroupID, r wire.Receipt) {
	hadVoters := func(c conf) bool { return len(c.Voters) == r.Replicas }
	if r.Synced > r.Replicas || !slices.ContainsFunc(c.w.moves.since(group, r.Index), hadVoters) {
		c.fail("%.60s is on %d of %d replicas according to its receipt", what, r.Synced, r.Replicas)
	}
	if r.Offset != wire.NoOffset && !c.w.moves.durable(group, r.Index, r.Term) {
		c.fail("%.60s is acknowledged at index %d of group %d, but no majority of the voters has it on disk", what, r.Index, group)
	}
}

// read checks that a node has all messages of a stream before the offset "end". It also reads a few
// messages, and checks that other nodes have returned the same ones.
func (c *checks) read(n *node, s topics.Stream, end uint64) {
	_, next, err := n.engine.Bounds(s)
	if err != nil {
		if end > 0 {
			c.fail("%s cannot read %v, where %d messages were acknowledged: %v", n.name, s, end, err)
		}
		return
	}
	if next < end {
		c.fail("%s has %v up to %d, but %d messages were acknowledged before the read", n.name, s, next, end)
		return
	}
	if next > 0 {
		from := uint64(c.w.rnd.Int64N(int64(next)))
		if end > 0 && c.w.chance(0.5) {
			from = end - 1
		}
		c.contents(n, s, from, 8<<10)
	}
}

// contents reads messages, and compares them with those that other nodes have returned at the same
// offsets.
func (c *checks) contents(n *node, s topics.Stream, from uint64, maxBytes int) []topics.StoredBatch {
	batches, err := n.engine.Read(s, from, maxBytes)
	if errors.Is(err, backend.ErrTopicGone) || n.unreadable(err) {
		return nil
	}
	if err != nil {
		c.fail("%s: read %v at %d: %v", n.name, s, from, err)
		return nil
	}
	for _, b := range batches {
		if b.Base+uint64(b.Count) <= from || b.Base > from {
			c.fail("%s: %v: a batch of %d messages at %d, want offset %d", n.name, s, b.Count, b.Base, from)
			return nil
		}
		payload, err := value(b.Batch)
		if err != nil {
			c.fail("%s: %v at %d: %v", n.name, s, b.Base, err)
			return nil
		}
		if n.altered == nil {
			c.same(n, s, b.Base, payload)
		}
		from = b.Base + uint64(b.Count)
	}
	return batches
}

func (c *checks) same(n *node, s topics.Stream, offset uint64, payload []byte) {
	known := c.content[s]
	for uint64(len(known)) <= offset {
		known = append(known, "")
	}
	c.content[s] = known
	if known[offset] == "" {
		known[offset] = string(payload)
	} else if known[offset] != string(payload) {
		c.fail("%s: %v has %.20q at %d, and had %.20q", n.name, s, payload, offset, known[offset])
	}
}

// all reads a whole stream, and checks that the timestamps of its batches increase.
func (c *checks) all(n *node, s topics.Stream) (all []topics.StoredBatch) {
	_, end, err := n.engine.Bounds(s)
	if err != nil {
		c.fail("%s: bounds of %v: %v", n.name, s, err)
	}
	var last uint64
	for next := uint64(0); next < end && c.violation == nil; {
		batches := c.contents(n, s, next, 64<<10)
		if len(batches) == 0 {
			c.fail("%s: %v ends at %d, want %d", n.name, s, next, end)
		}
		for _, b := range batches {
			if b.TS <= last {
				c.fail("%s: %v at %d: timestamp %d after %d", n.name, s, b.Base, b.TS, last)
			}
			last, next = b.TS, b.Base+uint64(b.Count)
		}
		all = append(all, batches...)
	}
	return all
}

// value returns the value of a batch's first message.
func value(b []byte) ([]byte, error) {
	if err := batch.Check(b); err != nil {
		return nil, err
	}
	it := batch.Iterate(b, 1<<20)
	if !it.Next() {
		return nil, fmt.Errorf("an empty batch: %v", it.Err())
	}
	return it.Record().Value, nil
}

// openFailed checks the error of a failed start. The failure is a violation unless the simulation
// has damaged the node's log and the error says so.
func (c *checks) openFailed(n *node, err error) {
	var corrupt *wal.CorruptError
	if (errors.As(err, &corrupt) || errors.Is(err, member.ErrNotRestartable)) && n.damaged {
		n.damaged = false
		return
	}
	c.fail("%s does not start: %v", n.name, err)
}

// refused records a violation: a node has unexpectedly concluded that it must not take part in the
// cluster.
func (c *checks) refused(n *node, err error) {
	c.fail("%s is refused: %v", n.name, err)
}

// joined checks that a node whose folder was erased or retired does not rejoin under a previous
// raft id, because it may have voted with that id (D6).
func (c *checks) joined(n *node, m *member.Membership) {
	id, uid := listed(m.Nodes, n), n.boot.Info().UID
	if other, used := c.folders[id]; used && other != uid || id < n.id {
		c.fail("%s joins with raft id %d, which another folder has had", n.name, id)
	}
	if c.folders[id] = uid; id != n.id {
		n.become(id)
	}
}

// atRest reports whether all wanted nodes are in the same state, which is the newest.
func (c *checks) atRest() bool {
	nodes := c.w.wanted()
	for id := range raftnode.GroupID(c.w.o.Shards + 1) {
		var chain topics.Chain
		var at uint64
		for i, n := range nodes {
			if n.engine == nil || n.altered != nil || n.erased || n.wounded != nil {
				return false
			}
			ch, index := n.engine.Chain(id)
			if i > 0 && (index != at || ch != chain) {
				return false
			}
			chain, at = ch, index
		}
		if c.entries[indexKey{id, at + 1}] != nil {
			return false // a node that has left since had applied more
		}
	}
	return true
}

// final checks each node's whole log against the sent and the acknowledged messages.
func (c *checks) final() {
	for _, n := range c.w.wanted() {
		c.finalNode(n)
		c.w.churn.final(n)
		c.w.growth.final(n)
		c.w.consumers.applied(n)
		for _, t := range c.w.batchTopics {
			t.final(n)
		}
	}
}

// knowsSynced checks that each group's log records how much a majority of the nodes has synced.
func (c *checks) knowsSynced(n *node) {
	for id := range raftnode.GroupID(c.w.o.Shards + 1) {
		known := 0
		for _, o := range c.w.wanted() {
			if n.engine.Synced(id, o.id) > 0 {
				known++
			}
		}
		if known <= len(c.w.wanted())/2 {
			c.fail("%s knows only of %d nodes which entries of group %s they have synced", n.name, known, id)
		}
	}
}

func (c *checks) finalNode(n *node) {
	c.knowsSynced(n)
	at := map[string]uint64{} // payload -> offset
	for _, name := range c.w.work.streams {
		t, ok := n.engine.Topic(name.topic)
		if !ok {
			continue
		}
		s := topics.Stream{UID: t.UID, Partition: name.partition}
		c.all(n, s)
		_, end, _ := n.engine.Bounds(s)
		for offset, payload := range c.content[s] {
			if offset >= int(end) {
				c.fail("%s: %v ends at %d, but another node has returned offset %d", n.name, name, end, offset)
			}
			if before, twice := at[payload]; twice {
				c.fail("%.20q is stored twice: at %d and at %d of %v", payload, before, offset, name)
			}
			at[payload] = uint64(offset)
		}
	}
	sent := 0
	for _, p := range c.w.work.publishers {
		for _, m := range p.messages {
			offset, stored := at[m.payload]
			if stored {
				sent++
			}
			switch {
			case m.acked && !stored:
				c.fail("%s lost %.20q, which was acknowledged at %d", n.name, m.payload, m.receipt.Offset)
			case m.acked && m.receipt.Offset != wire.NoOffset && m.receipt.Offset != offset:
				c.fail("%s has %.20q at %d, but it was acknowledged at %d", n.name, m.payload, offset, m.receipt.Offset)
			}
		}
	}
	if sent != len(at) {
		c.fail("%s has %d messages, but only %d of them were sent", n.name, len(at), sent)
	}
}
