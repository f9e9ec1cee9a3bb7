// Package backup reads and writes backups of topics. A backup is a set of files, stored in a folder
// or as a tar stream; docs/internals/formats/backup.md describes them. The package does not talk to a cluster.
// It is wiberctl that reads the messages from a cluster for a backup, and that publishes them again
// for a restore.
//
// Invariants, each with a test of the same name:
//
//	RoundTrip:         a backup returns the topics and messages that were written.
//	IncompleteRefused: a backup that was interrupted, cut or changed is never read to its end
//	                   without an error.
//
// Start reading at Writer.Add and Reader.All.
package backup

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// The files of a backup, in the order in which they are written. The message files are in
// messagesFolder.
const (
	infoName       = "backup.json"
	messagesFolder = "messages/"
	firstName      = "first.json"
	sumsName       = "SHA256SUMS"
)

const (
	// version is the version of the format. A backup has gapsVersion instead if one of its topics is
	// compacted, because an earlier reader would take a gap for expiry, and drop the policy.
	version, gapsVersion = 1, 2
	// maxGap limits the length of a gap, and so the number of requests that restore it.
	maxGap = 1 << 48
	// fileBytes is the uncompressed size at which a new message file is started.
	fileBytes = 16 << 20
	// maxCompressing is how many files are compressed at the same time. They need about 20 MB each.
	maxCompressing = 4
	// maxInfoBytes limits the sizes of backup.json, first.json and SHA256SUMS.
	maxInfoBytes = 1 << 30
	// fileMode is the permission of all files.
	fileMode = 0o600
)

// maxLine is the maximum length of a line in a message file. Each line holds one message as JSON,
// and may have its batch.
var maxLine = wire.MaxJSON(v1alpha1.MaxMessageBytes) + base64.StdEncoding.EncodedLen(batch.MaxBytes)

// Info describes a backup. It is stored in the backup's first file.
type Info struct {
	Version int `json:"version"`
	// ID is a random identifier. An interrupted restore can be resumed only from a backup with the
	// same ID.
	ID string `json:"id"`
	// Time is when the backup began. The backup contains all messages that were acknowledged before
	// then.
	Time time.Time `json:"time"`
	// Batches is set if the backup has its compressed batches as they were stored. Otherwise it does
	// not tell which messages were compressed.
	Batches bool    `json:"batches,omitempty"`
	Topics  []Topic `json:"topics"`
}

// Topic is a topic of a backup.
type Topic struct {
	// Object has the topic's name, annotations and spec.
	Object v1alpha1.Topic `json:"object"`
	// Next has the next offset of each partition. The backup contains all messages of the partition
	// below that offset, except those that had expired.
	Next []uint64 `json:"next"`
	// Gaps is set if compaction may have removed messages of the topic. Its partitions may then also
	// continue beyond Next, with messages that have replaced earlier ones during the backup.
	Gaps bool `json:"gaps,omitempty"`
	// Committed has the offsets of consumer groups in the topic.
	Committed []Commit `json:"committed,omitempty"`
}

// Commit is the committed offset of a consumer group in a partition.
type Commit struct {
	// Group is the group's name, as escaped by v1alpha1.EscapeGroupName.
	Group     string `json:"group"`
	Partition int    `json:"partition"`
	Offset    uint64 `json:"offset"`
}

// Messages returns the sum of the next offsets. That is the number of messages in the topic, unless
// some have expired or were compacted.
func (t *Topic) Messages() (n uint64) {
	for _, next := range t.Next {
		n += next
	}
	return n
}

func parseInfo(text []byte) (*Info, error) {
	info := new(Info)
	if err := json.Unmarshal(text, info); err != nil {
		return nil, fmt.Errorf("%s: %w", infoName, err)
	}
	if info.Version != version && info.Version != gapsVersion {
		return nil, fmt.Errorf("%s: the backup has version %d, but this version of Wiber supports only %d and %d", infoName, info.Version, version, gapsVersion)
	}
	seen := map[string]bool{}
	for i := range info.Topics {
		t := &info.Topics[i]
		if errs := t.Object.Validate(); len(errs) > 0 {
			return nil, fmt.Errorf("%s: topic %q: %w", infoName, t.Object.Name, errs)
		}
		if seen[t.Object.Name] || len(t.Next) > t.Object.Spec.Partitions {
			return nil, fmt.Errorf("%s: topic %s is listed twice, or has more partitions than in its spec", infoName, t.Object.Name)
		}
		seen[t.Object.Name] = true
		if (t.Gaps || t.Object.Spec.Compacted()) && info.Version < gapsVersion {
			return nil, fmt.Errorf("%s: topic %s is compacted, which needs version %d of the format", infoName, t.Object.Name, gapsVersion)
		}
		for _, c := range t.Committed {
			if c.Partition < 0 || c.Partition >= len(t.Next) || v1alpha1.CheckName(v1alpha1.KindGroup, c.Group) != nil {
				return nil, fmt.Errorf("%s: topic %s has an offset of group %q in partition %d, but the name or the partition is invalid", infoName, t.Object.Name, c.Group, c.Partition)
			}
		}
	}
	return info, nil
}

// progress tracks, by topic and partition, how far a backup has been written or read.
type progress map[string][]partition

type partition struct {
	begun bool
	gaps  bool   // Topic.Gaps
	end   uint64 // Topic.Next of this partition
	first uint64 // the first offset: earlier messages have expired
	next  uint64 // offset after the last message
	ts    uint64 // timestamp of the last message
}

func newProgress(info *Info) progress {
	p := progress{}
	for i := range info.Topics {
		t := &info.Topics[i]
		all := make([]partition, len(t.Next))
		for j, end := range t.Next {
			all[j].end, all[j].gaps = end, t.Gaps
		}
		p[t.Object.Name] = all
	}
	return p
}

// at returns a partition, or an error if the backup does not list it.
func (p progress) at(topic string, number int) (*partition, error) {
	all := p[topic]
	if number < 0 || number >= len(all) {
		return nil, fmt.Errorf("%s does not list partition %d of topic %q", infoName, number, topic)
	}
	return &all[number], nil
}

// add records a message or a batch. It returns an error unless the message, with its gap, directly
// follows the previous message of its partition.
func (p progress) add(m *wire.Message) error {
	at, err := p.at(m.Topic, m.Partition)
	if err != nil {
		return err
	}
	start, end := m.Offset-m.Gap, at.limit()
	switch {
	case m.Gap > min(m.Offset, maxGap):
		return fmt.Errorf("%s/%d: offset %d cannot follow a gap of %d offsets", m.Topic, m.Partition, m.Offset, m.Gap)
	case !at.gaps && (m.Gap > 0 || Count(m) < max(m.Records, 1)):
		return fmt.Errorf("%s/%d has a gap at offset %d, but %s does not allow gaps in it", m.Topic, m.Partition, start, infoName)
	case at.begun && start != at.next || m.Offset >= end || m.End()-m.Offset > end-m.Offset || m.TS < at.ts || m.TS == 0:
		return fmt.Errorf("%s/%d: the message with offset %d and timestamp %d cannot follow offset %d", m.Topic, m.Partition, m.Offset, m.TS, int64(at.next)-1)
	}
	if !at.begun {
		at.first = start
	}
	at.begun = true
	at.next = m.End()
	at.ts = m.TS
	return nil
}

// limit returns the highest offset at which the partition may end.
func (at *partition) limit() uint64 {
	if at.gaps {
		return math.MaxInt64
	}
	return at.end
}

// expire records that all messages below first have expired, including any that are already in the
// backup.
func (at *partition) expire(first uint64) {
	first = min(first, at.limit())
	at.begun = true
	at.first = first
	at.next = first
}

// complete returns the first offset of each partition, or an error if a partition's last messages
// are missing. A partition without any messages is valid, because they may all have expired before
// the backup.
func (p progress) complete() (map[string][]uint64, error) {
	first := map[string][]uint64{}
	for topic, all := range p {
		first[topic] = make([]uint64, len(all))
		for i := range all {
			at := &all[i]
			if !at.begun {
				at.expire(at.end)
			}
			if at.next < at.end {
				return nil, fmt.Errorf("%s/%d: the messages from offset %d to %d are missing", topic, i, at.next, at.end-1)
			}
			first[topic][i] = at.first
		}
	}
	return first, nil
}

var (
	errNoBackup  = errors.New("this is not a backup: choose a folder or tar file that wiberctl backup has written")
	errTruncated = errors.New("the backup is incomplete: it was interrupted or truncated, because " + sumsName + ", its last file, is missing")
)
