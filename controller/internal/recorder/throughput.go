package recorder

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

const (
	// throughputFor is how long the per-second message counts are kept. The counts of one cluster
	// need 86 kB in memory and about as much in the store.
	throughputFor = 6 * time.Hour
	// throughputLate is how long after a given second the reports that cover it can still arrive.
	// Until then, the count of that second may be incomplete.
	throughputLate = 2 * time.Second
	// throughputGap is the longest time between two reports of a node for which the messages stored
	// in between are still counted.
	throughputGap = time.Minute
	// throughputSave is the interval between writes to the store.
	throughputSave = 10 * time.Second
)

// Throughput tracks how many messages each cluster stored per second. Each status that a node
// reports has a message counter for each shard. Only the counter of the shard's leader is used: its
// increase is spread evenly over the time since the node's previous report. The first report of a
// new leader has no earlier value to compare with, so the messages of up to a second are not
// counted after an election.
//
// The counts are written to the store, so that the next controller can continue from them. Each
// write also includes the last report of each node, which the next controller compares its first
// reports with. So even if a controller is killed, no message is counted twice, and none is missed
// as long as the next controller starts within throughputGap.
//
// A Throughput is safe for concurrent use.
type Throughput struct {
	store *store.Store
	clock timesvc.Clock
	log   *slog.Logger

	mu       sync.Mutex
	clusters map[string]*ring
}

// ring is a ring buffer with the message counts of one cluster, one per second.
type ring struct {
	nodes  map[string]store.Reported
	counts []float32 // indexed by Unix second modulo len(counts); NaN if no report covers the second
	newest int64     // the latest Unix second that counts covers
	// unsaved is the earliest Unix second whose count has changed since the last write to the
	// store, or 0 if no count has changed. The flag news is set if messages were stored or a leader
	// changed since that write.
	unsaved int64
	news    bool
}

// NewThroughput returns a Throughput that writes to st.
func NewThroughput(st *store.Store, clock timesvc.Clock, log *slog.Logger) *Throughput {
	return &Throughput{store: st, clock: clock, log: log}
}

// ofLocked returns the ring of a cluster, and creates it if necessary.
func (t *Throughput) ofLocked(cluster string) *ring {
	s := t.clusters[cluster]
	if s == nil {
		if t.clusters == nil {
			t.clusters = map[string]*ring{}
		}
		s = &ring{nodes: map[string]store.Reported{}, counts: make([]float32, throughputFor/time.Second)}
		t.clusters[cluster] = s
	}
	return s
}

// Take processes a status that a node has reported. It counts the messages that the node has stored
// Since its previous status, in the shards that it leads.
func (t *Throughput) Take(cluster, node string, st *nodestatus.Status, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.ofLocked(cluster)
	was, is := s.nodes[node], store.Reported{At: now, Incarnation: st.Incarnation, Leads: map[string]uint64{}}
	var grown uint64
	counts := false
	for _, g := range st.Groups {
		if g.Messages == nil {
			continue // no counter: the group is the catalogue, or the node runs an older version
		}
		counts = true
		is.Stored += *g.Messages
		if g.Role != "leader" {
			continue
		}
		is.Leads[g.ID] = *g.Messages
		if before, ok := was.Leads[g.ID]; ok && *g.Messages > before {
			grown += *g.Messages - before
		}
	}
	s.nodes[node] = is
	same := was.Incarnation == is.Incarnation
	quiet := same && was.Stored == is.Stored && maps.Equal(was.Leads, is.Leads)
	s.news = s.news || !quiet
	// After a gap of more than throughputGap between two reports, the seconds in between normally
	// stay unknown. The exception is a leader whose counters have not changed: it has stored
	// nothing, so those seconds are recorded with 0 messages.
	took := now.Sub(was.At)
	if counts && same && took > 0 && (took <= throughputGap || quiet && len(is.Leads) > 0) {
		s.spread(was.At, now, float64(grown))
	}
}

// spread distributes messages evenly over the seconds between two times.
func (s *ring) spread(from, to time.Time, messages float64) {
	for sec := max(from.Unix(), to.Unix()-int64(len(s.counts))); sec <= to.Unix(); sec++ {
		begin, end := time.Unix(sec, 0), time.Unix(sec+1, 0)
		if from.After(begin) {
			begin = from
		}
		if to.Before(end) {
			end = to
		}
		if part := end.Sub(begin); part > 0 {
			s.add(sec, float32(messages*part.Seconds()/to.Sub(from).Seconds()))
		}
	}
}

func (s *ring) add(sec int64, messages float32) {
	n := int64(len(s.counts))
	for s.newest = max(s.newest, sec-n); s.newest < sec; {
		s.newest++
		s.counts[s.newest%n] = float32(math.NaN())
	}
	if sec <= s.newest-n {
		return
	}
	c := &s.counts[sec%n]
	if math.IsNaN(float64(*c)) {
		*c = 0
	}
	*c += messages
	if s.unsaved == 0 || sec < s.unsaved {
		s.unsaved = sec
	}
}

// Load reads the counts and the last reports that an earlier controller wrote to the store.
func (t *Throughput) Load(cluster string) error {
	h, err := t.store.Throughput(cluster)
	if err != nil {
		return err
	}
	now := t.clock.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.ofLocked(h.Cluster)
	maps.Copy(s.nodes, h.Nodes)
	for _, m := range h.Minutes {
		for i, messages := range m.Messages {
			if sec := m.Begin + int64(i); !math.IsNaN(float64(messages)) && sec <= now.Unix() {
				s.add(sec, messages)
			}
		}
	}
	s.unsaved = 0
	return nil
}

// changes returns the data that has not been written to the store yet, and marks it as saved. If
// the argument all is false, changes skips clusters that had no new messages and no leader change
// Since their last write.
func (t *Throughput) changes(all bool) (changes []store.Throughput) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for cluster, s := range t.clusters {
		if s.unsaved == 0 || !s.news && !all {
			continue
		}
		h := store.Throughput{Cluster: cluster, Nodes: maps.Clone(s.nodes)}
		for begin := max(s.unsaved, s.oldest()) / 60 * 60; begin <= s.newest; begin += 60 {
			h.Minutes = append(h.Minutes, s.minute(begin))
		}
		changes = append(changes, h)
		s.unsaved, s.news = 0, false
	}
	return changes
}

// oldest returns the first second in the ring.
func (s *ring) oldest() int64 { return s.newest - int64(len(s.counts)) + 1 }

func (s *ring) minute(begin int64) store.Minute {
	m := store.Minute{Begin: begin}
	for i := range m.Messages {
		m.Messages[i] = float32(math.NaN())
		if sec := begin + int64(i); sec >= s.oldest() && sec <= s.newest {
			m.Messages[i] = s.counts[sec%int64(len(s.counts))]
		}
	}
	return m
}

// Run writes the throughput to the store until ctx ends.
func (t *Throughput) Run(ctx context.Context) {
	ticker := t.clock.NewTicker(throughputSave)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
			t.Save(false)
		}
	}
}

// Save writes the unsaved counts to the store; see changes for the argument all. A failed
// write is not retried: this controller still has the counts in memory, so only the next controller
// will miss them.
func (t *Throughput) Save(all bool) {
	changes := t.changes(all)
	if len(changes) == 0 {
		return
	}
	oldest := t.clock.Now().Add(-throughputFor - time.Minute)
	if err := t.store.PutThroughput(changes, oldest.Unix()); err != nil {
		t.log.Error("cannot write the messages per second", "err", err)
	}
}

// Forget drops the counts of a cluster.
func (t *Throughput) Forget(cluster string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.clusters, cluster)
}

// Since returns the per-second counts of a cluster, beginning at the time given by from. It leaves
// out the latest seconds, which some nodes may not have reported yet.
func (t *Throughput) Since(cluster string, from, now time.Time) (out apiserver.Throughput) {
	t.mu.Lock()
	defer t.mu.Unlock()
	out.Messages = []*float64{}
	s := t.clusters[cluster]
	if s == nil || s.newest == 0 {
		out.From = now.Unix()
		return out
	}
	out.From = max(from.Unix(), s.oldest())
	for sec := out.From; sec <= min(s.newest, now.Add(-throughputLate).Unix()); sec++ {
		var v *float64
		if c := float64(s.counts[sec%int64(len(s.counts))]); !math.IsNaN(c) {
			c = math.Round(c*10) / 10
			v = &c
		}
		if v != nil || len(out.Messages) > 0 {
			out.Messages = append(out.Messages, v)
		} else {
			// Leave out the seconds before the first one that has a count.
			out.From++
		}
	}
	return out
}
