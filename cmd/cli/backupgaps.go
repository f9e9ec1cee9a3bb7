package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// This file has the parts of backup and restore that only compacted topics need.

// maxCatchUps limits the rounds of a partitionCopy, which could otherwise follow a publisher forever.
const maxCatchUps = 8

// partitionCopy copies a partition whose offsets may have gaps.
type partitionCopy struct {
	to        *backup.Writer
	topic     string
	partition int
	// read copies the messages between two offsets, and returns their number.
	read func(from, until uint64) (uint64, error)
	// end returns the partition's current next offset.
	end func() (uint64, error)
}

// run copies the partition at least up to the offset until.
//
// While it reads, compaction may remove a message that a message beyond until has replaced. The
// backup would then have no value for that key. So after a range with gaps, run also copies what has
// been published in the meantime.
func (c *partitionCopy) run(until uint64) error {
	err := c.to.Expired(c.topic, c.partition, 0)
	from := uint64(0)
	for rounds := 0; err == nil && from < until; {
		if rounds == maxCatchUps {
			return fmt.Errorf("%s/%d is compacted faster than it can be copied: set its spec.compaction.minLag to more than a backup takes", c.topic, c.partition)
		}
		var n uint64
		n, err = c.read(from, until)
		if first := firstOffset(err); first > from {
			from, err = first, c.to.Expired(c.topic, c.partition, first)
			continue
		}
		if err != nil || n == until-from {
			return err
		}
		from, rounds = until, rounds+1
		until, err = c.end()
	}
	if err != nil {
		return err
	}
	return c.to.Reached(c.topic, c.partition, from)
}

// readCompacted is like readPartition, for a topic with gaps.
func (a *app) readCompacted(ctx context.Context, c *client.Client, w *backup.Writer, t *v1alpha1.Topic, p int, o client.HistoryOptions, written func(*wire.Message)) error {
	topic, start := t.Name, a.clock.Mono()
	copying := partitionCopy{to: w, topic: topic, partition: p}
	copying.read = func(from, until uint64) (n uint64, err error) {
		o := o
		o.From, o.Until = wire.OffsetPosition(from), wire.OffsetPosition(until)
		err = readPartition(ctx, c, w, topic, p, o, func(m *wire.Message) {
			n += uint64(backup.Count(m))
			written(m)
		})
		return n, err
	}
	copying.end = func() (uint64, error) { return endOf(ctx, c, topic, p, o) }
	err := copying.run(o.Until.Offset)
	if keep := t.Spec.Compaction.KeepTombstones; err == nil && keep > 0 && a.clock.Mono()-start > keep.Duration() {
		a.warn([]string{fmt.Sprintf("copying %s/%d took longer than its keepTombstones (%v): keys that were deleted during that time may be in the backup", topic, p, keep)})
	}
	return err
}

// explainGap replaces the error of a backup if the likely cause is that one of its topics has become
// compacted. The version of the backup was chosen before that.
func (s *topicStore) explainGap(ctx context.Context, before []v1alpha1.Topic, err error) error {
	if ctx.Err() != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	now, _ := s.list(limited)
	byName := topicsByName(now)
	for i := range before {
		if t := byName[before[i].Name]; t != nil && hasGaps(t) && !hasGaps(&before[i]) {
			return fmt.Errorf("topic %s got a compaction policy during the backup: start again (%w)", t.Name, err)
		}
	}
	return err
}

// checkCompactionLevel returns an error if one of the topics is compacted, and the cluster's feature
// level does not allow that.
func (a *app) checkCompactionLevel(ctx context.Context, restored []backup.Topic) error {
	i := slices.IndexFunc(restored, func(t backup.Topic) bool { return t.Gaps || t.Object.Spec.Compacted() })
	if i < 0 {
		return nil
	}
	nodes, err := a.httpNodes(ctx)
	level, errs := 0, []error{err}
	for _, n := range nodes { // a node may not have applied the newest level yet
		var l nodestatus.Levels
		errs = append(errs, askLevel(ctx, a.nodeClient(n), helloTimeout, http.MethodGet, nil, &l))
		if level = max(level, l.Level); level >= int(topics.CompactionLevel) {
			return nil
		}
	}
	found := fmt.Sprintf("the cluster has level %d", level)
	if level == 0 {
		found = fmt.Sprintf("no node reports that level (%v)", cmp.Or(errs...))
	}
	return fmt.Errorf(`topic %s is compacted, which needs feature level %d, but %s; nothing was restored: upgrade all nodes and run "wiberctl rollout finish", or list the other topics`,
		restored[i].Object.Name, topics.CompactionLevel, found)
}

// restoredMessages returns the requests that restore a message or a batch, with the gap before it.
func restoredMessages(m *wire.Message) (all []client.Message) {
	topic := fmt.Sprintf("%s/%d", m.Topic, m.Partition)
	offset, gap := m.Offset, m.Gap
	if m.Records > 0 && m.Value == nil { // only a gap
		offset, gap = m.End(), gap+uint64(m.Records)
	}
	for gap > wire.MaxGap {
		gap -= wire.MaxGap
		all = append(all, client.Message{Topic: topic, Batch: true, Gap: wire.MaxGap, Restored: &wire.Restored{Offset: offset - gap, Stamp: m.Stamp}})
	}
	out := client.Message{Topic: topic, Value: m.Value, Batch: m.Records > 0, Gap: gap, Restored: &wire.Restored{Offset: offset, Stamp: m.Stamp}}
	if !out.Batch {
		out.Key, out.ID, out.Headers, out.RecordFields = m.Key, m.ID, m.Headers, m.RecordFields
	}
	return append(all, out)
}
