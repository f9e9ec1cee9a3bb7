package history

import (
	"bytes"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

// Recorder collects a Record. It is safe for concurrent use.
type Recorder struct {
	clock timesvc.Clock
	start time.Duration

	mu           sync.Mutex
	record       Record
	counters     []counter // by client
	leaders      map[int]string
	acknowledged int
	scratch      []byte
}

// counter numbers the messages of a client.
type counter struct{ next, session int }

// Attempt is a publish that has begun.
type Attempt struct {
	Key
	Value []byte
	ID    []byte // nil if the client does not use ids
	index int
}

// NewRecorder returns a recorder whose run starts now.
func NewRecorder(clock timesvc.Clock, s Setup) *Recorder {
	return &Recorder{clock: clock, start: clock.Mono(), record: Record{Setup: s}, leaders: map[int]string{}}
}

// Setup returns the description of the run.
func (r *Recorder) Setup() Setup { return r.record.Setup }

// Now returns the time since the start of the run.
func (r *Recorder) Now() time.Duration { return r.clock.Mono() - r.start }

// AddClient adds a client, and returns its index.
func (r *Recorder) AddClient(c Client) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record.Clients = append(r.record.Clients, c)
	r.counters = append(r.counters, counter{})
	return len(r.counters) - 1
}

// Begin returns the client's next message, which the caller then sends. Its outcome is unknown
// until Finish is called.
func (r *Recorder) Begin(client int) Attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counters[client].next++
	return r.beginLocked(Key{client, r.counters[client].next - 1})
}

// BeginAgain is like Begin, for a message with an id that was sent before.
func (r *Recorder) BeginAgain(k Key) Attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.beginLocked(k)
	r.record.Publishes[a.index].Again = true
	return a
}

func (r *Recorder) beginLocked(k Key) Attempt {
	c := r.record.Clients[k.Client]
	r.scratch = k.appendValue(r.scratch[:0], c.Padding)
	a := Attempt{Key: k, Value: bytes.Clone(r.scratch), index: len(r.record.Publishes)}
	if c.IDs {
		a.ID = k.ID()
	}
	r.record.Publishes = append(r.record.Publishes, Publish{Key: k, Span: Span{Start: r.Now()}, Session: r.counters[k.Client].session})
	return a
}

// Finish records the outcome of an attempt, with its receipt if it was acknowledged, and otherwise
// its error.
func (r *Recorder) Finish(a Attempt, o Outcome, receipt wire.Receipt, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &r.record.Publishes[a.index]
	p.End, p.Outcome, p.Receipt, p.Err = r.Now(), o, receipt, err
	if o == Acknowledged && !p.Again {
		r.acknowledged++
	}
}

// NewSession records that a Producer has replaced its producer, so its next messages may overtake
// those whose outcome is unknown.
func (r *Recorder) NewSession(client int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counters[client].session++
}

// Acknowledged returns the number of messages whose first attempt has been acknowledged.
func (r *Recorder) Acknowledged() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acknowledged
}

// Observe identifies a message that was read, for a Log. It keeps no reference to m.
func (r *Recorder) Observe(m *wire.Message) Message {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.observeLocked(m)
}

func (r *Recorder) observeLocked(m *wire.Message) Message {
	seen := Message{Partition: m.Partition, Offset: m.Offset, Stamp: m.Stamp}
	k, ok := parseKey(m.Value)
	if ok = ok && k.Client < len(r.record.Clients) && m.Topic == r.record.Topic; ok {
		c := r.record.Clients[k.Client]
		r.scratch = k.appendValue(r.scratch[:0], c.Padding)
		ok = bytes.Equal(m.Value, r.scratch)
		switch {
		case m.Unstamped: // Kafka's protocol does not deliver ids
		case c.IDs:
			ok = ok && bytes.Equal(m.ID, k.ID())
		default:
			ok = ok && len(m.ID) == 0
		}
	}
	if ok {
		seen.Key = k
	} else {
		seen.Damage = fmt.Sprintf("%.60q (%d bytes) with id %.40q in topic %.60q", m.Value, len(m.Value), m.ID, m.Topic)
	}
	return seen
}

// Deliver records that a client has got a message. It keeps no reference to m.
func (r *Recorder) Deliver(client int, m *wire.Message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record.Deliveries = append(r.record.Deliveries, Delivery{client, r.Now(), r.observeLocked(m)})
}

// AddRead records a linearizable read that has succeeded.
func (r *Recorder) AddRead(read Read) { add(r, &r.record.Reads, read) }

// AddCommit records an attempt to commit.
func (r *Recorder) AddCommit(c Commit) { add(r, &r.record.Commits, c) }

// AddLookup records a committed offset that the cluster has returned.
func (r *Recorder) AddLookup(l Lookup) { add(r, &r.record.Lookups, l) }

// AddLog records the final contents of a replica.
func (r *Recorder) AddLog(l Log) { add(r, &r.record.Logs, l) }

// AddFault records a fault that has ended.
func (r *Recorder) AddFault(f Fault) { add(r, &r.record.Faults, f) }

// AddExit records the end of a node's process.
func (r *Recorder) AddExit(e Exit) { add(r, &r.record.Exits, e) }

// AddUnchecked records a sentence about something that the run leaves out.
func (r *Recorder) AddUnchecked(sentence string) { add(r, &r.record.Unchecked, sentence) }

func add[T any](r *Recorder, list *[]T, v T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	*list = append(*list, v)
}

// SeeLeader records the current leader of a partition, if it has changed. An empty node means none.
func (r *Recorder) SeeLeader(partition int, node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leaders[partition] != node {
		r.leaders[partition] = node
		r.record.Leaders = append(r.record.Leaders, Leader{r.Now(), partition, node})
	}
}

// Heal records that all faults have ended. From now on, the clients have StuckAfter to progress.
func (r *Recorder) Heal() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record.Healed = r.Now()
}

// Waiting returns the names of the clients that have not progressed since Heal. The workload must
// continue until there are none, or for StuckAfter.
func (r *Recorder) Waiting() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var names []string
	for _, c := range r.record.waiting() {
		names = append(names, r.record.Clients[c].Name)
	}
	return names
}

// Record returns what has been recorded so far. Later calls of the recorder do not change it.
func (r *Recorder) Record() *Record {
	r.mu.Lock()
	defer r.mu.Unlock()
	record := r.record
	// The other lists only grow.
	record.Publishes, record.Table.Writes = slices.Clone(record.Publishes), slices.Clone(record.Table.Writes)
	record.End = r.Now()
	return &record
}
