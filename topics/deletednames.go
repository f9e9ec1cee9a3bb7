package topics

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// maxDeletedNames limits the catalogue's list of deleted names.
const maxDeletedNames = 4096

// deletedNames remembers the names of the topics that were deleted most recently, from KafkaLevel on;
// see Topic.Recreated.
type deletedNames struct {
	hashes  []uint64 // oldest first
	known   map[uint64]bool
	unsaved bool // hashes has changed since the last checkpoint
}

func hashName(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.LittleEndian.Uint64(sum[:])
}

func (d *deletedNames) has(name string) bool { return len(d.known) > 0 && d.known[hashName(name)] }

func (d *deletedNames) add(name string) {
	hash := hashName(name)
	d.hashes = slices.DeleteFunc(d.hashes, func(h uint64) bool { return h == hash })
	if len(d.hashes) == maxDeletedNames {
		delete(d.known, d.hashes[0])
		d.hashes = d.hashes[1:]
	}
	if d.known == nil {
		d.known = map[uint64]bool{}
	}
	d.hashes, d.known[hash], d.unsaved = append(d.hashes, hash), true, true
}

func (d *deletedNames) checkpoint(c *Checkpoint) {
	if d.unsaved || c.Full && len(d.hashes) > 0 {
		c.add(stateDeletedNames, d)
		d.unsaved = false
	}
}

func (d *deletedNames) key(*coder) {}

func (d *deletedNames) value(x *coder) {
	if repeated(x, &d.hashes, maxDeletedNames, func(h *uint64, x *coder) { x.u64(h) }); x.decoding {
		d.known = map[uint64]bool{}
		for _, h := range d.hashes {
			d.known[h] = true
		}
	}
}
