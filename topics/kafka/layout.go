package kafka

import (
	"encoding/binary"
	"math"
)

// The library kmsg, which decodes requests, trusts the counts in a request too much. Given a huge
// array length, it allocates as many structs as the request has bytes left. Given a huge number of
// tags (Kafka's optional, tagged fields), it loops billions of times over tags that are not there.
// So a scanner, which allocates nothing, checks each request before kmsg gets it.

// maxElements limits the total number of array elements and tags in one request.
const maxElements = 1 << 17

// layout lists the fields of a request or of a struct in it.
type layout []field

// field is a field of a request, and the versions that have it.
type field struct {
	kind     fieldKind
	size     int    // the size in bytes, if the kind is fixedField
	items    layout // the layout of each element, if the kind is arrayField, structsField or optionalField
	from, to int16
}

type fieldKind uint8

const (
	fixedField fieldKind = iota
	stringField
	bytesField
	arrayField
	structsField  // an array of structs; each ends with tags if scanner.flexible is set
	optionalField // a byte that is -1 for null, and otherwise a struct
)

var (
	i8   = fixed(1)
	i16  = fixed(2)
	i32  = fixed(4)
	i64  = fixed(8)
	uuid = fixed(16)
	str  = field{kind: stringField, to: math.MaxInt16}
	blob = field{kind: bytesField, to: math.MaxInt16}
)

func fixed(size int) field   { return field{kind: fixedField, size: size, to: math.MaxInt16} }
func array(item field) field { return field{kind: arrayField, items: layout{item}, to: math.MaxInt16} }

func structs(fields ...field) field {
	return field{kind: structsField, items: fields, to: math.MaxInt16}
}

func optional(fields ...field) field {
	return field{kind: optionalField, items: fields, to: math.MaxInt16}
}

func (f field) since(version int16) field {
	f.from = version
	return f
}

func (f field) until(version int16) field {
	f.to = version
	return f
}

// scanner walks over encoded fields. After a failure, its methods do nothing.
type scanner struct {
	rest    []byte
	version int16
	// flexible is set for the newer versions of a request, in which lengths are encoded as varints
	// and each struct ends with tags (KIP-482).
	flexible bool
	elements int
	failed   bool
}

func (s *scanner) fields(l layout) {
	for i := range l {
		switch f := &l[i]; {
		case s.version < f.from || s.version > f.to:
		case f.kind == fixedField:
			s.take(f.size)
		case f.kind == stringField:
			s.string()
		case f.kind == bytesField:
			s.take(s.length(4))
		case f.kind == optionalField:
			if present := s.take(1); len(present) == 1 && int8(present[0]) != -1 {
				s.fields(f.items)
				s.tags()
			}
		default:
			for n := s.count(s.length(4)); n > 0 && !s.failed; n-- {
				if s.fields(f.items); f.kind == structsField {
					s.tags()
				}
			}
		}
	}
}

func (s *scanner) tags() {
	if !s.flexible {
		return
	}
	for n := s.count(s.uvarint()); n > 0 && !s.failed; n-- {
		s.uvarint()
		s.take(s.uvarint())
	}
}

// string reads a string. For a null string, the result is empty.
func (s *scanner) string() []byte {
	n := s.length(2)
	if n > math.MaxInt16 {
		s.fail()
	}
	return s.take(n)
}

// length reads the length of a string, byte field or array, and returns 0 for null. The argument
// size is the width of the length in bytes; it is ignored in flexible versions, which use a varint.
func (s *scanner) length(size int) int {
	if s.flexible {
		return max(s.uvarint()-1, 0)
	}
	switch b := s.take(size); len(b) {
	case 2:
		return max(int(int16(binary.BigEndian.Uint16(b))), 0)
	case 4:
		return max(int(int32(binary.BigEndian.Uint32(b))), 0)
	}
	return 0
}

// count adds n to the number of elements seen so far, and returns n.
func (s *scanner) count(n int) int {
	if s.elements += n; s.elements > maxElements {
		s.fail()
	}
	return n
}

func (s *scanner) uvarint() int {
	v, n := binary.Uvarint(s.rest)
	if n <= 0 || n > binary.MaxVarintLen32 || v > math.MaxInt32 {
		s.fail()
		return 0
	}
	s.rest = s.rest[n:]
	return int(v)
}

func (s *scanner) take(n int) []byte {
	if n > len(s.rest) {
		s.fail()
		return nil
	}
	b := s.rest[:n]
	s.rest = s.rest[n:]
	return b
}

func (s *scanner) fail() { s.rest, s.failed = nil, true }
