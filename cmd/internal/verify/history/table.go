package history

import (
	"bytes"
	"strconv"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// KeepTombstones is the setting of the compacted topic. It is short, so that a run sees tombstones go.
const KeepTombstones = 10 * time.Second

// Table is what happened to the compacted topic, which has one partition.
type Table struct {
	Topic   string  // empty if the run has no compacted topic
	Writes  []Write // by number
	Replays []Replay
	Err     error // why there are no final replays; the run then cannot pass
}

// Change is the number of a message of the compacted topic. It determines the message's content.
type Change int

// Key returns the message's key. Every second message has one of a few keys that change often.
func (c Change) Key() string {
	if c%2 == 0 {
		return "often-" + strconv.Itoa(int(c/2%3))
	}
	return "seldom-" + strconv.Itoa(int(c/2%401))
}

// Deletes reports whether the message is a tombstone.
func (c Change) Deletes() bool { return c%7 >= 5 }

// ID returns the message's id.
func (c Change) ID() []byte { return strconv.AppendInt(nil, int64(c), 10) }

// Value returns the message's value, which is nil for a tombstone.
func (c Change) Value() []byte {
	if c.Deletes() {
		return nil
	}
	return Key{Number: int(c)}.appendValue(nil, 0)
}

// Write is the publishing of a Change, with all its retries.
type Write struct {
	Span    // End is 0 while it is in flight
	Outcome Outcome
	Ack     wire.Ack // set if it was acknowledged
}

// Replay is a linearizable read of the whole compacted topic from one node.
type Replay struct {
	Span
	Node string
	Next uint64 // the partition's next offset, according to the read
	Rows []Row
	// Final is set for the last replay of each node. No replica changed while these were made.
	Final bool
}

// Row is a message of a Replay.
type Row struct {
	Change // negative if no client would have sent the message
	Offset uint64
	Stamp  wire.Stamp
}

// RowOf identifies a message of the compacted topic.
func RowOf(m *wire.Message) Row {
	n, err := strconv.ParseUint(string(m.ID), 10, 30)
	c := Change(n)
	if err != nil || string(m.Key) != c.Key() || m.Null != c.Deletes() || !bytes.Equal(m.Value, c.Value()) {
		c = -1
	}
	return Row{c, m.Offset, m.Stamp}
}

// BeginWrite returns the next message for the compacted topic, which the caller then sends.
func (r *Recorder) BeginWrite() Change {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record.Table.Writes = append(r.record.Table.Writes, Write{Span: Span{Start: r.Now()}})
	return Change(len(r.record.Table.Writes) - 1)
}

// FinishWrite records the outcome of a message from BeginWrite.
func (r *Recorder) FinishWrite(c Change, o Outcome, ack wire.Ack) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := &r.record.Table.Writes[c]
	w.End, w.Outcome, w.Ack = r.Now(), o, ack
}

// AddTable records that the run has a compacted topic.
func (r *Recorder) AddTable(topic string) {
	r.AddClient(Client{Name: "compaction", Role: Cleaner})
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record.Table.Topic = topic
}

// TableTopic returns the name of the compacted topic, or "" if the run has none.
func (r *Recorder) TableTopic() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.record.Table.Topic
}

// AddReplay records a replay that has succeeded.
func (r *Recorder) AddReplay(replay Replay) { add(r, &r.record.Table.Replays, replay) }

// cleanedSince reports whether a replay has a message that was sent after a time, and only one
// message of each key from before that time.
func (t *Table) cleanedSince(r *Replay, since time.Duration) bool {
	old, fresh := map[string]bool{}, false
	for _, row := range r.Rows {
		if !t.wasSent(row.Change) {
			continue
		}
		switch w := &t.Writes[row.Change]; {
		case w.Start >= since:
			fresh = true
		case w.Outcome != Acknowledged || w.End >= since:
		case old[row.Key()]:
			return false
		default:
			old[row.Key()] = true
		}
	}
	return fresh
}

func (t *Table) wasSent(c Change) bool { return c >= 0 && int(c) < len(t.Writes) }
