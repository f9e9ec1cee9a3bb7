package topics

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/wiber/wiber/raftnode/wal"
)

// Reindexer computes a shard's rows for segments that have lost their index files.
//
// A segment has every publish, also duplicates and refused ones, but not the offsets that Apply
// gave them. The state with which Apply could compute them again is gone. So the Reindexer starts
// from what is still known: the intact rows of the damaged files, the other index files, and the
// extents of the partitions. These leave gaps with known offsets. If the publishes between the two
// ends of a gap have exactly as many messages as the gap, all of them were stored. If they have
// more, it leaves out those that Apply must have rejected (see admission), and counts again.
//
// The shard must have applied all entries of the segments, and no index file may be written or
// freed while a Reindexer is in use.
type Reindexer struct {
	reader *Reader
	covers func(Stream) ([]wal.Cover, error)

	commands   map[Stream][]logged
	partitions map[uint64]uint32 // by uid: the highest number of partitions in the contents so far
}

// Reindexed is the result of a Reindexer.
type Reindexed struct {
	// Rows has the rows of each segment. Messages that were not live at the applied index AsOf may be
	// missing.
	Rows map[uint64][]StreamRecord
	AsOf uint64
	// Inferred is set if the rows may differ from those of other replicas, at least in their terms,
	// indexes or boundaries.
	Inferred bool
	// Unreadable lists the segments with messages whose offsets could not be determined. These
	// messages have rows that retention can remove, but that cannot be read.
	Unreadable []uint64
}

// logged is a command that may have stored messages, or that affects which later ones are stored.
type logged struct {
	stamp, ts   uint64 // the timestamps of the command and of its messages, which differ if it is restored
	base        uint64 // the offset of the first message, if the command is placed or restored
	term, index uint64 // 0 if unknown
	segment     uint64
	sender      *sender // nil if the command has neither an id nor a producer

	offset, length, count uint32

	placed   bool // base is known
	stored   bool // the command is known to have stored its messages
	restored bool // it has its offset: it is from a backup, or is a copy
	stale    bool // its partition was chosen for an outdated number of partitions
	begins   bool // it is known to begin a stretch
}

// LoggedBytes is about the memory that a Reindexer needs for each command.
const LoggedBytes = 200

func (l *logged) next() uint64 { return l.base + uint64(l.count) }

// follows reports whether l is directly behind previous in the log.
func (l *logged) follows(previous *logged) bool {
	return l.segment == previous.segment && l.offset == previous.offset+previous.length
}

// NewReindexer returns a Reindexer for the shard of r. covers is (*wal.WAL).Covers.
func NewReindexer(r *Reader, covers func(Stream) ([]wal.Cover, error)) *Reindexer {
	return &Reindexer{reader: r, covers: covers, commands: map[Stream][]logged{}, partitions: map[uint64]uint32{}}
}

// Add adds a part of a segment, and returns the number of its commands. The segments of the raft log
// must be added in order. salvaged is the result of (*wal.WAL).Salvage for the segment.
func (x *Reindexer) Add(c wal.Content, salvaged map[int64]StreamRecord) (n int, err error) {
	it, isStore := Commands(c.Data), c.Term == 0
	if isStore {
		it = CommandIterator{data: c.Data, rest: c.Data}
	}
	var row StreamRecord // what remains of the salvaged row that lists the current command
	for ; it.Next(); n++ {
		cmd := &it.Command
		s, l, ok := x.decode(cmd)
		if !ok {
			continue
		}
		l.segment, l.offset = c.Pos.Segment, position(c.Pos.Offset+int64(cmd.Delta))
		l.term, l.index, l.stored = c.Term, c.Index, isStore
		l.begins = !isStore && beforeVersion9(&Entry{Data: c.Data})
		if r, ok := salvaged[int64(l.offset)]; ok && describes(r, s, c.Data[cmd.Delta:]) {
			row, l.begins = r, true
		}
		if row.Count > 0 {
			l.base, l.term, l.index = row.Base, row.Term, row.Index
			l.placed, l.stored = true, true
			row.Base, row.Count = l.next(), row.Count-l.count
		}
		x.commands[s] = append(x.commands[s], l)
	}
	return n, it.Err()
}

// describes reports whether a row lists the batches of a stream at the start of commands.
func describes(r StreamRecord, s Stream, commands []byte) bool {
	r.Stream = s
	return int(r.Len) <= len(commands) && decodeStretch(commands[:r.Len], Located{StreamRecord: r}, func(StoredBatch) {}) == nil
}

// decode returns false for a command that concerns no partition.
func (x *Reindexer) decode(c *Command) (s Stream, l logged, ok bool) {
	if f := new(configure); c.Kind == KindConfigure && decode(c.Body, f) == nil {
		x.partitions[f.UID] = max(x.partitions[f.UID], f.Partitions)
	}
	if c.Kind != KindPublish && c.Kind != KindProducer && c.Kind != KindSkip {
		return s, l, false
	}
	p, err := decodePublish(c.Body)
	if err != nil || !p.valid(c.Kind) {
		return s, l, false
	}
	x.partitions[p.UID] = max(x.partitions[p.UID], p.Partitions)
	l = logged{stamp: c.Stamp.TS, ts: c.Stamp.TS, length: uint32(c.Len), sender: senderOf(c.Kind, &p)}
	l.stale = p.Partitions != 0 && p.Partitions < x.partitions[p.UID]
	if c.Kind == KindPublish {
		l.count = p.offsets()
		if p.Restored != nil {
			l.restored, l.base, l.ts = true, p.Restored.Offset, p.Restored.TS
		}
		if p.Span != nil {
			l.base = p.Span.From
		}
	}
	return p.stream(), l, true
}

// Finish returns the rows. It fails if another index file turns out to be damaged, or if the
// segments lack messages that no index file lists.
func (x *Reindexer) Finish() (Reindexed, error) {
	r, out := x.reader, Reindexed{Rows: map[uint64][]StreamRecord{}}
	for _, s := range slices.SortedFunc(maps.Keys(x.commands), func(a, b Stream) int { return StreamRecord{Stream: a}.Compare(StreamRecord{Stream: b}) }) {
		p := lostPartition{Stream: s, reader: r, commands: inLogOrder(x.commands[s]), out: &out}
		delete(x.commands, s)
		covers, err := x.covers(s)
		if err == nil {
			err = p.place(covers)
		}
		if err != nil {
			return Reindexed{}, fmt.Errorf("find the offsets of %v: %w", s, err)
		}
		p.addRows()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	out.AsOf = r.broker.applied
	return out, nil
}

// inLogOrder sorts commands, and removes the copies that compaction has made of them.
func inLogOrder(commands []logged) []logged {
	slices.SortStableFunc(commands, func(a, b logged) int { return cmp.Compare(a.stamp, b.stamp) })
	kept, last := commands[:0], -1
	for _, l := range commands {
		switch {
		case l.count == 0:
			kept = append(kept, l)
		case last < 0 || kept[last].stamp != l.stamp:
			last, kept = len(kept), append(kept, l)
		case l.placed:
			kept[last] = l
		}
	}
	return kept
}

// lostPartition finds the offsets of one stream's commands.
type lostPartition struct {
	Stream
	// First and Next are those of the stream's leg. Oldest is 0 unless the leg begins the partition.
	Extent
	reader   *Reader
	commands []logged
	out      *Reindexed

	// unlisted is the size of the live batches that no intact row lists. It is too low if several
	// rows list the same batch.
	unlisted int64
}

// gap is a range of live messages that no other index file lists.
type gap struct {
	from, until   uint64
	after, before uint64 // the timestamps of the messages lie between these
	term          uint64 // the term of the message before the gap; 0 if unknown
}

// place finds the offsets of all live messages that covers does not list.
func (p *lostPartition) place(covers []wal.Cover) error {
	p.reader.mu.Lock()
	g := p.look(p.reader.broker)
	covers = p.reader.broker.appendHotCover(covers, p.Stream)
	p.reader.mu.Unlock()
	if p.First == p.Next {
		p.commands = nil
		return nil
	}
	fill := p.fill
	if p.Stream != owner(p.Stream) {
		fill, covers = p.fillCopies, p.appendPlaced(covers)
	}
	covers = slices.DeleteFunc(covers, func(c wal.Cover) bool { return c.Next <= p.First || c.First >= p.Next })
	slices.SortFunc(covers, func(a, b wal.Cover) int { return cmp.Compare(a.First, b.First) })
	p.unlisted = int64(p.Bytes)
	for _, c := range covers {
		p.unlisted -= int64(c.Bytes)
	}
	for i := range p.commands {
		if l := &p.commands[i]; l.placed && l.next() > p.First {
			p.unlisted -= int64(l.length)
		}
	}
	for _, c := range append(covers, wal.Cover{First: p.Next, Next: p.Next, FirstTS: math.MaxUint64}) {
		if g.until, g.before = c.First, c.FirstTS; g.from < g.until {
			if err := fill(g); err != nil {
				return err
			}
		}
		if c.Next > g.from {
			g = gap{from: c.Next, after: c.LastTS, term: c.LastTerm}
		}
	}
	return nil
}

// appendHotCover appends the messages of a stream that are in the hot index.
func (b *Broker) appendHotCover(covers []wal.Cover, s Stream) []wal.Cover {
	l, _ := b.legOf(s)
	for _, g := range b.hot.segments {
		if items := g.items(l.stream); len(items) > 0 {
			first, last := &items[0], &items[len(items)-1]
			c := wal.Cover{First: first.base, Next: last.end(), FirstTS: first.ts, LastTS: last.ts, LastTerm: g.entries[last.entry].term}
			for i := range items {
				c.Bytes += uint64(items[i].length)
			}
			covers = append(covers, c)
		}
	}
	return covers
}

// fill places the commands of a gap. Commands that are already placed divide it into smaller ones.
func (p *lostPartition) fill(g gap) error {
	var list []*logged
	next, fresh := g.from, false
	for i := range p.commands {
		l := &p.commands[i]
		switch {
		case l.placed && (l.next() <= g.from || l.base >= g.until):
		case !l.restored && (l.stamp < g.after || l.stamp == g.after && l.count > 0 || l.stamp >= g.before):
		case !l.restored:
			list, fresh = append(list, l), fresh || l.count > 0
		case l.placed || !fresh && next < g.until && l.base <= next && next < l.next():
			// A restored message has its offset in the command, and precedes all others.
			p.out.Inferred = p.out.Inferred || !l.placed
			l.placed, l.stored = true, true
			list, next = append(list, l), l.next()
		}
	}
	a := admission{partition: p, gap: g, commands: list}
	from, start := g.from, 0
	for i, l := range append(list, &logged{base: g.until, placed: true}) {
		if !l.placed {
			continue
		}
		if from < l.base {
			if err := p.run(&a, start, i, from, l.base); err != nil {
				return err
			}
		}
		from, start = max(from, l.next()), i+1
	}
	for _, l := range list {
		g.term = cmp.Or(l.term, g.term, 1)
		l.term = g.term
	}
	return nil
}

// run places the commands a.commands[start:end], whose stored messages have the offsets from "from"
// up to "until".
func (p *lostPartition) run(a *admission, start, end int, from, until uint64) error {
	list := slices.DeleteFunc(slices.Clone(a.commands[start:end]), func(l *logged) bool { return l.count == 0 })
	anchored := true
	if from == p.First && p.Oldest != 0 {
		// The commands may begin with expired messages. The extent tells which is the first live one.
		i := slices.IndexFunc(list, func(l *logged) bool { return l.ts >= p.Oldest })
		if anchored = i >= 0 && list[i].ts == p.Oldest; anchored {
			list = list[i:]
			list[0].stored = true
		}
	}
	if n := messagesIn(list); n < until-from {
		return fmt.Errorf("the segments have only %d of the messages from offset %d to %d", n, from, until)
	} else if n > until-from || !anchored {
		p.out.Inferred = true
		admitted := a.admit(list, from)
		if !anchored || !p.fits(admitted, from, until) {
			p.abandon(list, from, until)
			return nil
		}
		list = admitted
	}
	for _, l := range slices.Backward(list) {
		until -= uint64(l.count)
		l.base, l.placed, l.stored = until, true, true
		p.out.Inferred = p.out.Inferred || l.index == 0
	}
	return nil
}

func messagesIn(list []*logged) (n uint64) {
	for _, l := range list {
		n += uint64(l.count)
	}
	return n
}

// fits reports whether list has the messages with the offsets from "from" up to "until". The first
// offset of a partition may be inside a batch. The count then proves little, so the size must be
// right too.
func (p *lostPartition) fits(list []*logged, from, until uint64) bool {
	n, bytes := uint64(0), int64(0)
	for _, l := range slices.Backward(list) {
		n, bytes = n+uint64(l.count), bytes+int64(l.length)
		if at, known := p.offsetOfID(l); known && at < until && at != until-n {
			return false
		}
	}
	if from == p.First && p.Oldest != 0 && list[0].count > 1 {
		return n >= until-from && n-uint64(list[0].count) < until-from && bytes == p.unlisted
	}
	return n == until-from
}

// abandon makes the messages from "from" up to "until" unreadable, because it is unknown which of
// the commands in list have stored them.
func (p *lostPartition) abandon(list []*logged, from, until uint64) {
	for _, l := range list {
		if from == until {
			break
		}
		l.base, l.count = from, uint32(min(uint64(l.count), until-from))
		l.offset, l.placed, l.begins = wal.Unreadable, true, true
		if from = l.next(); !slices.Contains(p.out.Unreadable, l.segment) {
			p.out.Unreadable = append(p.out.Unreadable, l.segment)
		}
	}
}

// addRows joins the placed commands into stretches, by the rules of hotIndex.add.
func (p *lostPartition) addRows() {
	var previous *logged
	for i := range p.commands {
		l := &p.commands[i]
		if !l.placed {
			continue
		}
		if i > 0 && l.base <= p.First && !l.begins && !p.commands[i-1].placed && l.follows(&p.commands[i-1]) {
			p.out.Inferred = true // on other replicas, its stretch may begin with commands that are not live
		}
		rows := p.out.Rows[l.segment]
		if n := len(rows) - 1; previous != nil && !l.begins && l.follows(previous) && l.base == previous.next() && l.index == previous.index && joinable(rows[n].Len, l.length, rows[n].Count, l.count) {
			rows[n].TS, rows[n].Count, rows[n].Len = l.ts, rows[n].Count+l.count, rows[n].Len+l.length
		} else {
			p.out.Rows[l.segment] = append(rows, StreamRecord{
				Stream: p.Stream, Base: l.base, Count: l.count, TS: l.ts, Term: l.term, Index: l.index, Offset: int64(l.offset), Len: l.length,
			})
		}
		previous = l
	}
}
