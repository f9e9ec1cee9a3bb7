package wal

import (
	"errors"
	"fmt"
	"sort"
	"sync"
	"sync/atomic"
)

// indexFile reads the index file of a sealed segment. The footer is in memory, and
// the other blocks are read through the block cache.
type indexFile struct {
	w      *WAL
	foot   footer
	starts [sections]uint64 // the first block of each section
	aside  atomic.Bool      // the file is damaged and was renamed: see SetIndexAside
}

// name returns the current name of the file.
func (x *indexFile) name() string {
	if x.aside.Load() {
		return indexName(x.foot.number) + damagedSuffix
	}
	return indexName(x.foot.number)
}

// readFooter returns the footer of a segment's index file, and its offset.
func (w *WAL) readFooter(number uint64) (foot footer, at int64, err error) {
	name := indexName(number)
	size, err := w.fs.Size(w.path(name))
	if err != nil {
		return foot, 0, unreadable(w.path(name), 0, err)
	}
	at = max(size-blockBytes, 0)
	b := make([]byte, size-at)
	if err := w.files.read(name, b, at); err != nil {
		return foot, at, err
	}
	foot, version, err := decodeFooter(b, size)
	switch {
	case errors.Is(err, errVersion):
		return foot, at, &VersionError{w.path(name), version}
	case err != nil:
		return foot, at, &CorruptError{w.path(name), at, err}
	}
	return foot, at, nil
}

// readIndex opens a segment's index file and checks that the file belongs to that segment.
func (w *WAL) readIndex(seg *segment) (*indexFile, error) {
	foot, at, err := w.readFooter(seg.number)
	if err != nil {
		return nil, err
	}
	if foot.number != seg.number || foot.life != seg.life || foot.end != seg.end {
		err := fmt.Errorf("the index belongs to segment %d with life %016x and end %d", foot.number, foot.life, foot.end)
		return nil, &CorruptError{w.path(indexName(seg.number)), at, err}
	}
	x := &indexFile{w: w, foot: foot}
	for s := range x.starts {
		x.starts[s] = foot.start(s)
	}
	return x, nil
}

// loadIndex reads the index file of a sealed segment, and adds the entries that it lists to their
// groups.
func (w *WAL) loadIndex(seg *segment) error {
	x, err := w.readIndex(seg)
	if err != nil {
		return err
	}
	if from := w.o.CheckFrom; from != 0 && seg.number >= from {
		for block := range x.foot.start(sections) {
			if _, err := x.block(block); err != nil {
				return err
			}
		}
	}
	seg.index = x
	terms := map[uint64][]termRun{}
	for i := range x.foot.rows[secTerms] {
		b, err := x.row(secTerms, i)
		if err != nil {
			return err
		}
		terms[le.Uint64(b)] = append(terms[le.Uint64(b)], termRun{le.Uint64(b[8:]), le.Uint64(b[16:])})
	}
	for i := range x.foot.rows[secGroups] {
		b, err := x.row(secGroups, i)
		if err != nil {
			return err
		}
		id := le.Uint64(b)
		n, at, last := le.Uint64(b[16:]), le.Uint64(b[24:]), le.Uint64(b[32:])
		if rows := x.foot.rows[secEntries]; n > rows || at > rows-n || last > 1<<62 {
			return x.corrupt(secGroups, i, errors.New("the entries of a group are not in the file"))
		}
		sp := span{first: le.Uint64(b[8:]), n: int(n), seg: seg, at: int(at)}
		seg.include(GroupRange{id, max(sp.first, 1), max(sp.end(), 1) - 1})
		g := w.groupLocked(id)
		if seg.number < g.begins.Segment {
			continue
		}
		if terms[id], err = g.load(sp, last, terms[id]); err != nil {
			return x.corrupt(secGroups, i, err)
		}
	}
	seg.lasts = w.lastsLocked()
	return nil
}

// load adds a span from an index file to the group. last is the group's last index at the time the
// segment was sealed. load consumes the span's term runs from terms, and returns the rest.
func (g *Group) load(sp span, last uint64, terms []termRun) ([]termRun, error) {
	if sp.n > 0 {
		if sp.first == 0 || sp.first > g.last+1 || sp.end() <= sp.first {
			return nil, fmt.Errorf("entry %d of group %d does not follow entry %d", sp.first, g.id, g.last)
		}
		if err := g.cut(sp.first); err != nil {
			return nil, err
		}
		if len(terms) == 0 || terms[0].first != sp.first {
			return nil, fmt.Errorf("the term of entry %d of group %d is missing", sp.first, g.id)
		}
		for at := sp.first; len(terms) > 0 && terms[0].first >= at && terms[0].first < sp.end(); terms = terms[1:] {
			at = terms[0].first + 1
			g.addTerm(terms[0])
		}
		g.spans = append(g.spans, sp)
		g.last = sp.end() - 1
	}
	if last < g.last {
		return terms, g.cut(last + 1)
	}
	g.reserve(last, sp.seg)
	return terms, nil
}

// reserve extends the group's log up to the index last with placeholders. The placeholders stand
// for entries that were written to seg but replaced in a later segment. The index file of seg does
// not list such entries. Reading the later segment removes the placeholders (see span.gone).
func (g *Group) reserve(last uint64, seg *segment) {
	if last > g.last {
		g.addTerm(termRun{first: g.last + 1})
		g.spans = append(g.spans, span{first: g.last + 1, n: int(last - g.last), seg: seg, gone: true})
		g.last = last
	}
}

// row returns row i of a section. The result points into the block cache and must not be modified.
func (x *indexFile) row(section int, i uint64) ([]byte, error) {
	b, err := x.blockOf(section, i)
	if err != nil {
		return nil, err
	}
	n := rowBytes[section]
	return b[int(i%rowsPerBlock(section))*n:][:n], nil
}

// blockOf returns the block that contains row i of a section.
func (x *indexFile) blockOf(section int, i uint64) ([]byte, error) {
	if i >= x.foot.rows[section] {
		return nil, x.corrupt(section, i, errors.New("a row is missing"))
	}
	return x.block(x.starts[section] + i/rowsPerBlock(section))
}

// corrupt returns the error for an invalid row.
func (x *indexFile) corrupt(section int, i uint64, reason error) error {
	block := x.starts[section] + i/rowsPerBlock(section)
	return &CorruptError{x.w.path(indexName(x.foot.number)), int64(block) * blockBytes, reason}
}

// block returns a block, after verifying its checksum.
func (x *indexFile) block(n uint64) ([]byte, error) {
	key := blockKey{x, n}
	if b := x.w.blocks.get(key); b != nil {
		return b, nil
	}
	name := x.name()
	b := make([]byte, blockBytes)
	if err := x.w.files.read(name, b, int64(n)*blockBytes); err != nil {
		return nil, err
	}
	if !validBlock(b, x.foot.life, n) {
		return nil, &CorruptError{x.w.path(name), int64(n) * blockBytes, errors.New("the block's checksum is wrong")}
	}
	x.w.blocks.put(key, b)
	return b, nil
}

// refs returns the positions of n consecutive entries. The parameter at is the row of the first
// one.
func (x *indexFile) refs(at, n int) ([]ref, error) {
	refs := make([]ref, 0, n)
	for i := at; i < at+n; i++ {
		b, err := x.row(secEntries, uint64(i))
		if err != nil {
			return nil, err
		}
		r := ref{le.Uint32(b), le.Uint32(b[4:])}
		if int64(r.off) < headerBytes || r.end() > x.foot.end {
			return nil, x.corrupt(secEntries, uint64(i), errors.New("an entry is outside its segment"))
		}
		refs = append(refs, r)
	}
	return refs, nil
}

// stream returns the range of a stream, or false if the file has no batches of that stream. Thanks
// to the Bloom filter, it usually reads only one block to find out that a stream is absent.
func (x *indexFile) stream(s Stream) (streamRange, bool, error) {
	var none streamRange
	n := x.foot.rows[secStreams]
	if n == 0 {
		return none, false, nil
	}
	var b []byte // the line of the filter that holds all of the stream's bits
	var ferr error
	maybe := filterBits(s, x.foot.rows[secFilter], func(line uint64, bit uint) bool {
		if b == nil {
			b, ferr = x.row(secFilter, line)
		}
		return ferr == nil && b[bit/8]&(1<<(bit%8)) != 0
	})
	if !maybe || ferr != nil {
		return none, false, ferr
	}
	i, row, err := x.search(secStreams, 0, n, func(b []byte) bool { return compareStreams(decodeStream(b).Stream, s) >= 0 })
	if err != nil || row == nil {
		return none, false, err
	}
	r := decodeStream(row)
	if r.Stream != s {
		return none, false, nil
	}
	if !r.valid(x.foot) {
		return none, false, x.corrupt(secStreams, i, errors.New("a stream has no batches"))
	}
	return r, true, nil
}

// search returns the first row in [lo, hi) for which fn returns true, nil if there
// is none.
func (x *indexFile) search(section int, lo, hi uint64, fn func([]byte) bool) (uint64, []byte, error) {
	var found []byte
	var ferr error
	// Most steps stay within one block, which need not be looked up in the cache again.
	var block []byte
	var first uint64 // the first row of block
	per, size := rowsPerBlock(section), rowBytes[section]
	i := sort.Search(int(hi-lo), func(k int) bool {
		if ferr != nil {
			return true
		}
		row := lo + uint64(k)
		if block == nil || row < first || row >= min(first+per, x.foot.rows[section]) {
			if block, ferr = x.blockOf(section, row); ferr != nil {
				return true
			}
			first = row - row%per
		}
		b := block[int(row-first)*size:][:size]
		if !fn(b) {
			return false
		}
		found = b
		return true
	})
	if ferr != nil || i == int(hi-lo) {
		return 0, nil, ferr
	}
	return lo + uint64(i), found, nil
}

// batch returns the batch of a stream in row i.
func (x *indexFile) batch(s streamRange, i uint64) (Located, error) {
	b, err := x.row(secBatches, i)
	if err != nil {
		return Located{}, err
	}
	r := decodeBatch(b, s.Stream)
	if r.Offset < headerBytes || r.Offset+int64(r.Len) > x.foot.end {
		return Located{}, x.corrupt(secBatches, i, errors.New("a batch is outside its segment"))
	}
	return Located{r, Pos{x.foot.number, r.Offset}}, nil
}

// blockCache caches blocks of index files, and removes those that were not used
// recently.
type blockCache struct {
	max int

	mu   sync.Mutex
	m    map[blockKey]*cachedBlock
	ring []*cachedBlock
	hand int
}

type blockKey struct {
	file  *indexFile // not the segment's number, because RewriteIndex replaces the file
	block uint64
}

type cachedBlock struct {
	key  blockKey
	b    []byte
	used bool
}

func newBlockCache(bytes int64) *blockCache {
	return &blockCache{max: int(max(bytes/blockBytes, 1)), m: map[blockKey]*cachedBlock{}}
}

func (c *blockCache) get(key blockKey) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	cb := c.m[key]
	if cb == nil {
		return nil
	}
	cb.used = true
	return cb.b
}

func (c *blockCache) put(key blockKey, b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.m[key] != nil {
		return
	}
	cb := &cachedBlock{key: key, b: b}
	c.m[key] = cb
	if len(c.ring) < c.max {
		c.ring = append(c.ring, cb)
		return
	}
	for c.ring[c.hand].used { // clock algorithm: a recently used block gets a second chance
		c.ring[c.hand].used = false
		c.hand = (c.hand + 1) % len(c.ring)
	}
	delete(c.m, c.ring[c.hand].key)
	c.ring[c.hand] = cb
	c.hand = (c.hand + 1) % len(c.ring)
}
