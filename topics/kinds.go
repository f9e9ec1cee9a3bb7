package topics

// Kind is the kind of a command. Kinds are part of the entry format.
type Kind uint8

// The commands of a data shard, and those of the catalogue.
const (
	KindPublish   Kind = 1
	KindConfigure Kind = 2
	KindDrop      Kind = 3
	KindClock     Kind = 4
	KindRefused   Kind = 5
	KindLimits    Kind = 6
	KindProducer  Kind = 7
	KindLookup    Kind = 8
	KindSkip      Kind = 9
	KindTrim      Kind = 10
	KindGroup     Kind = 11
	KindAssign    Kind = 12 // also in the catalogue
	KindSettled   Kind = 13 // also in the catalogue

	KindForm    Kind = 16
	KindEnter   Kind = 17
	KindCreate  Kind = 18
	KindPut     Kind = 19
	KindDelete  Kind = 20
	KindStart   Kind = 21
	KindConfirm Kind = 22
	KindReplace Kind = 23
	KindLevel   Kind = 24
	KindLayout  Kind = 25
	KindPlace   Kind = 26
	KindMoved   Kind = 27

	KindRecovered Kind = 28
	KindWithhold  Kind = 29
)

// kindRules says how the commands of one kind are written and applied.
type kindRules struct {
	// level introduced the kind. 0 stands for level 1.
	level Level
	// repeatsStamp is set if the command reuses the timestamp of the previous command. All commands
	// of shards except Publish must do so.
	repeatsStamp bool
	// verbatim is set if a shard's leader writes the request as it is, because Apply checks all of
	// it. Other requests to a shard need a case in Leader.prepare.
	verbatim bool
	// The functions that execute the command. Any group's machine runs "any" itself. In a group that
	// has no function for it, the command is Malformed.
	any       func(*machine, *Entry, *Command, *Result)
	shard     func(*Broker, *Entry, *Command, *Result)
	catalogue func(*Catalogue, *Entry, *Command, *Result)
}

// kindTable has one row for each kind of command. Any free number can be used for any group.
var kindTable = [256]kindRules{
	KindPublish:   {shard: (*Broker).message},
	KindConfigure: {repeatsStamp: true, shard: (*Broker).configure},
	KindDrop:      {repeatsStamp: true, shard: (*Broker).drop},
	KindClock:     {repeatsStamp: true, shard: (*Broker).clock, catalogue: (*Catalogue).clock},
	KindRefused:   {repeatsStamp: true, shard: (*Broker).refused},
	KindLimits:    {repeatsStamp: true, shard: (*Broker).limits},
	KindProducer:  {repeatsStamp: true, shard: (*Broker).message},
	KindLookup:    {repeatsStamp: true, shard: (*Broker).message},
	KindSkip:      {repeatsStamp: true, shard: (*Broker).message},
	KindTrim:      {repeatsStamp: true, verbatim: true, shard: (*Broker).trim},
	KindGroup:     {repeatsStamp: true, verbatim: true, shard: (*Broker).changeGroup},
	KindAssign:    {level: LayoutLevel, repeatsStamp: true, verbatim: true, any: (*machine).assign},
	KindSettled:   {level: LayoutLevel, repeatsStamp: true, verbatim: true, any: (*machine).settle},
	14:            {repeatsStamp: true}, // free; released programs expect a repeated stamp
	15:            {repeatsStamp: true}, // likewise

	KindForm:      {catalogue: (*Catalogue).form},
	KindEnter:     {catalogue: (*Catalogue).enter},
	KindCreate:    {catalogue: (*Catalogue).put},
	KindPut:       {catalogue: (*Catalogue).put},
	KindDelete:    {catalogue: (*Catalogue).delete},
	KindStart:     {catalogue: (*Catalogue).start},
	KindConfirm:   {catalogue: (*Catalogue).confirm},
	KindReplace:   {catalogue: (*Catalogue).replace},
	KindLevel:     {level: 2, catalogue: (*Catalogue).raised},
	KindLayout:    {level: LayoutLevel, catalogue: (*Catalogue).changeLayout},
	KindPlace:     {level: LayoutLevel, catalogue: (*Catalogue).place},
	KindMoved:     {level: LayoutLevel, catalogue: (*Catalogue).moved},
	KindRecovered: {level: LayoutLevel, catalogue: (*Catalogue).recover},
	KindWithhold:  {level: KafkaLevel, catalogue: (*Catalogue).withhold},
}

// Level returns the lowest level at which commands of this kind exist.
func (k Kind) Level() Level { return max(1, kindTable[k].level) }

func (k Kind) repeatsStamp() bool { return kindTable[k].repeatsStamp }
