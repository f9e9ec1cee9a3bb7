package catalogue

import (
	"log/slog"
	"testing"
	"time"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// alone is a Copy on a node without an engine and without peers. The test decides which entries are
// committed.
type alone struct {
	*Copy
	t     *testing.T
	index uint64 // of the catalogue's last entry
}

func newAlone(t *testing.T) *alone {
	t.Helper()
	l, c := layout.New([]layout.Node{{Name: "n1", RaftID: 1}}, 2), &alone{t: t}
	groups, err := group.NewSet(group.Options{
		ID: 1, Layout: func() *layout.Layout { return l }, Logger: slog.New(slog.DiscardHandler), Wake: func() {},
		Reference:              func() (int64, int64) { return 1_000_000, -1 },
		Raw:                    func() (time.Duration, uint32) { return 0, 0 },
		Mono:                   func() time.Duration { return 0 },
		CatalogueChangedLocked: func(*topics.Catalogue) {},
		CatalogueApplied:       func(outcomes []topics.Outcome) { c.Applied(outcomes) },
	})
	if err != nil {
		t.Fatal(err)
	}
	c.Copy = New(groups, Options{Wake: func() {}})
	c.apply(topics.NewForm(topics.Form{ClusterInfo: topics.ClusterInfo{Shards: 2}}))
	return c
}

// entry returns the next entry of the catalogue, which contains the request r.
func (c *alone) entry(r topics.Request) topics.Entry {
	c.index++
	return topics.Entry{Index: c.index, Term: 1, Data: topics.AppendCommand(nil, topics.Command{
		Kind: r.Kind, Session: topics.ForwardingSession{RaftID: 3, Start: 7}, Sequence: c.index,
		Stamp: topics.Stamp{TS: c.index, Eps: -1, Lamport: c.index}, Body: r.Body,
	})}
}

func (c *alone) apply(requests ...topics.Request) {
	c.t.Helper()
	var a raftnode.Apply
	for _, r := range requests {
		a.Entries = append(a.Entries, c.entry(r))
	}
	if err := c.g.Apply(a); err != nil {
		c.t.Fatal(err)
	}
}

func made(name string) topics.Request {
	return topics.NewCreate(topics.TopicChange{Name: name, Spec: topics.DefaultSpec})
}

func TestRefusalsAreForgottenWhenTheCopyCatchesUp(t *testing.T) {
	c := newAlone(t)
	c.apply(made("deleted"), made("grown"))
	deleted, _ := c.Named("deleted")
	grown, _ := c.Named("grown")
	c.Refuse(deleted.UID, DeletedTopic)
	c.Refuse(grown.UID, 1)
	if !c.isDeleted(deleted.UID) || !c.isRefused(grown) {
		t.Fatalf("only %v is recorded", c.refused)
	}
	spec := topics.DefaultSpec
	spec.Partitions = 3
	c.apply(topics.NewDelete(topics.Delete{Name: "deleted", UID: deleted.UID}), topics.NewPut(topics.TopicChange{Name: "grown", Spec: spec}))
	c.apply(topics.NewConfirm(topics.Confirm{UID: grown.UID, Index: c.index}))
	if _, err := c.EnsureTopic(t.Context(), "grown"); err != nil || len(c.refused) != 0 {
		t.Errorf("%v is still recorded; error %v", c.refused, err)
	}
}
