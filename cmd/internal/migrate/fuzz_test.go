package migrate

import (
	"bytes"
	"hash/crc32"
	"testing"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// realSegment returns a segment of the archive.
func realSegment(t testing.TB, number string) *segment {
	b := archive()["root/n2/log/00000000000"+number+".wal"]
	h, err := parseHeader(b, uint64(number[0]-'0'))
	must(t, err)
	return &segment{life: h.life, data: b}
}

func ignoring(entries func(entry) error) visitor {
	return visitor{entry: entries, commit: func(_, _ uint64) {}, damage: func(error) {}, torn: func() {}}
}

func TestTornFrameIsNotDamage(t *testing.T) {
	t.Parallel()
	frame := func(b []byte, synced int) []byte {
		at := len(b)
		b = le.AppendUint64(le.AppendUint64(le.AppendUint64(le.AppendUint64(b, 0), 7), 1), uint64(synced))
		le.PutUint32(b[at:], crc32.Checksum(append(le.AppendUint64(le.AppendUint64(nil, 7), uint64(at)), b[at+4:]...), castagnoli))
		return b
	}
	bad := frame(make([]byte, headerBytes), headerBytes)
	bad[headerBytes]++
	for name, c := range map[string]struct {
		segment
		want string
	}{
		"zeros":                    {segment{life: 7, data: make([]byte, 2*headerBytes)}, ""},
		"the last frame":           {segment{life: 7, data: bad}, "torn"},
		"before an unsynced frame": {segment{life: 7, data: frame(bytes.Clone(bad), headerBytes)}, "torn"},
		"before a synced frame":    {segment{life: 7, data: frame(bytes.Clone(bad), len(bad))}, "damage"},
		"in a sealed segment":      {segment{life: 7, data: bad, sealed: true}, "damage"},
	} {
		got := ""
		must(t, c.visit(visitor{damage: func(error) { got += "damage" }, torn: func() { got += "torn" }}))
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// Changed frames must not yield an entry that the segment did not have.
func FuzzSegment(f *testing.F) {
	s, known := realSegment(f, "2"), map[string]bool{}
	must(f, s.visit(ignoring(func(e entry) error { known[string(e.data)] = true; return nil })))
	f.Add(s.data[headerBytes:], true)
	f.Add(s.data[headerBytes:len(s.data)-9], false)
	f.Fuzz(func(t *testing.T, frames []byte, sealed bool) {
		changed := segment{life: s.life, data: append(make([]byte, headerBytes), frames...), sealed: sealed}
		must(t, changed.visit(ignoring(func(e entry) error {
			if !known[string(e.data)] {
				t.Errorf("an unknown entry: %v", e)
			}
			return nil
		})))
	})
}

// Whatever the records say, the chosen log has no gaps, and its terms rise.
func FuzzRecords(f *testing.F) {
	s := realSegment(f, "2")
	for at := headerBytes; at < len(s.data); {
		payload, _, _ := s.frame(at)
		f.Add(payload)
		at += frameHead + len(payload)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		v := &view{highest: map[uint64]uint64{}, before: map[uint64]position{}}
		_ = visitRecords(payload, ignoring(func(e entry) error { v.add(e); return nil }))
		runs, _ := newest([]*view{v})
		previous := run{}
		for _, r := range runs {
			if r.first != previous.last+1 || r.term <= previous.term {
				t.Fatalf("%v", runs)
			}
			previous = r
		}
	})
}

// A shard gives consecutive offsets, and the catalogue has only valid names.
func FuzzEntries(f *testing.F) {
	previous, count := map[uint64][]byte{}, 0
	must(f, realSegment(f, "1").visit(ignoring(func(e entry) error {
		if count++; count < 150 && len(e.data) < 1000 {
			f.Add(previous[e.group], e.data)
			if len(previous[e.group]) == 0 {
				previous[e.group] = e.data
			}
		}
		return nil
	})))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		c, next := newCatalogue(), map[stream]uint64{}
		s := newShard(func(at stream, offset uint64, _ wire.Stamp, b batch.Batch) error {
			if offset != 0 && offset != next[at] {
				t.Errorf("offset %d, want %d", offset, next[at])
			}
			next[at] = offset + uint64(b.Count())
			return batch.Check(b)
		})
		for i, data := range [][]byte{first, second} {
			_, _ = c.apply(entry{index: uint64(i + 1), data: data}), s.apply(entry{index: uint64(i + 1), data: data})
		}
		for name := range c.topics {
			if err := wire.CheckTopicName(name); err != nil {
				t.Error(err)
			}
		}
	})
}

func FuzzMeta(f *testing.F) {
	f.Add("identity", []byte(`{"node":"n1","member":{"shards":3,"nodes":[{"name":"n1"}]}}`))
	f.Add("segment", make([]byte, 8))
	f.Add("checkpoint/1", append([]byte{1}, make([]byte, 40)...))
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		var m meta
		if m.set(key, value) == nil && len(m.checkpoints) > 0 && (len(value) < 33 || value[0] != 1) {
			t.Errorf("a checkpoint was read from %x", value)
		}
	})
}
