package clean

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
)

// keyHash is the first 128 bits of a key's SHA-256.
type keyHash [16]byte

func hashKey(key []byte) keyHash {
	sum := sha256.Sum256(key)
	return keyHash(sum[:])
}

// table maps keys to their newest offsets. It is a hash table with linear probing. Unlike a Go map,
// it has a known size. It begins small, and grows by a factor of 8 up to its limit.
type table struct {
	slots       []slot
	keys, limit int
	base        uint64 // the first offset that was put
	// seed keeps producers from choosing keys that collide. It affects only the order of the slots.
	seed       uint64
	prefetched uint32 // keeps the compiler from removing the loads of prefetch
}

type slot struct {
	key   keyHash
	place uint32 // 1 for the offset table.base, and so on; or free or replaced
}

const (
	free     = 0
	replaced = math.MaxUint32 // the key appears again after the window
)

// Keys returns the Limits.Keys of a table that may use so much memory. A key needs 25 bytes, and up to 4
// more while the table grows or is sorted.
func Keys(bytes int) int { return bytes / 32 }

// slotsFor returns the size of a table that this number of keys fills to 80%.
func slotsFor(keys int) int { return keys + keys/4 + 1 }

func newTable(limit int) table {
	return table{slots: make([]slot, 1), limit: limit, seed: rand.Uint64() | 1}
}

// put sets a key's offset. Offsets must ascend. It returns false if the key is new and the table is
// full, or if the offset is too far from the first one.
func (t *table) put(key keyHash, offset uint64) bool {
	if t.keys == 0 {
		t.base = offset
	}
	place := offset - t.base + 1
	if place >= replaced {
		return false
	}
	s := t.find(key)
	if s.place == free {
		if t.keys >= t.limit {
			return false
		}
		if t.keys++; slotsFor(t.keys) > len(t.slots) {
			t.grow()
			s = t.find(key)
		}
	}
	*s = slot{key, uint32(place)}
	return true
}

// replace records that a key has a newer offset than all that were put.
func (t *table) replace(key keyHash) {
	if s := t.find(key); s.place != free {
		s.place = replaced
	}
}

// newest returns the offsets of the keys that were not replaced.
func (t *table) newest() offsets {
	places := make([]uint32, 0, t.keys)
	for i := range t.slots {
		if place := t.slots[i].place; place != free && place != replaced {
			places = append(places, place)
		}
	}
	slices.Sort(places)
	return offsets{t.base, places}
}

// offsets is a sorted set, in the form of slot.place.
type offsets struct {
	base   uint64
	places []uint32
}

// has reports whether the set has an offset. The offsets of successive calls must ascend.
func (o *offsets) has(offset uint64) bool {
	place := offset - o.base + 1
	for len(o.places) > 0 && uint64(o.places[0]) < place {
		o.places = o.places[1:]
	}
	return len(o.places) > 0 && uint64(o.places[0]) == place
}

// keyAt is the key of the record at an offset.
type keyAt struct {
	key    keyHash
	offset uint64
}

// prefetch loads the slots of several keys into the processor's cache. These loads overlap, whereas
// each lookup would wait for its own.
func (t *table) prefetch(keys []keyAt) {
	for i := range keys {
		t.prefetched += t.slots[t.home(keys[i].key)].place
	}
}

func (t *table) home(key keyHash) uint64 {
	i, _ := bits.Mul64(binary.LittleEndian.Uint64(key[:])*t.seed, uint64(len(t.slots)))
	return i
}

// find returns the key's slot, or the free one where it belongs.
func (t *table) find(key keyHash) *slot {
	i := t.home(key)
	for {
		if s := &t.slots[i]; s.place == free || s.key == key {
			return s
		}
		if i++; i == uint64(len(t.slots)) {
			i = 0
		}
	}
}

func (t *table) grow() {
	size, old := slotsFor(t.limit), t.slots
	for size/8 >= max(slotsFor(t.keys), 64) {
		size /= 8
	}
	t.slots = make([]slot, size)
	for _, s := range old {
		if s.place != free {
			*t.find(s.key) = s
		}
	}
}
