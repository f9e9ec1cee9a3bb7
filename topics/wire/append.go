package wire

import "strconv"

// The functions in this file append the parts of a protocol line. Their parameter "name" is the
// whole text that precedes the value, including separators, for example " ts=".

func appendNumber[T int | int64 | uint32 | uint64](dst []byte, name string, n T) []byte {
	dst = append(dst, name...)
	if n < 0 {
		return strconv.AppendInt(dst, int64(n), 10)
	}
	return strconv.AppendUint(dst, uint64(n), 10)
}

// appendOption appends a numeric field, unless n is 0, which is the default.
func appendOption[T int | uint32 | uint64](dst []byte, name string, n T) []byte {
	if n == 0 {
		return dst
	}
	return appendNumber(dst, name, n)
}

func appendFlag(dst []byte, name string, on bool) []byte {
	if !on {
		return dst
	}
	return append(dst, name...)
}

func appendText[T string | []byte](dst []byte, name string, v T) []byte {
	return appendEscaped(append(dst, name...), v)
}

// appendWord appends a space and v, the optional last argument of a line. It appends nothing if v
// is empty.
func appendWord[T string | []byte](dst []byte, v T) []byte {
	if len(v) == 0 {
		return dst
	}
	return append(append(dst, ' '), v...)
}

// appendKeyAndID appends key= and id=, omitting whichever is nil.
func appendKeyAndID(dst, key, id []byte) []byte {
	if key != nil {
		dst = appendText(dst, " key=", key)
	}
	if id != nil {
		dst = appendText(dst, " id=", id)
	}
	return dst
}

func (f *RecordFields) appendCreated(dst []byte, name string) []byte {
	if !f.HasCreated {
		return dst
	}
	return appendNumber(dst, name, f.Created)
}

// appendHeaders appends the headers. A header with a nil value is written as "hdr.name" if nullable
// is set, which means null. Otherwise it is written as "hdr.name=", which means empty.
func appendHeaders(dst []byte, headers []Header, nullable bool) []byte {
	for i := range headers {
		dst = appendEscapedName(append(dst, " hdr."...), headers[i].Name)
		if headers[i].Value != nil || !nullable {
			dst = appendText(dst, "=", headers[i].Value)
		}
	}
	return dst
}

func appendTag(dst []byte, tag string) []byte {
	if tag == "" {
		return dst
	}
	return appendText(dst, " tag=", tag)
}

func appendTopic(dst []byte, t TopicSelector) []byte {
	return appendStream(dst, t.Name, t.Partition, t.Partition != AnyPartition)
}

func appendStream(dst []byte, topic string, partition int, partitioned bool) []byte {
	dst = append(dst, topic...)
	if partitioned {
		dst = appendNumber(dst, "/", partition)
	}
	return dst
}

func appendOffset(dst []byte, offset uint64) []byte {
	if offset == NoOffset {
		return append(dst, " -"...)
	}
	return appendNumber(dst, " ", offset)
}

func appendStamp(dst []byte, s Stamp) []byte {
	dst = appendNumber(dst, " ts=", s.TS)
	dst = appendNumber(dst, " eps=", s.Eps)
	return appendNumber(dst, " lam=", s.Lamport)
}
