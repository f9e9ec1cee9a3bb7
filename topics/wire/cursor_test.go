package wire

import (
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
)

func randomCursor(rng *rand.Rand) *Cursor {
	c := &Cursor{UID: rng.Uint64(), Partitions: 2 + rng.Uint32N(100)}
	for range 1 + rng.IntN(5) {
		c.Stamps = append(c.Stamps, rng.Uint64N(math.MaxInt64))
	}
	for p := range c.Partitions {
		if rng.IntN(50) == 0 {
			c.Offsets = append(c.Offsets, PartitionOffset{p, rng.Uint64()})
		}
	}
	return c
}

// A cursor is rejected if it is truncated, has a changed character, or is of another version.
func TestInvalidCursors(t *testing.T) {
	c := Cursor{UID: 3, Partitions: 4, Stamps: []uint64{1795341600123456, 0}, Offsets: []PartitionOffset{{2, 17}}}
	s := c.String()
	if got, err := ParseCursor(s); err != nil || !reflect.DeepEqual(got, c) {
		t.Fatalf("%+v, %v", got, err)
	}
	damaged := []string{"c1_", "c2_" + s[3:], s + "A", "c1_" + strings.Repeat("A", MaxCursorBytes)}
	for i := 3; i < len(s); i++ {
		other := byte('A')
		if s[i] == other {
			other = 'B'
		}
		damaged = append(damaged, s[:i], s[:i]+string(other)+s[i+1:])
	}
	for _, s := range damaged {
		if got, err := ParsePosition(s); err == nil || err.Code != Syntax {
			t.Errorf("%q was read as %+v, %v", s, got, err)
		}
	}
}

// Cursors of topics with many partitions and shards fit into a URL.
func TestCursorsAreSmall(t *testing.T) {
	for shards, most := range map[int]int{4: 80, 1024: 12 << 10} {
		c := Cursor{UID: 1 << 20, Partitions: 10_000, Offsets: []PartitionOffset{{9_999, 1 << 40}}}
		for i := range shards {
			c.Stamps = append(c.Stamps, uint64(1795341600123456-i*86_400_000_000)) // each shard's timestamp is a day older than the previous one
		}
		if n := len(c.String()); n > most {
			t.Errorf("%d shards: %d characters", shards, n)
		}
	}
}

// Even the largest cursor, which has an offset for every partition, can be written and parsed
// again.
func TestCursorWithAnOffsetOfEveryPartition(t *testing.T) {
	c := Cursor{UID: 1 << 20, Partitions: MaxPartitions, Stamps: make([]uint64, 1024)}
	for p := range c.Partitions {
		c.Offsets = append(c.Offsets, PartitionOffset{p, 1 << 34})
	}
	if got, err := ParseCursor(c.String()); err != nil || !reflect.DeepEqual(got, c) {
		t.Errorf("not read as written: %v", err)
	}
}

// FuzzCursor checks that parsed cursors are unchanged after writing and parsing them again.
func FuzzCursor(f *testing.F) {
	for seed := range uint64(10) {
		f.Add(randomCursor(rand.New(rand.NewPCG(seed, 1))).String())
	}
	f.Add("c1_")
	f.Add("c2_AAAA")
	f.Fuzz(func(t *testing.T, s string) {
		c, err := ParseCursor(s)
		if err != nil {
			return
		}
		if len(c.Stamps)+len(c.Offsets) > len(s) {
			t.Fatalf("%d characters became %d numbers", len(s), len(c.Stamps)+len(c.Offsets))
		}
		if again, err := ParseCursor(c.String()); err != nil || !reflect.DeepEqual(again, c) {
			t.Fatalf("%+v was read again as %+v, %v", c, again, err)
		}
	})
}
