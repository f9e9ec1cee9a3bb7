package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backup"
)

// This file copies the offsets of consumer groups to a backup and back.

// groups returns all consumer groups. A cluster of release 21388d6d has none.
func (s *topicStore) groups(ctx context.Context) ([]v1alpha1.ConsumerGroup, error) {
	var l v1alpha1.GroupList
	err := s.retry(ctx, func(ctx context.Context, to *apiclient.Client) error { return to.Get(ctx, s.root+"groups", nil, &l) })
	if err != nil && apiclient.RefusalCode(err) != http.StatusNotFound {
		return nil, fmt.Errorf("list the consumer groups: %w", err)
	}
	return l.Items, nil
}

// addCommits adds the offsets of the groups to the topics of a backup.
func addCommits(topics []backup.Topic, groups []v1alpha1.ConsumerGroup) {
	byName := map[string]*backup.Topic{}
	for i := range topics {
		byName[topics[i].Object.Name] = &topics[i]
	}
	for i := range groups {
		for _, p := range groups[i].Status.Partitions {
			if t := byName[p.Topic]; t != nil && p.Committed != nil && p.Partition < len(t.Next) {
				t.Committed = append(t.Committed, backup.Commit{Group: groups[i].Name, Partition: p.Partition, Offset: *p.Committed})
			}
		}
	}
}

// groupRestore restores the offsets of consumer groups. The offsets of a group that has members
// cannot be set, so it collects the commands that set them later.
type groupRestore struct {
	store   *topicStore
	dryRun  bool
	inUse   map[string]bool
	pending []string
}

func newGroupRestore(ctx context.Context, store *topicStore, topics []backup.Topic, dryRun bool) (*groupRestore, error) {
	g := &groupRestore{store: store, dryRun: dryRun, inUse: map[string]bool{}}
	if !slices.ContainsFunc(topics, func(t backup.Topic) bool { return len(t.Committed) > 0 }) {
		return g, nil
	}
	groups, err := store.groups(ctx)
	for i := range groups {
		g.inUse[groups[i].Name] = len(groups[i].Status.Members) > 0
	}
	return g, err
}

// restore sets the offsets in one topic.
func (g *groupRestore) restore(ctx context.Context, t *backup.Topic) error {
	for _, c := range t.Committed {
		partition, offset := fmt.Sprintf("%s/%d", t.Object.Name, c.Partition), min(c.Offset, t.Next[c.Partition])
		if !g.inUse[c.Group] && !g.dryRun {
			err := g.set(ctx, c.Group, partition, offset)
			if g.inUse[c.Group] = apiclient.RefusalCode(err) == http.StatusConflict; err != nil && !g.inUse[c.Group] {
				return fmt.Errorf("restore the offset of group %s in %s: %w", c.Group, partition, err)
			}
		}
		if g.inUse[c.Group] {
			g.pending = append(g.pending, fmt.Sprintf("wiberctl reset group %s --topic %s --to %d", dataroot.Quote(c.Group), partition, offset))
		}
	}
	return nil
}

// set sets one offset. If its message has expired, the group continues at the oldest one.
func (g *groupRestore) set(ctx context.Context, group, partition string, offset uint64) error {
	reset := func(position string) error {
		return g.store.retry(ctx, func(ctx context.Context, to *apiclient.Client) error {
			_, err := to.Do(ctx, http.MethodPost, g.store.root+"groups/"+url.PathEscape(group)+"/reset", url.Values{"topic": {partition}, "to": {position}}, nil)
			return err
		})
	}
	err := reset(strconv.FormatUint(offset, 10))
	if code := apiclient.RefusalCode(err); code == http.StatusBadRequest || code == http.StatusUnprocessableEntity {
		return reset("earliest")
	}
	return err
}

// warnings returns a warning if offsets were left out.
func (g *groupRestore) warnings() []string {
	if len(g.pending) == 0 {
		return nil
	}
	return []string{"the offsets of consumer groups that have members are not restored; stop their consumers, and run:\n  " + strings.Join(g.pending, "\n  ")}
}
