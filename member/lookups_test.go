package member

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// After a topic has got more partitions, a message may belong to a different partition than before.
// The node then looks up the message's id in the old partition before it sends the message. During
// the lookup, later publishes from the same session to the new partition must wait. Publishes from
// other sessions are sent at once.
func TestPublishesKeepTheirOrderDuringALookup(t *testing.T) {
	for _, c := range []struct {
		what   string
		answer topics.Result
		want   []string // the messages that are sent to the new partition once the lookup is answered
		err    wire.Code
	}{
		{"unknown", topics.Result{}, []string{"1", "2"}, ""},
		{"known", topics.Result{NoOffset: true, Ack: wire.Ack{Duplicate: true}}, []string{"2"}, ""},
		{"refused", topics.Result{Code: topics.Busy}, []string{"2"}, wire.Busy},
	} {
		t.Run(c.what, func(t *testing.T) {
			e := newLonely(t, 1, quiet)
			spec := topics.DefaultSpec
			spec.Partitions = 2
			e.commit(formed(), made("a"), topics.NewPut(topics.TopicChange{Name: "a", Spec: spec}), topics.NewConfirm(topics.Confirm{UID: 1, Index: 3}))
			shard := func(partition uint32) *group.Replica { return e.groups.Of(topics.Stream{UID: 1, Partition: partition}) }
			for p := range uint32(2) {
				e.onState(raftnode.State{Group: shard(p).ID(), Term: 1, Leader: 2})
			}
			sent := func() (values []string) {
				for _, r := range e.forwarded(shard(1)) {
					values = append(values, string(r.Body[len(r.Body)-1:]))
				}
				return values
			}
			var first, second, other answered
			e.Publish(&backend.Publish{UID: 1, Partition: 1, Partitions: 2, Hash: 3, ID: "i", Session: 1, Batch: []byte("1"), Done: &first})
			e.Publish(&backend.Publish{UID: 1, Partition: 1, Session: 1, Batch: []byte("2"), Done: &second})
			e.Publish(&backend.Publish{UID: 1, Partition: 1, Session: 2, Batch: []byte("3"), Done: &other})
			if got := sent(); !slices.Equal(got, []string{"3"}) {
				t.Fatalf("sent %q before the id is looked up", got)
			}
			lookups := e.forwarded(shard(0))
			if len(lookups) != 1 || lookups[0].Kind != topics.KindLookup {
				t.Fatalf("%+v", lookups)
			}
			c.answer.Sequence, c.answer.UID = lookups[0].Sequence, 1
			e.Receive(2, transport.Message{Kind: transport.KindResults, Group: uint64(shard(0).ID()), Body: topics.EncodeResults(nil, e.session, []topics.Result{c.answer})})
			if got := sent(); !slices.Equal(got, c.want) {
				t.Errorf("sent %q, want %q", got, c.want)
			}
			var refused *wire.Error
			if errors.As(first.err, &refused); refused != nil && refused.Code != c.err || refused == nil && c.err != "" {
				t.Error(first.err)
			}
			if len(e.publisher.lookups.queues) != 0 {
				t.Errorf("%d queues are left", len(e.publisher.lookups.queues))
			}
		})
	}
}

// A publish is queued behind an earlier publish whose id is being looked up. It must fail when its
// own timeout expires, even though the earlier publish is still waiting.
func TestPublishThatWaitsForALookupKeepsItsTimeout(t *testing.T) {
	e := newLonely(t, 1, quiet)
	spec := topics.DefaultSpec
	spec.Partitions = 2
	e.commit(formed(), made("a"), topics.NewPut(topics.TopicChange{Name: "a", Spec: spec}), topics.NewConfirm(topics.Confirm{UID: 1, Index: 3}))
	var first, second answered
	e.Publish(&backend.Publish{UID: 1, Partition: 1, Partitions: 2, Hash: 3, ID: "i", Session: 1, Timeout: time.Minute, Batch: []byte("1"), Done: &first})
	e.Publish(&backend.Publish{UID: 1, Partition: 1, Session: 1, Timeout: time.Second, Batch: []byte("2"), Done: &second})
	e.now = 2 * time.Second
	e.publisher.expireLookups(e.now)
	var refused *wire.Error
	if !errors.As(second.err, &refused) || refused.Code != wire.NoQuorum || first.err != nil {
		t.Errorf("after 2 s the one with a second has %v, the one with a minute %v", second.err, first.err)
	}
	e.now = 2 * time.Minute
	e.publisher.expireLookups(e.now)
	if first.err == nil || len(e.publisher.lookups.queues) != 0 {
		t.Errorf("after 2 minutes the first has %v, and %d queues are left", first.err, len(e.publisher.lookups.queues))
	}
}

// Publishes must expire in a fixed order, not in map iteration order, so that the simulation is
// deterministic.
func TestLookupsExpireInAFixedOrder(t *testing.T) {
	var l lookups
	var want []*backend.Publish
	for session := range uint64(20) {
		want = append(want, new(backend.Publish))
		l.queue(lookupKey{session: session}, &lookup{p: want[session], left: 1})
	}
	if late, _ := l.expire(time.Second); !slices.Equal(late, want) {
		t.Error("the publishes do not expire in the order of their sessions")
	}
}
