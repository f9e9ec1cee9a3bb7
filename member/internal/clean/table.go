package clean

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/maphash"
	"math/bits"
)

// keyHash is the first 128 bits of a key's SHA-256.
type keyHash [2]uint64

func hashKey(key []byte) keyHash {
	sum := sha256.Sum256(key)
	return keyHash{binary.LittleEndian.Uint64(sum[:]), binary.LittleEndian.Uint64(sum[8:])}
}

// table maps keys to their newest offsets. It is a hash table with linear probing. Unlike a Go map,
// it has a known size. It begins small, and grows by a factor of 8 up to its limit.
type table struct {
	slots       []slot
	keys, limit int
	// seed keeps producers from choosing keys that collide. It affects only the order of the slots.
	seed maphash.Seed
}

type slot struct {
	key  keyHash
	next uint64 // the offset plus 1, or 0 if the slot is free
}

const slotBytes = 24

// Keys returns the Limits.Keys of a table that may use so much memory.
func Keys(bytes int) int { return (bytes/slotBytes - 1) * 4 / 5 }

// slotsFor returns the size of a table that this number of keys fills to 80%.
func slotsFor(keys int) int { return keys + keys/4 + 1 }

func newTable(limit int) table {
	return table{slots: make([]slot, 1), limit: limit, seed: maphash.MakeSeed()}
}

// put sets a key's offset. It returns false if the key is new and the table is full.
func (t *table) put(key keyHash, offset uint64) bool {
	s := t.find(key)
	if s.next == 0 {
		if t.keys >= t.limit {
			return false
		}
		if t.keys++; slotsFor(t.keys) > len(t.slots) {
			t.grow()
			s = t.find(key)
		}
	}
	*s = slot{key, offset + 1}
	return true
}

// update sets a key's offset if the table has the key.
func (t *table) update(key keyHash, offset uint64) {
	if s := t.find(key); s.next != 0 {
		s.next = offset + 1
	}
}

// names reports whether offset is the key's offset in the table.
func (t *table) names(key keyHash, offset uint64) bool { return t.find(key).next == offset+1 }

// find returns the key's slot, or the free one where it belongs.
func (t *table) find(key keyHash) *slot {
	i, _ := bits.Mul64(maphash.Comparable(t.seed, key[0]), uint64(len(t.slots)))
	for {
		if s := &t.slots[i]; s.next == 0 || s.key == key {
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
		if s.next != 0 {
			*t.find(s.key) = s
		}
	}
}
