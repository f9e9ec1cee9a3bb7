package server

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/kafka"
	"github.com/wiber/wiber/topics/web"
)

const (
	// To tell how old a consumer group's oldest unread message is, the server reads that message
	// from the log. maxLagReadBytes limits how much one request may read for this purpose. Each
	// read counts as at least readBytes.
	maxLagReadBytes = 64 << 20
	// maxCachedStamps limits the entries of a stampCache.
	maxCachedStamps = 32 << 10
	// A scrape of the metrics reports at most maxScrapedGroups consumer groups. It also stops once
	// the reported groups together have at least maxScrapedPartitions partitions.
	maxScrapedGroups     = 1000
	maxScrapedPartitions = 20_000
	// maxListedPartitions limits the memory that one consumer group needs in a response. Beyond it,
	// partitions without a member and without a committed offset are omitted.
	maxListedPartitions = 50_000
	// lagWithin is how long a request for consumer groups waits for a majority of the nodes. After
	// that, it reports the lag as unknown.
	lagWithin = 3 * time.Second
)

// namedStream is a partition with the name of its topic.
type namedStream struct {
	topic string
	topics.Stream
}

func (a namedStream) compare(b namedStream) int {
	return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.Partition, b.Partition))
}

// lagMeter computes the lag of consumer groups for one request.
type lagMeter struct {
	*Server
	ctx      context.Context // limits the time that the request waits for other nodes
	now      uint64
	readLeft int  // how much of maxLagReadBytes this request has not used yet
	stale    bool // this node may lack acknowledged messages, so no lag is certain
}

func (s *Server) newLagMeter(ctx context.Context, stale bool) *lagMeter {
	now, _ := s.backend.Now()
	return &lagMeter{Server: s, ctx: ctx, now: now, readLeft: maxLagReadBytes, stale: stale}
}

// object returns a consumer group as an object of the API. It omits the offsets of deleted topics.
func (m *lagMeter) object(g topics.ConsumerGroup) *v1alpha1.ConsumerGroup {
	b := m.backend
	info := b.Info()
	strategy, members := kafka.Members(g.Membership)
	status := v1alpha1.GroupStatus{
		Coordinator: b.Leader(uint64(topics.GroupShard(g.Name, info.Shards)) + 1), Generation: g.Generation, Strategy: strategy,
		Members: []v1alpha1.GroupMember{}, Partitions: []v1alpha1.GroupPartition{},
	}
	for _, member := range members {
		status.Members = append(status.Members, v1alpha1.GroupMember{ID: member.ID, InstanceID: member.InstanceID, ClientID: member.Client.ID, Host: member.Client.Host})
	}
	committed := b.Committed(g.Name)
	partitions, complete := m.partitions(members, committed)
	status.LagUnknown = m.stale || !complete
	seconds, secondsKnown := 0.0, true
	caughtUp := map[uint64]bool{}
	for _, key := range slices.SortedFunc(maps.Keys(partitions), namedStream.compare) {
		p := partitions[key]
		m.measure(key, &p, caughtUp)
		status.Partitions = append(status.Partitions, p)
		if p.Lag == nil {
			status.LagUnknown = true
			continue
		}
		status.Lag += *p.Lag
		if p.LagSeconds == nil {
			secondsKnown = false
		} else {
			seconds = max(seconds, *p.LagSeconds)
		}
	}
	if secondsKnown && !status.LagUnknown {
		status.LagSeconds = &seconds
	}
	return &v1alpha1.ConsumerGroup{
		TypeMeta:   v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindGroup},
		ObjectMeta: v1alpha1.ObjectMeta{Name: v1alpha1.EscapeGroupName(g.Name), Namespace: info.Cluster},
		Status:     status,
	}
}

// partitions returns all partitions of a consumer group's topics, with their members and committed
// offsets. complete is false if there are too many, or if nothing tells which topics the group reads.
func (m *lagMeter) partitions(members []kafka.Member, committed []topics.Committed) (all map[namedStream]v1alpha1.GroupPartition, complete bool) {
	all = map[namedStream]v1alpha1.GroupPartition{}
	read := map[string]*topics.Topic{}
	for _, member := range members {
		names := slices.AppendSeq(member.Topics, maps.Keys(member.Partitions))
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			t, ok := m.backend.Topic(name)
			if !ok {
				continue
			}
			read[name] = t
			for _, n := range member.Partitions[name] {
				if n >= 0 && n < int(t.Partitions) {
					all[namedStream{name, t.Stream(uint32(n))}] = v1alpha1.GroupPartition{Member: member.ID}
				}
			}
		}
	}
	for _, c := range committed {
		if t, ok := m.backend.TopicByUID(c.UID); ok {
			read[t.Name] = t
			key := namedStream{t.Name, c.Stream}
			all[key] = v1alpha1.GroupPartition{Member: all[key].Member, Committed: m.position(c)}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(read)) {
		for n := range read[name].Partitions {
			key := namedStream{name, read[name].Stream(n)}
			if _, ok := all[key]; ok {
				continue
			}
			if len(all) >= maxListedPartitions {
				return all, false
			}
			all[key] = v1alpha1.GroupPartition{}
		}
	}
	return all, len(members)+len(committed) > 0
}

// position returns the offset of the next message that a group reads after a commit, or nil.
func (s *Server) position(c topics.Committed) *uint64 {
	var first uint64
	if c.ClientOffset() < 0 {
		first, _, _ = s.backend.Bounds(c.Stream) // 0 after an error, which is not above the first offset
	}
	return c.Position(first)
}

// measure fills in p with the name, the offsets and the lag of partition s. It leaves p.Lag nil if
// the lag is unknown. The caller must already have set p.Member and p.Committed. caughtUp has the
// outcomes of the barriers since the caller read the committed offsets, by raft group.
func (m *lagMeter) measure(s namedStream, p *v1alpha1.GroupPartition, caughtUp map[uint64]bool) {
	p.Topic, p.Partition = s.topic, int(s.Partition)
	x, err := m.backend.Extent(s.Stream)
	group := m.backend.Group(s.Stream)
	if err == nil && p.Committed != nil && *p.Committed > x.Next {
		// The consumer may have read messages that this node has not applied yet.
		if _, tried := caughtUp[group]; !tried {
			caughtUp[group] = m.catchUp(m.ctx, group) == nil
		}
		x, err = m.backend.Extent(s.Stream)
	}
	if err != nil {
		return
	}
	p.First, p.Next = x.First, x.Next
	unread := x.First
	if p.Committed != nil {
		unread = max(*p.Committed, x.First)
		p.Expired = unread - *p.Committed
	}
	if unread > x.Next {
		p.PastEnd = caughtUp[group]
		return
	}
	p.Lag = new(x.Next - unread)
	if unread == x.Next {
		p.LagSeconds = new(0.0)
		return
	}
	c := m.cleaning(s.Stream)
	switch ts, ok := m.stamp(messageKey{s.Stream, unread, uint64(c.Pass), c.Cursor}); {
	case ok && ts == 0: // only a gap is left
		p.Lag, p.LagSeconds = new(uint64(0)), new(0.0)
	case ok:
		millis := (m.now - min(ts, m.now)) / 1000
		p.LagSeconds = new(float64(millis) / 1000)
	}
}

// stamp returns the timestamp of the first message at or after an offset, or 0 if there is none. ok is
// false if the message cannot be read, or if the request has used up maxLagReadBytes.
func (m *lagMeter) stamp(key messageKey) (ts uint64, ok bool) {
	if ts, ok := m.stamps.get(key); ok || m.readLeft <= 0 {
		return ts, ok
	}
	batches, err := m.backend.Read(key.Stream, key.offset, 1)
	if err == nil && len(batches) == 0 {
		return 0, true
	}
	if m.readLeft -= readBytes; err != nil {
		return 0, false
	}
	m.readLeft -= max(len(batches[0].Batch)-readBytes, 0)
	m.stamps.put(key, batches[0].TS)
	return batches[0].TS, true
}

type messageKey struct {
	topics.Stream
	offset uint64
	// The progress of compaction is part of the key, because compaction may remove the message.
	pass, cursor uint64
}

// stampCache remembers the timestamps of messages. If a consumer group makes no progress, its
// oldest unread message then does not have to be read again for each request. The cache is emptied
// when it is full.
type stampCache struct {
	mu     sync.Mutex
	stamps map[messageKey]uint64
}

func (c *stampCache) get(key messageKey) (ts uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ts, ok = c.stamps[key]
	return ts, ok
}

func (c *stampCache) put(key messageKey, ts uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stamps == nil || len(c.stamps) >= maxCachedStamps {
		c.stamps = map[messageKey]uint64{}
	}
	c.stamps[key] = ts
}

// scrapeGroups reports the consumer groups that this node coordinates. If there are too many, it
// prefers those with members.
func (s *Server) scrapeGroups(out web.Scrape) {
	var active, idle []topics.ConsumerGroup
	info := s.backend.Info()
	for shard := range info.Shards {
		if s.backend.Leader(uint64(shard)+1) != info.Node {
			continue
		}
		for _, g := range s.backend.ConsumerGroups(shard) {
			if g.Members > 0 {
				active = append(active, g)
			} else {
				idle = append(idle, g)
			}
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), currentWithin)
	defer cancel()
	groups, meter := append(active, idle...), s.newLagMeter(ctx, false)
	reported, partitions := 0, 0
	for ; reported < min(len(groups), maxScrapedGroups) && partitions < maxScrapedPartitions; reported++ {
		g := meter.object(groups[reported])
		partitions += len(g.Status.Partitions)
		out.Gauge("wiber_consumer_group_members", "Members of a consumer group.", float64(len(g.Status.Members)), "consumer_group", g.Name)
		if g.Status.Lag > 0 || !g.Status.LagUnknown { // a lower bound keeps alerts firing, but 0 would mislead
			out.Gauge("wiber_consumer_group_lag_messages", "Unread messages in all partitions of a consumer group's topics.", float64(g.Status.Lag), "consumer_group", g.Name)
		}
		unknown := 0
		for _, p := range g.Status.Partitions {
			if p.Lag == nil {
				unknown++
			}
		}
		out.Gauge("wiber_consumer_group_unknown_partitions", "Partitions in which a consumer group's lag is unknown.", float64(unknown), "consumer_group", g.Name)
		if seconds := g.Status.LagSeconds; seconds != nil {
			out.Gauge("wiber_consumer_group_lag_seconds", "Age of a consumer group's oldest unread message; absent if unknown.", *seconds, "consumer_group", g.Name)
		}
	}
	out.Gauge("wiber_consumer_groups_omitted", "Consumer groups of this node that have no metrics because there are too many.", float64(len(groups)-reported))
}
