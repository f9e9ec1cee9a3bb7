package wal

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/wiber/wiber/raftnode/vfs"
)

// An index file consists of blocks. Each block ends with a checksum that covers the rest of the
// block, the segment's life and the block's number. The file is divided into sections, which
// consist of rows of a fixed size. Each section begins at the start of a block, and no row crosses
// a block boundary. The last block is the footer, which has the positions of the sections. See
// docs/internals/formats/index.md.
const (
	indexMagic   = "WIBERIDX"
	indexVersion = 2 // version 1, which lacks each stream's size in bytes, can still be read
	blockData    = blockBytes - 4

	groupRow  = 40 // group, first index, number of entries, row of the first entry, last index
	termRow   = 24 // group, index of the first entry that has the term, term
	entryRow  = 8  // offset in the segment, one field for size and type
	filterRow = 64 // one line (512 bits) of the Bloom filter of streams
	streamRow = 64 // the fields of a streamRange
	batchRow  = 48 // the fields of a StreamRecord, without its Stream

	sections = 6
)

var rowBytes = [sections]int{groupRow, termRow, entryRow, filterRow, streamRow, batchRow}

// The sections, in the order of the file.
const (
	secGroups = iota
	secTerms
	secEntries
	secFilter
	secStreams
	secBatches
)

// footer is an index file's last block.
type footer struct {
	life, number uint64
	end          int64 // offset at which the segment's frames end
	rows         [sections]uint64
}

func rowsPerBlock(section int) uint64 { return uint64(blockData / rowBytes[section]) }

// start returns the first block of a section. start(sections) is the footer's block.
func (f footer) start(section int) uint64 {
	block := uint64(0)
	for s := range section {
		block += (f.rows[s] + rowsPerBlock(s) - 1) / rowsPerBlock(s)
	}
	return block
}

func (f footer) encode() []byte {
	b := make([]byte, blockBytes)
	copy(b, indexMagic)
	le.PutUint32(b[8:], indexVersion)
	le.PutUint64(b[16:], f.life)
	le.PutUint64(b[24:], f.number)
	le.PutUint64(b[32:], uint64(f.end))
	for s, n := range f.rows {
		le.PutUint64(b[40+8*s:], n)
	}
	// The footer's checksum uses 0 for the life and the block number, so that it can be verified
	// before the life is known. The footer itself contains the life.
	sealBlock(b, 0, 0)
	return b
}

// decodeFooter decodes the last block of a file of size bytes.
func decodeFooter(b []byte, size int64) (footer, uint32, error) {
	var f footer
	if len(b) != blockBytes || size%blockBytes != 0 {
		return f, 0, errors.New("the file is truncated")
	}
	if string(b[:8]) != indexMagic {
		return f, 0, errors.New("no index footer")
	}
	version := le.Uint32(b[8:])
	if !validBlock(b, 0, 0) {
		return f, version, errors.New("the footer's checksum is wrong")
	}
	if version != indexVersion && version != 1 {
		return f, version, errVersion
	}
	f = footer{life: le.Uint64(b[16:]), number: le.Uint64(b[24:]), end: int64(le.Uint64(b[32:]))}
	for s := range f.rows {
		if f.rows[s] = le.Uint64(b[40+8*s:]); f.rows[s] > uint64(size) {
			return f, version, errors.New("the footer counts more rows than the file contains")
		}
	}
	if f.start(sections) != uint64(size)/blockBytes-1 {
		return f, version, errors.New("the size of the footer's sections does not match the file")
	}
	if f.rows[secStreams] > 0 && f.rows[secFilter] == 0 {
		return f, version, errors.New("the footer has no filter")
	}
	if f.end < headerBytes || f.end > maxSegmentBytes && f.number < storeNumbers {
		return f, version, errors.New("the footer has an invalid end")
	}
	return f, version, nil
}

func blockCRC(b []byte, life, block uint64) uint32 {
	var seed [16]byte
	le.PutUint64(seed[:], life)
	le.PutUint64(seed[8:], block)
	return crc32.Update(crc32.Update(0, castagnoli, seed[:]), castagnoli, b[:blockData])
}

func sealBlock(b []byte, life, block uint64) { le.PutUint32(b[blockData:], blockCRC(b, life, block)) }

func validBlock(b []byte, life, block uint64) bool {
	return le.Uint32(b[blockData:]) == blockCRC(b, life, block)
}

// hash returns the hash of a stream for the Bloom filter. The hash function is part of the file
// format and must not change.
func (s Stream) hash() uint64 {
	h := s.UID*0x9e3779b97f4a7c15 + uint64(s.Partition) + 1
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// filterLines returns the number of lines in the Bloom filter for n streams. A line has 512 bits.
// This gives about 13 bits per stream, and about one false positive in a hundred lookups.
func filterLines(n int) uint64 { return uint64(n)/40 + 1 }

// filterBits computes the five bits that represent a stream in the Bloom filter. They are all in
// the same line. It calls fn for each bit, and stops and returns false as soon as fn returns false.
func filterBits(s Stream, lines uint64, fn func(line uint64, bit uint) bool) bool {
	h := s.hash()
	line := (h >> 45) % lines
	for range 5 {
		if !fn(line, uint(h&511)) {
			return false
		}
		h >>= 9
	}
	return true
}

// indexWriter writes blocks of rows.
type indexWriter struct {
	f     vfs.File
	foot  footer
	off   int64 // offset of buf in the file
	buf   []byte
	row   [streamRow]byte
	used  int // bytes used in the current block
	block uint64
	err   error
}

const indexChunk = 64 * blockBytes

// add appends one row to a section.
func (iw *indexWriter) add(section int, row []byte) {
	if iw.used+len(row) > blockData || iw.used == 0 {
		iw.closeBlock()
		iw.buf = append(iw.buf, make([]byte, blockBytes)...)
	}
	copy(iw.buf[len(iw.buf)-blockBytes+iw.used:], row)
	iw.used += len(row)
	iw.foot.rows[section]++
}

// closeBlock completes the current block. The next row begins a new one.
func (iw *indexWriter) closeBlock() {
	if iw.used == 0 {
		return
	}
	sealBlock(iw.buf[len(iw.buf)-blockBytes:], iw.foot.life, iw.block)
	iw.block++
	iw.used = 0
	if len(iw.buf) >= indexChunk {
		iw.flush()
	}
}

func (iw *indexWriter) flush() {
	if iw.err == nil {
		_, iw.err = iw.f.WriteAt(iw.buf, iw.off)
	}
	iw.off += int64(len(iw.buf))
	iw.buf = iw.buf[:0]
}

// indexed describes a group's entries in a segment, for writing the index file.
type indexed struct {
	group uint64
	// span has its own copy of the refs. It is empty if the group's log has no entries in this
	// segment.
	span  span
	terms []termRun // the terms of the entries in span
	// last is the index of the group's last entry at the time the segment was sealed, even if that
	// entry was replaced later.
	last uint64
}

// Sealed returns the sealed segments that have no index file yet, in order.
func (w *WAL) Sealed() []Sealed {
	w.mu.RLock()
	defer w.mu.RUnlock()
	var list []Sealed
	for _, seg := range w.segments {
		if seg.sealed && seg.index == nil {
			list = append(list, Sealed{seg.number, w.rangesLocked(seg)})
		}
	}
	return list
}

// rangesLocked returns, for each group, the range of its raft log that is stored in seg.
func (w *WAL) rangesLocked(seg *segment) (ranges []GroupRange) {
	for _, id := range w.groupIDs() {
		for _, sp := range w.groups[id].spans {
			if sp.seg == seg { // a group has at most one span in each segment
				ranges = append(ranges, GroupRange{id, sp.first, sp.end() - 1})
			}
		}
	}
	return ranges
}

// WriteIndex creates the index file of a sealed segment durably. All entries of the segment must
// have been applied. The argument streams lists the batches stored by those entries, in any order;
// WriteIndex sorts it in place. Once the index file is written, the positions of the segment's
// entries are read from it.
func (w *WAL) WriteIndex(number uint64, streams []StreamRecord) error {
	seg, rows, err := w.indexRows(number)
	if err != nil {
		return err
	}
	if err := sortStreams(streams, seg.end); err != nil {
		return fmt.Errorf("wal: index segment %d: %w", number, err)
	}
	name := w.path(indexName(number))
	if err := w.writeIndexFile(name, seg, rows, streams); err != nil {
		return fmt.Errorf("wal: index segment %d: %w", number, err)
	}
	index, err := w.readIndex(seg)
	if err != nil {
		return err
	}
	return w.adopt(seg, index, rows)
}

// indexRows copies the positions of a segment's entries.
func (w *WAL) indexRows(number uint64) (*segment, []indexed, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	seg := w.segmentLocked(number)
	switch {
	case seg == nil:
		return nil, nil, fmt.Errorf("wal: index: there is no segment %d", number)
	case !seg.sealed:
		return nil, nil, fmt.Errorf("wal: index: segment %d is not sealed", number)
	case seg.index != nil:
		return nil, nil, fmt.Errorf("wal: index: segment %d has an index file", number)
	}
	var rows []indexed
	at := 0
	for _, l := range seg.lasts {
		none := true
		for _, sp := range w.groups[l.group].spans {
			if sp.seg == seg {
				sp.refs = slices.Clone(sp.refs)
				sp.at = at
				at += sp.n
				rows = append(rows, indexed{l.group, sp, w.groups[l.group].termRunsLocked(sp), l.last})
				none = false
			}
		}
		if none {
			rows = append(rows, indexed{group: l.group, last: l.last})
		}
	}
	return seg, rows, nil
}

// adopt makes the groups read the positions of a segment's entries from its index
// file.
func (w *WAL) adopt(seg *segment, index *indexFile, rows []indexed) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	seg.index, seg.ranges = index, w.rangesLocked(seg)
	for _, row := range rows {
		found := row.span.n == 0
		spans := w.groups[row.group].spans
		for i := range spans {
			if spans[i].seg == seg && spans[i].first == row.span.first && spans[i].n == row.span.n {
				spans[i].refs, spans[i].at = nil, row.span.at
				found = true
			}
		}
		if !found {
			return fmt.Errorf("wal: index segment %d: entries %d to %d of group %d were replaced while the index was built: they had not been applied", seg.number, row.span.first, row.span.end()-1, row.group)
		}
	}
	return nil
}

// sortStreams sorts batches by stream and offset, and checks that their offsets
// and timestamps increase.
func sortStreams(streams []StreamRecord, end int64) error {
	slices.SortFunc(streams, StreamRecord.Compare)
	for i, r := range streams {
		if r.Count == 0 || r.Base+uint64(r.Count) < r.Base || r.Offset < headerBytes || r.Offset+int64(r.Len) > end {
			return fmt.Errorf("batch %d of topic %d/%d is outside the segment", r.Base, r.UID, r.Partition)
		}
		if i == 0 || streams[i-1].Stream != r.Stream {
			continue
		}
		if p := streams[i-1]; p.Base+uint64(p.Count) > r.Base || p.TS > r.TS {
			return fmt.Errorf("batch %d of topic %d/%d does not come after batch %d", r.Base, r.UID, r.Partition, p.Base)
		}
	}
	return nil
}

// Compare orders batches by stream and offset.
func (r StreamRecord) Compare(o StreamRecord) int {
	return cmp.Or(compareStreams(r.Stream, o.Stream), cmp.Compare(r.Base, o.Base))
}

func compareStreams(a, b Stream) int {
	return cmp.Or(cmp.Compare(a.UID, b.UID), cmp.Compare(a.Partition, b.Partition))
}

func (w *WAL) writeIndexFile(name string, seg *segment, rows []indexed, streams []StreamRecord) error {
	temp := name + vfs.TempSuffix
	_ = w.fs.Remove(temp)
	f, err := w.fs.Create(temp)
	if err != nil {
		return err
	}
	iw := &indexWriter{f: f, foot: footer{life: seg.life, number: seg.number, end: seg.end}}
	addEntries(iw, rows)
	addStreams(iw, streams)
	iw.buf = append(iw.buf, iw.foot.encode()...)
	iw.flush()
	if err = iw.err; err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = w.fs.Rename(temp, name)
	}
	if err != nil {
		_ = w.fs.Remove(temp) // free the space, in case the disk is full
		return err
	}
	return w.fs.SyncDir(w.o.Dir)
}

// addEntries writes the sections that are needed to read raft entries.
func addEntries(iw *indexWriter, rows []indexed) {
	b := iw.row[:]
	for _, r := range rows {
		le.PutUint64(b, r.group)
		le.PutUint64(b[8:], r.span.first)
		le.PutUint64(b[16:], uint64(r.span.n))
		le.PutUint64(b[24:], uint64(r.span.at))
		le.PutUint64(b[32:], r.last)
		iw.add(secGroups, b[:groupRow])
	}
	iw.closeBlock()
	for _, r := range rows {
		for _, run := range r.terms {
			le.PutUint64(b, r.group)
			le.PutUint64(b[8:], run.first)
			le.PutUint64(b[16:], run.term)
			iw.add(secTerms, b[:termRow])
		}
	}
	iw.closeBlock()
	for _, r := range rows {
		for _, ref := range r.span.refs {
			le.PutUint32(b, ref.off)
			le.PutUint32(b[4:], ref.sizeType)
			iw.add(secEntries, b[:entryRow])
		}
	}
	iw.closeBlock()
}

// termRunsLocked returns the terms of the entries in sp. The first run begins at the span's first
// entry, even if its term began earlier.
func (g *Group) termRunsLocked(sp span) []termRun {
	var runs []termRun
	if sp.n == 0 {
		return nil
	}
	for _, run := range g.terms {
		switch {
		case run.first <= sp.first:
			runs = append(runs[:0], termRun{sp.first, run.term})
		case run.first < sp.end():
			runs = append(runs, run)
		}
	}
	return runs
}

// addStreams writes the sections that are needed to read messages.
func addStreams(iw *indexWriter, streams []StreamRecord) {
	var rows []streamRange
	for i, r := range streams {
		if i == 0 || streams[i-1].Stream != r.Stream {
			rows = append(rows, streamRange{Stream: r.Stream, at: uint64(i), first: r.Base, firstTS: r.TS})
		}
		s := &rows[len(rows)-1]
		s.n++
		s.next = r.Next()
		s.lastTS = r.TS
		s.bytes += uint64(r.Len)
	}
	lines := filterLines(len(rows))
	filter := make([]byte, lines*filterRow)
	for _, s := range rows {
		filterBits(s.Stream, lines, func(line uint64, bit uint) bool {
			filter[line*filterRow+uint64(bit/8)] |= 1 << (bit % 8)
			return true
		})
	}
	for i := range lines {
		iw.add(secFilter, filter[i*filterRow:][:filterRow])
	}
	iw.closeBlock()
	for _, s := range rows {
		s.encode(iw.row[:])
		iw.add(secStreams, iw.row[:streamRow])
	}
	iw.closeBlock()
	for _, r := range streams {
		encodeBatch(iw.row[:], r)
		iw.add(secBatches, iw.row[:batchRow])
	}
	iw.closeBlock()
}

// streamRange describes the batches of a stream in an index file.
type streamRange struct {
	Stream
	n, at           uint64 // the number of the stream's batches, and the row of the first batch
	first, next     uint64 // the offset of the first message, and the offset after the last message
	firstTS, lastTS uint64
	bytes           uint64
}

// valid reports whether the range is non-empty and within the file.
func (s streamRange) valid(f footer) bool {
	return s.n > 0 && s.at+s.n > s.at && s.at+s.n <= f.rows[secBatches] && s.first < s.next
}

func (s streamRange) encode(b []byte) {
	le.PutUint64(b, s.UID)
	le.PutUint32(b[8:], s.Partition)
	le.PutUint32(b[12:], uint32(s.n))
	le.PutUint64(b[16:], s.at)
	le.PutUint64(b[24:], s.first)
	le.PutUint64(b[32:], s.next)
	le.PutUint64(b[40:], s.firstTS)
	le.PutUint64(b[48:], s.lastTS)
	le.PutUint64(b[56:], s.bytes)
}

func decodeStream(b []byte) streamRange {
	return streamRange{
		Stream: Stream{le.Uint64(b), le.Uint32(b[8:])},
		n:      uint64(le.Uint32(b[12:])), at: le.Uint64(b[16:]),
		first: le.Uint64(b[24:]), next: le.Uint64(b[32:]),
		firstTS: le.Uint64(b[40:]), lastTS: le.Uint64(b[48:]), bytes: le.Uint64(b[56:]),
	}
}

func encodeBatch(b []byte, r StreamRecord) {
	le.PutUint64(b, r.Base)
	le.PutUint64(b[8:], r.TS)
	le.PutUint64(b[16:], r.Term)
	le.PutUint64(b[24:], r.Index)
	le.PutUint32(b[32:], r.Count)
	le.PutUint32(b[36:], r.Len)
	le.PutUint64(b[40:], uint64(r.Offset))
}

func decodeBatch(b []byte, s Stream) StreamRecord {
	return StreamRecord{
		Stream: s, Base: le.Uint64(b), TS: le.Uint64(b[8:]), Term: le.Uint64(b[16:]), Index: le.Uint64(b[24:]),
		Count: le.Uint32(b[32:]), Len: le.Uint32(b[36:]), Offset: int64(le.Uint64(b[40:])),
	}
}
