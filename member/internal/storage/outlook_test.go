package storage

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

func TestFirstOffsetsArriveInParts(t *testing.T) {
	m := newNode(t)
	for i := range 7 {
		name := fmt.Sprint("t", i)
		for range 1 + i {
			m.publish(name, 10)
		}
		if i > 0 {
			m.cut(name, uint64(i))
		}
	}
	deleted := m.stream("t3")
	m.delete("t3")
	m.run(1)
	g := m.shards[0]

	r := request{g: g, Fetch: topics.Fetch{First: 1, Snapshot: true, MinIndex: g.AppliedIndex() + 1}}
	if c := r.firstOffsets(1 << 10); !c.Refused {
		t.Errorf("a replica that is behind answers %+v", c)
	}
	r.MinIndex--
	o, parts := outlook{first: map[topics.Stream]uint64{}, from: math.MaxUint64}, 0
	for more := true; more; parts++ {
		c := r.firstOffsets(firstOffsetBytes)
		if err := c.Check(&r.Fetch); err != nil {
			t.Fatal(err)
		}
		if err := o.add(&c, &r.Fetch); err != nil {
			t.Fatal(err)
		}
		more = c.More
	}
	if parts < 2 || o.firstLive(deleted) != math.MaxUint64 {
		t.Errorf("%d parts: %+v", parts, o)
	}
	for _, i := range []uint64{0, 1, 2, 4, 5, 6} {
		if first := o.firstLive(m.stream(fmt.Sprint("t", i))); first != i {
			t.Errorf("t%d begins at %d, want %[1]d", i, first)
		}
	}
}

// An outlook of entries 50 to 60 knows no stream that was created after entry 50. Unless the disk is
// full, it must not be used for entries that the replica has applied.
func TestOutlookCoversOnlyWhatTheStateDoesNotNeed(t *testing.T) {
	for _, c := range []struct {
		first, last, applied      uint64
		starved, catchingUp, want bool
	}{
		{first: 11, last: 50, applied: 10, catchingUp: true, want: true},
		{first: 11, last: 51, applied: 10, catchingUp: true},
		{first: 10, last: 50, applied: 10, catchingUp: true},
		{first: 1, last: 10, applied: 10, starved: true, catchingUp: true, want: true},
		{first: 1, last: 10, applied: 10, starved: true},
		{first: 1, last: 10, applied: 60, starved: true, catchingUp: true},
	} {
		l := lookout{outlook: outlook{first: map[topics.Stream]uint64{}, from: 50, asOf: 60}, starved: c.starved}
		l.advance(c.applied, c.catchingUp)
		if got := l.covers(wal.GroupRange{First: c.first, Last: c.last}); got != c.want {
			t.Errorf("%+v: covered is %v", c, got)
		}
	}
}

// A replica has freed old messages that its state still lists. It must tell its clients to read
// elsewhere, and tell other replicas how new their snapshot must be.
func TestReplicaAdmitsWhatAnOutlookHasFreed(t *testing.T) {
	m := newNode(t)
	for range 40 {
		m.publish("big", 8000)
	}
	m.settleAll()
	g := m.shards[0]
	later := g.AppliedIndex() + 100
	g.lookout = lookout{outlook: outlook{first: map[topics.Stream]uint64{}, from: later, asOf: later}, starved: true}
	g.catchUp = &catchUp{fetcher: fetcher{g: g}}
	m.plan()
	m.run(3)
	_, err := g.Reader().Read(m.stream("big"), 0, 1)
	if err := m.ReadFailed(g.id, err); err == nil || !strings.Contains(err.Error(), "has already freed expired or replaced messages") {
		t.Errorf("read: %v", err)
	}
	if c, err := m.chunk(request{from: 2, g: g, Fetch: topics.Fetch{First: 1}}); err != nil || c.AsOf != later {
		t.Errorf("a chunk is as of entry %d, want %d: %v", c.AsOf, later, err)
	}
}

func FuzzFirstOffsets(f *testing.F) {
	f.Add([]byte(strings.Repeat("a", firstOffsetBytes) + strings.Repeat("b", firstOffsetBytes)))
	f.Add([]byte(strings.Repeat("a", 2*firstOffsetBytes)))
	f.Add([]byte("short"))
	f.Fuzz(func(t *testing.T, data []byte) {
		o := outlook{first: map[topics.Stream]uint64{}}
		if err := o.add(&topics.Chunk{Data: data}, new(topics.Fetch)); err == nil && len(o.first)*firstOffsetBytes != len(data) {
			t.Errorf("%d streams from %d bytes", len(o.first), len(data))
		}
	})
}
