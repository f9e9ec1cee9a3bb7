package topics

import (
	"fmt"
	"math"
	"testing"

	"github.com/wiber/wiber/topics/batch"
)

// idempotent returns the publish of a batch of n records by a Kafka producer.
func (g *group) idempotent(s Stream, id batch.Producer, n int) Publish {
	p := Publish{UID: s.UID, Partition: s.Partition, ClientTime: true, Batch: makeBatch(g.t, n, "x")}
	p.Batch.SetProducer(id)
	return p
}

// timedBatch returns a batch of one record that has the client timestamp ms, in milliseconds.
func timedBatch(ms int64) batch.Batch { return batch.AppendRecord(nil, &batch.Record{Timestamp: ms}) }

// reload saves a checkpoint to disk, and restarts the shard from it.
func (g *group) reload(t *testing.T, disk files, merge bool) {
	t.Helper()
	disk.save(t, g.broker.Checkpoint(), merge)
	catDisk := files{}
	g.cat.ForgetCheckpoints()
	catDisk.save(t, g.cat.Checkpoint(), false)
	g.restart(disk, catDisk)
}

// Each case publishes a series of batches from Kafka producers, and checks for each batch whether
// it is stored, is a duplicate or is refused. Each case runs twice: once without restarts, and once
// with a restart before each batch.
func TestIdempotentProducers(t *testing.T) {
	type step struct {
		id      int64
		epoch   int16
		seq     int32
		n       int
		follows bool
		want    string
	}
	const last = math.MaxInt32
	for name, steps := range map[string][]step{
		"the last five batches are duplicates": {
			{1, 0, 0, 2, false, "at 0"}, {1, 0, 2, 1, true, "at 2"}, {1, 0, 3, 1, true, "at 3"}, {1, 0, 4, 1, true, "at 4"},
			{1, 0, 5, 3, true, "at 5"}, {1, 0, 0, 2, false, "duplicate of 0"}, {1, 0, 8, 1, false, "at 8"},
			{1, 0, 0, 2, false, "expected 9"}, {1, 0, 2, 1, false, "duplicate of 2"}, {1, 0, 5, 3, true, "duplicate of 5"},
		},
		"gaps and overlaps": {
			{1, 0, 0, 2, false, "at 0"}, {1, 0, 3, 1, false, "expected 2"}, {1, 0, 1, 2, false, "expected 2"},
			{1, 0, 0, 1, false, "expected 2"}, {1, 0, 2, 1, false, "at 2"},
		},
		"a new epoch starts at 0 and fences the old one": {
			{1, 0, 0, 1, false, "at 0"}, {1, 1, 1, 1, false, "expected 0"}, {1, 0, 1, 1, false, "at 1"}, {1, 1, 0, 1, false, "at 2"},
			{1, 0, 2, 1, false, "fenced"}, {1, 0, 0, 1, false, "fenced"}, {1, 1, 0, 1, false, "duplicate of 2"}, {1, 1, 1, 1, false, "at 3"},
		},
		"sequence numbers wrap": {
			{1, 0, 0, 1, false, "at 0"}, {2, 0, last - 1, 3, false, "at 1"}, {2, 0, 0, 1, false, "expected 1"}, {2, 0, 1, 1, false, "at 4"},
			{2, 0, last - 1, 3, false, "duplicate of 1"}, {3, 0, last, 1, false, "at 5"}, {3, 0, 0, 1, false, "at 6"},
		},
		"an unknown producer": {
			{1, 0, 7, 1, false, "expected 0"}, {1, 0, 0, 1, false, "at 0"}, {2, 3, 7, 1, true, "expected 0"}, {2, 3, earlySequences, 1, false, "at 1"},
		},
		"a second batch that overtakes the first on another connection": {
			{1, 0, 0, 1, false, "at 0"}, {2, 0, 7, 1, false, "expected 0"}, {2, 0, 0, 7, false, "at 1"}, {2, 0, 7, 1, false, "at 8"},
		},
		"the longest idle producer is forgotten": {
			{1, 0, 0, 1, false, "at 0"}, {2, 0, 0, 1, false, "at 1"}, {3, 0, 0, 1, false, "at 2"}, {1, 0, 0, 1, false, "duplicate of 0"},
			{4, 0, 0, 1, false, "at 3"}, {1, 0, 0, 1, false, "duplicate of 0"}, {2, 0, 1, 1, true, "expected 0"}, {2, 0, 1, 1, false, "at 4"},
		},
	} {
		for _, restarts := range []bool{false, true} {
			g, disk := newGroup(t), files{}
			g.leader.o.DedupIDs = 30 // the shard then remembers at most three producers
			s := stream(g.topic("a", nil), 0)
			for i, c := range steps {
				if restarts {
					g.reload(t, disk, i%2 == 0)
				}
				p := g.idempotent(s, batch.Producer{ID: c.id, Epoch: c.epoch, Sequence: c.seq}, c.n)
				p.Follows = c.follows
				if got := verdict(g.publish(p)); got != c.want {
					t.Errorf("%s, restarts %v, step %d: %s, want %s", name, restarts, i, got, c.want)
				}
			}
		}
	}
}

func verdict(r Result) string {
	switch {
	case r.Code == Gap:
		return fmt.Sprint("expected ", r.Expected)
	case r.Code == Fenced:
		return "fenced"
	case r.Code != OK:
		return fmt.Sprint("code ", r.Code)
	case r.Duplicate:
		return fmt.Sprint("duplicate of ", r.Offset)
	}
	return fmt.Sprint("at ", r.Offset)
}

// A batch from a backup must not have a Kafka producer id. If a batch with such an id were stored,
// the index would record the timestamp of the command that restores it, but readers would decode
// the original timestamp from the backup. The mismatch would make the batch look damaged.
func TestRestoredBatchWithAProducerIDIsRefused(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	p := g.restored(s, 0, 1)
	p.Batch.SetProducer(batch.Producer{ID: 1})
	if r := g.publish(p); r.Code != Malformed {
		t.Errorf("%+v", r)
	}
}

func TestEarliestStampAllowsForClientsThatAreAhead(t *testing.T) {
	g := newGroup(t) // the group's clock starts at 1,000 ms
	s := stream(g.topic("a", nil), 0)
	for _, ms := range []int64{500, 1300, 1100} {
		g.publish(Publish{UID: s.UID, ClientTime: true, Batch: timedBatch(ms)})
	}
	g.reload(t, files{}, true)
	for ms, want := range map[uint64]uint64{0: 0, 200: 0, 1300: 1_000_000, math.MaxUint64: maxStampTS / 1000 * 1000} {
		if got := g.broker.EarliestStamp(s, ms); got != want {
			t.Errorf("%d ms: %d, want %d", ms, got, want)
		}
	}
}

func TestKafkaProducersOfAPartition(t *testing.T) {
	g := newGroup(t)
	a, b := stream(g.topic("a", nil), 0), stream(g.topic("b", nil), 0)
	stamp := g.publish(g.idempotent(a, batch.Producer{ID: 7, Epoch: 2}, 3)).TS
	g.pass(5_000_000)
	g.publish(g.idempotent(b, batch.Producer{ID: 8}, 1))
	got := g.broker.KafkaProducers(func(s Stream) bool { return s == a })
	if len(got) != 1 || got[0].HeardTS/1000 != stamp/1000 {
		t.Fatalf("%+v, want one producer at %d", got, stamp)
	}
	if want := (KafkaProducer{Stream: a, ID: 7, Epoch: 2, LastSequence: 2, HeardTS: got[0].HeardTS}); got[0] != want {
		t.Errorf("%+v, want %+v", got[0], want)
	}
}
