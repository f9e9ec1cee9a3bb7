package batch

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// ContentHash returns a hash of the keys, values, headers and ids of a batch's records. It ignores
// timestamps and the order of headers, so a resent message has the same hash. maxBytes limits the
// total size of the records of a compressed batch after decompression. The hash is 0 only if the
// batch cannot be read.
func ContentHash(b Batch, maxBytes int) uint64 {
	sum := sha256.New()
	var length [8]byte
	add := func(p []byte) {
		n := uint64(len(p)) + 1
		if p == nil {
			n = 0
		}
		binary.LittleEndian.PutUint64(length[:], n)
		sum.Write(length[:])
		sum.Write(p)
	}
	it := Iterate(b, maxBytes)
	for it.Next() {
		r := it.Record()
		add(r.Key)
		add(r.Value)
		add(r.ID)
		binary.LittleEndian.PutUint64(length[:], uint64(len(r.Headers)))
		sum.Write(length[:])
		slices.SortStableFunc(r.Headers, func(a, b Header) int { return bytes.Compare(a.Name, b.Name) })
		for _, h := range r.Headers {
			add(h.Name)
			add(h.Value)
		}
	}
	if it.Err() != nil {
		return 0
	}
	return max(binary.LittleEndian.Uint64(sum.Sum(nil)), 1)
}
