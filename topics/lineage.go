package topics

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sort"
)

// LineageLevel is the feature level from which a group records its lineage.
const LineageLevel Level = 3

// maxMarks limits a lineage. A term has up to two marks.
const maxMarks = 2048

// lineage records which leaders have written a group's log. It outlives the entries, so a replica
// can tell whether another one's committed entries are among its own even after it has freed them.
//
// Index and term do not identify an entry here: a majority that was started from older copies of
// its folders repeats terms. So a term's first change counts too. Unlike the chain hash, a
// lineage does not depend on messages, so it tells another history from a damaged copy of the same.
type lineage struct {
	marks   []mark // the newest ones, in the order of the log
	unsaved bool   // marks has changed since the last checkpoint
}

// mark is the first entry of a term, or its first entry with a command other than Clock.
type mark struct {
	Point
	changes bool // the entry has such a command
}

// Point identifies a committed entry together with all entries before it.
type Point struct {
	Index, Term uint64
	// Lineage is a hash of the terms up to the entry, or 0 if it is unknown.
	Lineage uint64
}

// Descent is the answer to the question whether a replica's history includes a Point.
type Descent uint8

// The values of Descent.
const (
	// Undecided means that the replica has to apply more entries before it can tell.
	Undecided Descent = iota
	// Descends means that the history includes the point, or that the lineage does not cover it.
	Descends
	// Forked means that the history has other entries.
	Forked
)

// note records an applied entry. A publish is identified by its timestamp, which is at most ts.
// Other commands may repeat a timestamp, so sum combines their checksums.
func (l *lineage) note(index, term, ts uint64, sum uint32, changes bool) {
	var last mark
	if n := len(l.marks); n > 0 {
		last = l.marks[n-1]
	}
	if last.Term == term && (last.changes || !changes) {
		return
	}
	var x coder
	x.u64(&last.Lineage, &index, &term, &ts)
	x.u32(&sum)
	hash := sha256.Sum256(x.b)
	if len(l.marks) == maxMarks {
		l.marks = slices.Delete(l.marks, 0, 1)
	}
	l.marks = append(l.marks, mark{Point{index, term, binary.LittleEndian.Uint64(hash[:]) | 1}, changes})
	l.unsaved = true
}

// at returns the last mark at or before an index.
func (l *lineage) at(index uint64) (mark, bool) {
	n := sort.Search(len(l.marks), func(i int) bool { return l.marks[i].Index > index })
	if n == 0 {
		return mark{}, false
	}
	return l.marks[n-1], true
}

// PointAt returns the point of an applied entry. It returns the zero Point if the lineage does not
// cover the entry, unless that is the last applied one.
func (m *machine) PointAt(index uint64) Point {
	switch k, ok := m.lineage.at(index); {
	case ok && index <= m.applied:
		return Point{index, k.Term, k.Lineage}
	case index == m.applied:
		return Point{Index: index, Term: m.term}
	}
	return Point{}
}

// Descent reports whether the applied entries include another replica's point.
func (m *machine) Descent(p Point) Descent {
	k, ok := m.lineage.at(p.Index)
	reached := m.applied >= p.Index
	otherLeader := p.Lineage != 0 && p.Lineage != k.Lineage
	switch {
	case !ok && reached && otherLeader && len(m.lineage.marks) < maxMarks:
		return Forked // no mark was dropped, so the entry has a lower level here
	case ok && reached && (k.Term != p.Term || otherLeader):
		return Forked
	case ok && (k.Term > p.Term || k.Term == p.Term && k.changes && otherLeader):
		return Forked
	case reached:
		return Descends
	}
	return Undecided
}

func (l *lineage) key(*coder) {}

func (l *lineage) value(x *coder) {
	repeated(x, &l.marks, maxMarks, func(k *mark, x *coder) {
		k.Point.fields(x)
		x.bool(&k.changes)
	})
}

func (p *Point) fields(x *coder) { x.u64(&p.Index, &p.Term, &p.Lineage) }

// LineageCheck asks another replica whether its history includes a point, or answers that question.
type LineageCheck struct {
	Point
	Answer Descent // Undecided in a question
}

// Encode returns the bytes to send to the other node.
func (c *LineageCheck) Encode() []byte { return encode(c) }

// DecodeLineageCheck decodes the bytes that LineageCheck.Encode returns.
func DecodeLineageCheck(b []byte) (c LineageCheck, err error) {
	x := coder{b: b, decoding: true}
	c.fields(&x)
	return c, x.end("lineage check")
}

func (c *LineageCheck) fields(x *coder) {
	x.version()
	c.Point.fields(x)
	if x.u8((*uint8)(&c.Answer)); c.Answer > Forked {
		x.fail()
	}
}
