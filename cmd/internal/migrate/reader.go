package migrate

import (
	"encoding/binary"
	"hash/crc32"
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// reader takes little-endian fields from a slice, without copying. After the first failure, all
// fields are zero.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) require(ok bool) {
	if !ok {
		r.rest, r.failed = nil, true
	}
}

// done reports whether the slice was read without a failure, and to its end.
func (r *reader) done() bool { return !r.failed && len(r.rest) == 0 }

func (r *reader) take(n int) []byte {
	if r.require(n >= 0 && n <= len(r.rest)); r.failed {
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) number(bytes int) uint64 {
	var b [8]byte
	copy(b[:], r.take(bytes))
	return le.Uint64(b[:])
}

func (r *reader) u8() uint8   { return uint8(r.number(1)) }
func (r *reader) u32() uint32 { return uint32(r.number(4)) }
func (r *reader) u64() uint64 { return r.number(8) }

func (r *reader) bool() bool {
	v := r.u8()
	r.require(v <= 1)
	return v == 1
}

func (r *reader) hash() (h [16]byte) {
	copy(h[:], r.take(len(h)))
	return h
}

func (r *reader) text(limit int) string {
	n := int(r.number(2))
	r.require(n <= limit)
	return string(r.take(n))
}
