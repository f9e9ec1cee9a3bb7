package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

func (s *Server) routeGroups(mux *web.Mux) {
	mux.Route("/v1/groups", web.Get(s.getGroups).For(access.NeedAny))
	mux.Route("/v1/groups/{group}", web.Methods{
		http.MethodGet:    {Do: s.getGroup, Need: access.NeedAny},
		http.MethodDelete: {Do: s.deleteGroup, Params: []string{"dry-run"}},
	})
	mux.Route("/v1/groups/{group}/reset", web.Post(s.resetGroup, "to", "topic", "dry-run"))
}

// currentAll waits until this node has applied everything that the catalogue and all shards have
// acknowledged.
func (s *Server) currentAll(ctx context.Context) error {
	indexes := []backend.MinIndex{{Group: backend.Catalogue}}
	for shard := range s.backend.Info().Shards {
		indexes = append(indexes, backend.MinIndex{Group: uint64(shard) + 1})
	}
	if _, err := s.backend.Barrier(ctx, wire.ReadLinearizable, indexes); err != nil {
		return wire.Errorf(wire.NoQuorum, "timed out waiting for a majority of the nodes: try again, or start more nodes of the cluster")
	}
	return nil
}

func (s *Server) getGroups(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), lagWithin)
	defer cancel()
	stale := s.currentAll(ctx) != nil
	var groups []topics.ConsumerGroup
	for shard := range s.backend.Info().Shards {
		groups = append(groups, s.backend.ConsumerGroups(shard)...)
	}
	slices.SortFunc(groups, func(a, b topics.ConsumerGroup) int { return strings.Compare(a.Name, b.Name) })
	head, _ := json.Marshal(v1alpha1.NewList(v1alpha1.KindGroup, []v1alpha1.ConsumerGroup{}))
	out := s.streams.NewList(w, string(bytes.TrimSuffix(head, []byte("]}"))), nil)
	defer out.Close()
	meter := s.newLagMeter(ctx, stale)
	for _, g := range groups {
		object := meter.object(g)
		if !object.Restrict(access.ClientOf(r)) {
			continue
		}
		item, _ := json.Marshal(object) // groups can always be encoded
		if out.Add(item) != nil {
			return nil // the client has disconnected
		}
	}
	out.End("]}\n")
	return nil
}

func (s *Server) getGroup(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), lagWithin)
	defer cancel()
	err := s.currentAll(ctx)
	name := v1alpha1.UnescapeGroupName(r.PathValue("group"))
	g, ok := s.backend.ConsumerGroup(name)
	switch {
	case ok:
		object := s.newLagMeter(ctx, err != nil).object(g)
		if client := access.ClientOf(r); !object.Restrict(client) {
			return web.Refusal(v1alpha1.GroupDenied(client, object.Name))
		}
		return web.WriteJSON(w, http.StatusOK, object)
	case err != nil:
		return err
	}
	return noGroup(name)
}

func noGroup(name string) error {
	return wire.Errorf(web.NoGroup, "group %s does not exist", v1alpha1.EscapeGroupName(name))
}

var errGroupInUse = wire.Errorf(web.Conflict, "the group has members: stop its consumers first; a consumer that was killed remains a member until its session times out")

// idleGroup returns the name of the consumer group that a request wants to change, and whether that
// group exists. It fails if the group has members.
func (s *Server) idleGroup(ctx context.Context, r *http.Request) (name string, exists bool, err error) {
	if err := v1alpha1.CheckName(v1alpha1.KindGroup, r.PathValue("group")); err != nil {
		return "", false, wire.Errorf(wire.Syntax, "%v", err)
	}
	if err := s.currentAll(ctx); err != nil {
		return "", false, err
	}
	name = v1alpha1.UnescapeGroupName(r.PathValue("group"))
	g, exists := s.backend.ConsumerGroup(name)
	if g.Members > 0 {
		return "", false, errGroupInUse
	}
	return name, exists, nil
}

// changeGroup submits an operator's change to a consumer group and waits for the result. If the
// request is a dry run, it does nothing.
func (s *Server) changeGroup(ctx context.Context, r *http.Request, c topics.GroupChange) error {
	dry, err := web.Flag(r, "dry-run")
	if dry || err != nil {
		return err
	}
	if web.Abandoned(r) { // the client may have made a later change through another node
		return context.Canceled
	}
	donec := make(chan error, 1)
	s.backend.ChangeGroup(c, func(err error) { donec <- err })
	select {
	case err = <-donec:
	case <-ctx.Done():
		err = ctx.Err()
	}
	switch {
	case errors.Is(err, backend.ErrNoGroup):
		return noGroup(c.Name)
	case errors.Is(err, backend.ErrGroupInUse):
		return errGroupInUse
	}
	return err
}

func (s *Server) deleteGroup(w http.ResponseWriter, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), changeWithin)
	defer cancel()
	name, exists, err := s.idleGroup(ctx, r)
	if err != nil {
		return err
	}
	if !exists {
		return noGroup(name)
	}
	if err := s.changeGroup(ctx, r, topics.GroupChange{Name: name, Delete: true}); err != nil {
		return err
	}
	return web.WriteJSON(w, http.StatusOK, struct{}{})
}

// resetGroup sets a consumer group's committed offsets to the position in the parameter "to". If
// the group does not exist and the request names a topic, resetGroup creates the group.
func (s *Server) resetGroup(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	to, refused := wire.ParsePosition(web.Time(query, "to"))
	if refused != nil {
		return wire.Errorf(refused.Code, "to: %s", refused.Text)
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeWithin)
	defer cancel()
	name, exists, err := s.idleGroup(ctx, r)
	if err != nil {
		return err
	}
	if !exists && !query.Has("topic") {
		return noGroup(name)
	}
	committed := s.backend.Committed(name)
	selected, err := s.partitionsToReset(query.Get("topic"), committed)
	if err != nil {
		return err
	}
	if to.Kind == wire.AtOffset && len(selected) > 1 {
		return wire.Errorf(wire.Syntax, "an offset needs a single partition: specify one as the topic, as in %s/0", selected[0].topic)
	}
	old := map[topics.Stream]*uint64{}
	for _, c := range committed {
		old[c.Stream] = s.position(c)
	}
	now, _ := s.backend.Now()
	change, result := topics.GroupChange{Name: name}, v1alpha1.GroupReset{Created: !exists}
	for _, p := range selected {
		offset, lag, err := s.offsetAt(p, to, now)
		if err != nil {
			return err
		}
		const noEpoch = math.MaxUint32 // Kafka clients read this value as -1, which means "no leader epoch"
		change.Offsets = append(change.Offsets, topics.Committed{Stream: p.Stream, Offset: offset, LeaderEpoch: noEpoch})
		result.Offsets = append(result.Offsets, v1alpha1.OffsetReset{Topic: p.topic, Partition: int(p.Partition), Old: old[p.Stream], New: offset, Lag: lag})
	}
	if err := s.changeGroup(ctx, r, change); err != nil {
		return err
	}
	return web.WriteJSON(w, http.StatusOK, result)
}

// partitionsToReset returns the partitions that a reset applies to. The parameter topic selects
// them, and has the form TOPIC or TOPIC/PARTITION. If it is empty, the result is all partitions of
// the topics in which the consumer group has committed offsets.
func (s *Server) partitionsToReset(topic string, committed []topics.Committed) (selected []namedStream, err error) {
	add := func(t *topics.Topic, only int) {
		for p := range t.Partitions {
			if only == wire.AnyPartition || only == int(p) {
				selected = append(selected, namedStream{t.Name, t.Stream(p)})
			}
		}
	}
	if topic == "" {
		for i, c := range committed {
			if t, ok := s.backend.TopicByUID(c.UID); ok && (i == 0 || committed[i-1].UID != c.UID) {
				add(t, wire.AnyPartition)
			}
		}
		if len(selected) == 0 {
			return nil, wire.Errorf(web.Conflict, "the group has no offsets yet: specify a topic")
		}
		slices.SortFunc(selected, namedStream.compare)
		return selected, nil
	}
	want, refused := wire.ParseTopic(topic)
	if refused != nil {
		return nil, refused
	}
	t, ok := s.backend.Topic(want.Name)
	if !ok {
		return nil, wire.Errorf(wire.NoTopic, "topic %s does not exist", want.Name)
	}
	if add(t, want.Partition); len(selected) == 0 {
		return nil, wire.Errorf(wire.Range, "%s does not exist: the topic's last partition is %d", want, t.Partitions-1)
	}
	return selected, nil
}

// offsetAt returns the offset of a position in partition p. lag is the number of offsets from that
// offset to the end of the partition.
func (s *Server) offsetAt(p namedStream, at wire.Position, now uint64) (offset, lag uint64, err error) {
	first, next, err := s.backend.Bounds(p.Stream)
	if err != nil {
		return 0, 0, err
	}
	switch ts, isTime := at.Time(now); {
	case isTime:
		offset, err = s.backend.Seek(p.Stream, ts)
	case at.Kind == wire.Earliest:
		offset = first
	case at.Kind == wire.Latest:
		offset = next
	case at.Kind != wire.AtOffset:
		err = wire.Errorf(wire.Syntax, "a group cannot be reset to a cursor: use earliest, latest, an offset or a time")
	case at.Offset < first || at.Offset > next:
		err = wire.Errorf(wire.Range, "offset %d is out of range for %s/%d: use %d to %d", at.Offset, p.topic, p.Partition, first, next)
	default:
		offset = at.Offset
	}
	return offset, next - min(offset, next), err
}
