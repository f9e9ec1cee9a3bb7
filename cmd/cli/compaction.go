package cli

import (
	"bytes"
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// This file has what commands print about compacted topics.

// hasGaps reports whether a topic may have fewer messages than offsets.
func hasGaps(t *v1alpha1.Topic) bool {
	return t.Spec.Compacted() || slices.ContainsFunc(t.Status.Partitions, func(p v1alpha1.PartitionStatus) bool { return p.Gaps })
}

// countHeader returns the header of a column that shows differences between offsets.
func countHeader(gaps bool) string {
	if gaps {
		return "Offsets"
	}
	return "Messages"
}

// keptCompacted is like kept, for a compacted topic. r has its retention limits.
func keptCompacted(r v1alpha1.Retention) string {
	if len(r.Limits()) == 0 {
		return "the newest message of each key"
	}
	return "the newest message of each key, among " + kept(r, v1alpha1.Retention{})
}

// withProblems reads the partitions of a compacted topic again, because a list of topics may not say
// why cleaning has stopped. After an error it returns listed.
func withProblems(ctx context.Context, s *apiclient.Client, topic v1alpha1.ObjectMeta, listed []v1alpha1.PartitionStatus) []v1alpha1.PartitionStatus {
	var t v1alpha1.Topic
	if s.Get(ctx, apiclient.Path+"topics/"+url.PathEscape(topic.Name), url.Values{"cluster": {topic.Namespace}}, &t) != nil {
		return listed
	}
	return t.Status.Partitions
}

// printCleaning prints how far the partitions of a compacted topic are cleaned.
func printCleaning(b *strings.Builder, partitions []v1alpha1.PartitionStatus, now time.Time) {
	b.WriteString("Cleaning:\n")
	t := newTable("Partition", "Uncleaned", "Last Pass", "Problem")
	for _, p := range partitions {
		last := "never"
		if at := p.Cleaning.LastPass; !at.IsZero() {
			last = age(at.Time, now) + " ago"
		}
		t.add(strconv.Itoa(p.Partition), bytesCell(p.Cleaning.UncleanedBytes), last, oneLine(p.Cleaning.Problem))
	}
	t.indented(b)
}

// tombstones marks the null values that delete a key. In other topics, null is just a value.
type tombstones struct {
	ctx       context.Context
	client    *client.Client
	compacted map[string]bool // by topic
}

func newTombstones(ctx context.Context, c *client.Client) *tombstones {
	return &tombstones{ctx: ctx, client: c, compacted: map[string]bool{}}
}

// mark replaces the word null by tombstone in a line that ends with what appendMessage has appended for m.
func (t *tombstones) mark(line []byte, m *wire.Message, format string) []byte {
	if t == nil || format != "" || !m.Null || m.Key == nil {
		return line
	}
	if _, known := t.compacted[m.Topic]; !known {
		t.compacted[m.Topic], _ = everCompacted(t.ctx, t.client, m.Topic) // without an answer, the line says null
	}
	if !t.compacted[m.Topic] {
		return line
	}
	at := bytes.LastIndex(line, []byte("null"))
	return slices.Replace(line, at, at+len("null"), []byte("tombstone")...)
}

// everCompacted asks a node whether a topic, given as TOPIC[/PARTITION], is or was compacted.
func everCompacted(ctx context.Context, c *client.Client, topic string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	name, _, _ := strings.Cut(topic, "/")
	lines, err := c.Topics(ctx, name)
	return slices.ContainsFunc(lines, func(l wire.TopicLine) bool { return l.Gaps }), err
}
