package topics

import (
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
)

// Level is a feature level. It fixes the versions of all stored formats. A cluster uses nothing of
// a level before a user has raised it, so its nodes can be upgraded one by one, and can go back.
type Level uint16

// Formats has the versions that are written at a feature level.
type Formats struct {
	Entry    byte // the first byte of an entry
	State    byte // the header of a state file
	NodeFile int  // the header of node.json
}

// levels has the formats of each level. A row never changes: a new format takes a new row.
var levels = [...]Formats{
	1: {Entry: 9, State: 8, NodeFile: 1},
	2: {Entry: 10, State: 9, NodeFile: 2},
	3: {Entry: 11, State: 10, NodeFile: 3},
	4: {Entry: 12, State: 11, NodeFile: 4},
	5: {Entry: 13, State: 12, NodeFile: 5},
	6: {Entry: 14, State: 13, NodeFile: 6},
}

// KafkaLevel is the level from which commands that come from Kafka clients are applied as Apache
// Kafka applies them. docs/internals/formats/levels.md lists the differences.
const KafkaLevel Level = 5

// CompactionLevel is the level from which topics can be compacted.
const CompactionLevel Level = 6

// HighestLevel returns the highest level that this program supports.
func HighestLevel() Level { return Level(len(levels) - 1) }

// Formats returns the versions of a level. Level 0 stands for level 1. Formats panics if l is above
// HighestLevel.
func (l Level) Formats() Formats { return levels[max(l, 1)] }

// EntryLevel returns the level at which an entry was written. It returns 1 for an entry without
// data, and for a version that no level has; Commands refuses such a version unless it is older.
func EntryLevel(data []byte) Level {
	if len(data) == 0 {
		return 1
	}
	return Level(max(1, slices.IndexFunc(levels[:], func(f Formats) bool { return f.Entry == data[0] })))
}

// Level returns the highest level of the applied entries. That of the catalogue is the cluster's.
func (m *machine) Level() Level { return m.level }

// Raise is the body of a Level command. The command itself changes nothing: the version of its
// entry raises the level, and a program that does not know this version stops before the entry.
type Raise struct {
	Level Level
	// Without names the nodes that need not be connected.
	Without []string
}

// NewRaise returns the request that raises the cluster's level. If the catalogue's leader refuses
// it (see LeaderOptions.MayRaise), the code of the result is not OK.
func NewRaise(r Raise) Request { return Request{Kind: KindLevel, Body: encode(&r)} }

func (r *Raise) fields(x *coder) {
	x.u16((*uint16)(&r.Level))
	repeated(x, &r.Without, maxNodes, func(name *string, x *coder) { x.str(name, maxNodeNameBytes) })
}

func (c *Catalogue) raised(_ *Entry, cmd *Command, r *Result) {
	if cmd.read(new(Raise), r) {
		r.Offset = uint64(c.level)
	}
}

// levelRecord is the record of a checkpoint that has the machine's level. Level 1 has none.
type levelRecord struct{ level *Level }

func (levelRecord) key(*coder) {}

func (r levelRecord) value(x *coder) {
	if x.u16((*uint16)(r.level)); *r.level < 2 || *r.level > HighestLevel() {
		x.fail()
	}
}

// followLevel sets the level of the next entry. The level never falls within a group's log: a
// leader has applied all entries of earlier terms, and remembers the level of its own.
func (l *Leader) followLevel() {
	if m, ok := l.o.Machine.(interface{ Level() Level }); ok {
		l.level = max(l.level, m.Level())
	}
	if l.o.Level != nil {
		l.level = max(l.level, l.o.Level())
	}
	if planted.Bug == planted.LevelIgnored {
		l.level = HighestLevel()
	}
}

// raise adds a Level command to an entry of the catalogue that has no commands yet, or refuses the
// request.
func (l *Leader) raise(f *forming, from ForwardingSession, r *Request) {
	var to Raise
	if decode(r.Body, &to) != nil || to.Level < KindLevel.Level() || to.Level > HighestLevel() || l.o.MayRaise == nil || !l.o.MayRaise(to) {
		f.command(KindRefused, from, r.Sequence, 0, encode(&refused{Code: Conflict}))
		return
	}
	l.level = max(l.level, to.Level)
	f.command(KindLevel, from, r.Sequence, 0, r.Body)
}
