package server

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// currentWithin is how long a topic listing waits for this node to catch up. If that takes longer,
// for example because there is no leader, the listing uses the state that this node has.
const currentWithin = 500 * time.Millisecond

// current waits until this node has applied every acknowledged change to the catalogue.
func (s *Server) current(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, currentWithin)
	defer cancel()
	return s.catchUp(ctx, backend.Catalogue)
}

// currentMessages waits until this node has all acknowledged messages, so that the end offsets that
// it reports are up to date. It gives up after currentWithin.
func (s *Server) currentMessages(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, currentWithin)
	defer cancel()
	var indexes []backend.MinIndex
	for shard := range s.backend.Info().Shards {
		indexes = append(indexes, backend.MinIndex{Group: uint64(shard) + 1})
	}
	_, _ = s.backend.Barrier(ctx, wire.ReadLinearizable, indexes)
}

// topicList serves a TOPICS request, with one line per partition, topic by topic.
type topicList struct {
	s      *session
	client access.Client
	want   []wire.TopicSelector // the topics to list; if empty, all topics are listed
	after  string               // the next page begins with the topic that follows this name
	n      int
	// page has the topics that emit has fetched but not finished, and partition is the next one of
	// page[0]. A page can have a million partitions.
	page      []*topics.Topic
	partition uint32
}

func newTopicList(s *session, q *wire.Request) *topicList {
	return &topicList{s: s, client: s.client, want: slices.Clone(q.Topics)}
}

// prepare implements job. The list must reflect the connection's own writes and include every named
// topic that exists in the cluster. If a topic were missing from the list, a producer would assume
// that the topic is new and has one partition.
func (l *topicList) prepare(ctx context.Context) *wire.Error {
	ctx, cancel := context.WithTimeout(ctx, l.s.srv.opts.ReadTimeout)
	defer cancel()
	if len(l.want) == 0 || slices.ContainsFunc(l.want, wire.TopicSelector.IsPattern) {
		_ = l.s.srv.current(ctx)
	}
	err := l.s.catchUpMissing(ctx, l.want)
	if err == nil {
		_, err = l.s.srv.backend.Barrier(ctx, wire.ReadSession, l.s.allWritten())
	}
	if err != nil {
		return l.s.srv.problem(err, wire.NoQuorum)
	}
	return nil
}

// emit implements job.
func (l *topicList) emit(dst []byte) ([]byte, bool) {
	const page = 128
	for len(dst) < flushBytes {
		switch {
		case len(l.page) == 0:
			if l.page = l.s.srv.backend.Topics(l.after, page); len(l.page) == 0 {
				return wire.AppendEndCount(dst, l.n), false
			}
			l.after = l.page[len(l.page)-1].Name
		case l.partition == l.page[0].Partitions || l.partition == 0 && !l.client.MayRead(l.page[0].Name):
			l.page, l.partition = l.page[1:], 0
		default:
			dst = l.appendPartition(dst, l.page[0], l.partition)
			l.partition++
		}
	}
	return dst, true
}

func (l *topicList) appendPartition(dst []byte, t *topics.Topic, p uint32) []byte {
	matches := func(w wire.TopicSelector) bool { return w.Matches(t.Name, int(p)) }
	if len(l.want) > 0 && !slices.ContainsFunc(l.want, matches) {
		return dst
	}
	b := l.s.srv.backend
	e, err := b.Extent(t.Stream(p))
	if err != nil {
		return dst // the topic was deleted
	}
	l.n++
	group := b.Group(t.Stream(p))
	return wire.AppendTopicLine(dst, &wire.TopicLine{
		Topic: t.Name, Partition: int(p), Partitions: int(t.Partitions), Shard: int(group) - 1,
		Leader: b.Leader(group), First: e.First, Next: e.Next, UID: t.UID, Bytes: e.Bytes, Gaps: l.s.srv.hasGaps(t, p),
	})
}

// appendNodes appends the answer to INFO.
func appendNodes(dst []byte, b backend.Node) []byte {
	nodes := b.Nodes()
	advertises := slices.ContainsFunc(nodes, func(n backend.NodeInfo) bool { return n.Advertised != n.Kafka })
	for _, n := range nodes {
		leads := strings.Join(n.LeaderOf, ",")
		if leads == "" {
			leads = "-"
		}
		fields := []wire.Field{
			{Name: "role", Value: n.Role},
			{Name: "term", Value: strconv.FormatUint(n.Term, 10)},
			{Name: "gossip", Value: n.Gossip},
			{Name: "leads", Value: leads},
		}
		if advertises && n.Kafka != "" {
			fields = append(fields, wire.Field{Name: "kafka", Value: n.Kafka}, wire.Field{Name: "advertised", Value: n.Advertised})
		}
		dst = wire.AppendNodeLine(dst, &wire.NodeLine{Node: n.ID, Fields: fields})
	}
	return wire.AppendEndCount(dst, len(nodes))
}

// appendClocks appends the answer to TIME.
func appendClocks(dst []byte, b backend.Node) []byte {
	clocks := b.Clocks()
	for i := range clocks {
		dst = wire.AppendClockLine(dst, &clocks[i])
	}
	return wire.AppendEndCount(dst, len(clocks))
}
