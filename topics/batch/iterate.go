package batch

import "fmt"

// Iterator returns the records of a batch one after the other:
//
//	it := batch.Iterate(b, maxBytes)
//	for it.Next() {
//		use(it.Record())
//	}
//	return it.Err()
//
// An Iterator does not verify the CRC; Check does. It is not safe for concurrent use.
type Iterator struct {
	rest     []byte
	starts   []uint32 // set by Reverse: the position of each record in rest
	unpacked int      // size of the decompressed records
	base     int64
	left     int
	count    int
	rec      Record
	err      error
}

// Iterate returns an Iterator over the records of b. Compressed records are decompressed first; the
// error is ErrTooLarge if they need more than maxBytes. Check does not look at compressed records,
// so Iterate validates all records of a compressed batch in advance. If one of them is invalid, Err
// returns the reason at once, and the Iterator returns no records.
func Iterate(b Batch, maxBytes int) Iterator { return IterateReserved(b, maxBytes, nil) }

// IterateReserved is like Iterate. If the decompressed records need more than about 1 MiB, it calls
// reserve once with their size, before it allocates them. If reserve returns false, the error is
// ErrNotReserved.
func IterateReserved(b Batch, maxBytes int, reserve func(bytes int) bool) Iterator {
	if len(b) < HeaderBytes {
		return Iterator{err: fmt.Errorf("%w: %d bytes are less than a header of %d", ErrCorrupt, len(b), HeaderBytes)}
	}
	it := Iterator{rest: b[HeaderBytes:], base: b.baseTimestamp(), left: b.Count(), count: b.Count()}
	if b.Compressed() {
		if it.rest, it.err = (unpacker{maxBytes: maxBytes, reserve: reserve}).unpack(b.codec(), it.rest); it.err == nil {
			_, _, it.err = b.walk(it.rest, maxBytes)
		}
		it.unpacked = cap(it.rest)
	}
	return it
}

// Reverse makes Next return the records from the last to the first. Call it before Next.
func (it *Iterator) Reverse() {
	for p := it.rest; it.err == nil && len(it.starts) < it.count; {
		it.starts = append(it.starts, uint32(len(it.rest)-len(p)))
		_, p, it.err = splitRecord(p)
	}
}

// Next moves to the next record and reports whether there is one.
func (it *Iterator) Next() bool {
	if !it.More() {
		return false
	}
	i := it.count - it.left
	var body []byte
	var err error
	if it.starts == nil {
		body, it.rest, err = splitRecord(it.rest)
	} else {
		i = it.left - 1
		body, _, err = splitRecord(it.rest[it.starts[i]:])
	}
	if err == nil {
		_, err = parseRecord(body, &it.rec, true)
	}
	if err != nil {
		it.err = fmt.Errorf("record %d: %w", i, err)
		return false
	}
	it.rec.Timestamp += it.base
	it.left--
	return true
}

// More reports whether there are records that Next has not returned yet.
func (it *Iterator) More() bool { return it.err == nil && it.left > 0 }

// Memory returns how many bytes the Iterator holds in addition to the batch.
func (it *Iterator) Memory() int { return it.unpacked + 4*cap(it.starts) }

// Record returns the current record. Next overwrites the Record and its Headers slice. The bytes of
// the key, id, value and headers stay valid, because they point into the batch or its decompressed
// copy.
func (it *Iterator) Record() *Record { return &it.rec }

// Err returns why Next stopped early, or nil.
func (it *Iterator) Err() error { return it.err }
