package topics

import (
	"encoding/binary"
	"math"
	"slices"
)

// coder decodes fields if coder.decoding is set, and encodes them otherwise. In this file, "to
// code" means to do either. Each format is defined by one method that passes the fields to a coder;
// the same method serves for encoding and decoding. Numbers are little endian, except in the keys
// of a checkpoint's records.
type coder struct {
	b        []byte // the output so far when encoding, or the unread input when decoding
	decoding bool
	err      error // set if decoding has failed; later fields are not read
}

// fields is implemented by values that can be encoded and decoded. The method passes each field to
// the coder, in order.
type fields interface{ fields(x *coder) }

func encode(f fields) []byte {
	var x coder
	f.fields(&x)
	return x.b
}

// decode reads b, which must contain the fields of f and nothing else.
func decode(b []byte, f fields) error {
	x := coder{b: b, decoding: true}
	f.fields(&x)
	return x.end("the body of a command")
}

// fail marks the input as invalid. It does nothing while encoding; the invalid value is rejected
// when it is decoded.
func (x *coder) fail() {
	if x.decoding {
		x.b, x.err = nil, ErrMalformed
	}
}

// end returns an error if a field was invalid, or if there is input left.
func (x *coder) end(what string) error {
	if x.err != nil {
		return malformed("%s", what)
	}
	if x.decoding && len(x.b) != 0 {
		return malformed("%s with %d extra bytes", what, len(x.b))
	}
	return nil
}

func (x *coder) take(n int) []byte {
	if len(x.b) < n {
		x.fail()
		return nil
	}
	v := x.b[:n:n]
	x.b = x.b[n:]
	return v
}

// bytes codes a field of a fixed size.
func (x *coder) bytes(p []byte) {
	if x.decoding {
		copy(p, x.take(len(p)))
	} else {
		x.b = append(x.b, p...)
	}
}

func (x *coder) u8(v *uint8) {
	if !x.decoding {
		x.b = append(x.b, *v)
	} else if p := x.take(1); p != nil {
		*v = p[0]
	}
}

func (x *coder) bool(v *bool) {
	n := boolByte(*v)
	x.u8(&n)
	if n > 1 {
		x.fail()
	}
	if x.decoding {
		*v = n == 1
	}
}

func (x *coder) u16(v *uint16) {
	if !x.decoding {
		x.b = binary.LittleEndian.AppendUint16(x.b, *v)
	} else if p := x.take(2); p != nil {
		*v = binary.LittleEndian.Uint16(p)
	}
}

func (x *coder) u32(vs ...*uint32) {
	for _, v := range vs {
		if !x.decoding {
			x.b = binary.LittleEndian.AppendUint32(x.b, *v)
		} else if p := x.take(4); p != nil {
			*v = binary.LittleEndian.Uint32(p)
		}
	}
}

func (x *coder) u64(vs ...*uint64) {
	for _, v := range vs {
		if !x.decoding {
			x.b = binary.LittleEndian.AppendUint64(x.b, *v)
		} else if p := x.take(8); p != nil {
			*v = binary.LittleEndian.Uint64(p)
		}
	}
}

// key32 and key64 code the numbers in the keys of a checkpoint's records. They use big endian, so
// that keys sort numerically.
func (x *coder) key32(v *uint32) {
	if !x.decoding {
		x.b = binary.BigEndian.AppendUint32(x.b, *v)
	} else if p := x.take(4); p != nil {
		*v = binary.BigEndian.Uint32(p)
	}
}

func (x *coder) key64(v *uint64) {
	if !x.decoding {
		x.b = binary.BigEndian.AppendUint64(x.b, *v)
	} else if p := x.take(8); p != nil {
		*v = binary.BigEndian.Uint64(p)
	}
}

// str codes a string with a 16-bit length prefix. Decoding fails if the string is longer than
// limit. Encoding truncates a string to 65,535 bytes, the most that the prefix can express.
func (x *coder) str(s *string, limit int) {
	n := uint16(min(len(*s), math.MaxUint16))
	x.u16(&n)
	if !x.decoding {
		x.b = append(x.b, (*s)[:n]...)
		return
	}
	if int(n) > limit {
		x.fail()
	}
	*s = string(x.take(int(n)))
}

// blob codes a byte slice with a 32-bit length prefix. Decoding makes a copy of the bytes, and
// fails if the slice is longer than limit.
func (x *coder) blob(p *[]byte, limit int) {
	n := uint32(len(*p))
	x.u32(&n)
	switch {
	case !x.decoding:
		x.b = append(x.b, *p...)
	case int(n) > limit:
		x.fail()
	default:
		*p = append([]byte(nil), x.take(int(n))...)
	}
}

// optional reports whether an optional field at the end of a value has to be coded. When encoding,
// it returns the argument "present". When decoding, it returns true if there is input left.
func (x *coder) optional(present bool) bool {
	if x.decoding {
		return len(x.b) > 0
	}
	return present
}

// repeated codes a 32-bit count followed by the items.
func repeated[T any](x *coder, items *[]T, limit int, item func(*T, *coder)) {
	n := uint32(len(*items))
	x.u32(&n)
	repeatedN(x, items, int(n), limit, item)
}

// repeatedN codes n items. Decoding fails if n exceeds limit.
func repeatedN[T any](x *coder, items *[]T, n, limit int, item func(*T, *coder)) {
	if x.decoding {
		if n > limit {
			x.fail()
			n = 0
		}
		*items = slices.Grow([]T(nil), n)[:n]
	}
	for i := range *items {
		item(&(*items)[i], x)
	}
}
