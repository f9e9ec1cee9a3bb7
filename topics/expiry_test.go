package topics

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"
)

// stored is the test's own record of a message that it has written. The tests compare the contents
// of the Broker with these records.
type stored struct {
	value string
	bytes uint64
	at    int64 // when the message was written, in true elapsed microseconds (group.raw)
}

// expiring is a shard with retention. It also keeps a plain map of all messages that were written
// to the shard, as a reference to compare with.
type expiring struct {
	*group
	x        *Expiry
	reader   *Reader
	defaults Retention
	written  map[Stream][]stored // the messages of each stream, indexed by offset
	first    map[Stream]uint64
}

func newExpiring(t *testing.T, defaults Retention) *expiring {
	e := &expiring{group: newGroup(t), defaults: defaults, written: map[Stream][]stored{}, first: map[Stream]uint64{}}
	e.log.limit = 3000
	e.now, e.eps = 1_795_341_600_000_000, 50
	e.reset()
	return e
}

// reset creates a new Reader and a new Expiry, as a node does when it restarts.
func (e *expiring) reset() {
	e.reader = NewReader(&sync.Mutex{}, e.broker, e.log)
	e.x = NewExpiry(e.reader, e.leader, e.defaults)
}

func (e *expiring) write(s Stream, value string) {
	e.t.Helper()
	if r := e.publish(e.message(s, value)); r.Code != OK || r.Offset != uint64(len(e.written[s])) {
		e.t.Fatalf("publish to %v: %+v, want offset %d", s, r, len(e.written[s]))
	}
	found, _, err := e.reader.scan(s, uint64(len(e.written[s])), 1, 1)
	if err != nil {
		e.t.Fatal(err)
	}
	e.written[s] = append(e.written[s], stored{value, uint64(found[0].Len), e.raw})
}

// expire removes expired messages.
func (e *expiring) expire() {
	e.t.Helper()
	if _, err := e.x.Run(time.Duration(e.raw) * time.Microsecond); err != nil {
		e.t.Fatal(err)
	}
	e.step()
}

// check compares a partition with the messages in e.written. It also fails the test if the shard
// has removed a message that the retention limits in keep require it to keep.
func (e *expiring) check(s Stream, keep Retention) {
	e.t.Helper()
	all, have := e.written[s], e.broker.Extent(s)
	if sum := e.broker.sumBytes(); sum != e.broker.Bytes() {
		e.t.Fatalf("Bytes returns %d, but the partitions have %d", e.broker.Bytes(), sum)
	}
	if have.Next != uint64(len(all)) || have.First < e.first[s] || have.First > have.Next {
		e.t.Fatalf("%v has offsets %d to %d, had %d to %d", s, have.First, have.Next, e.first[s], len(all))
	}
	e.first[s] = have.First
	var bytes uint64
	for at := len(all) - 1; at >= int(have.First); at-- {
		bytes += all[at].bytes
	}
	if bytes != have.Bytes {
		e.t.Fatalf("%v has %d bytes, want %d", s, have.Bytes, bytes)
	}
	if have.First > 0 {
		newest := uint64(len(all)) - have.First
		old := uint64(e.raw - all[have.First-1].at)
		if (keep.AgeUS == 0 || old < keep.AgeUS) && (keep.Messages == 0 || newest < keep.Messages) && (keep.Bytes == 0 || bytes < keep.Bytes) {
			e.t.Fatalf("%v: message %d is missing: it is %v old, and there are %d newer ones with %d bytes; the retention is %+v",
				s, have.First-1, time.Duration(old)*time.Microsecond, newest, bytes, keep)
		}
	}
	batches, err := e.reader.Read(s, 0, 1<<30)
	if err != nil || uint64(len(batches)) != have.Next-have.First {
		e.t.Fatalf("%v: %d batches of %d, %v", s, len(batches), have.Next-have.First, err)
	}
	for i, b := range batches {
		if want := makeBatch(e.t, 1, all[int(have.First)+i].value); string(b.Batch) != string(want) {
			e.t.Fatalf("%v has another message at %d", s, b.Base)
		}
	}
	if len(batches) > 0 && batches[0].TS != have.Oldest || len(batches) == 0 && have.Oldest != 0 {
		e.t.Fatalf("%v: the oldest timestamp is %d", s, have.Oldest)
	}
}

// The test compares a Broker with a plain map of all written messages. The Broker must keep every
// message that is within the retention limits. This must hold across restarts, and even if the
// clocks of the shard's leaders are wrong.
func TestTrimmedBrokerEqualsMap(t *testing.T) {
	trimmed := 0
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 14))
		e := newExpiring(t, Retention{Messages: 40})
		limits := []Retention{{}, {AgeUS: 60e6}, {Bytes: 2000}, {Messages: 5}, {AgeUS: 3600e6, Bytes: 5000, Messages: 1000}}
		var streams []Stream
		for i, keep := range limits {
			uid := e.topic(fmt.Sprint("t", i), func(s *Spec) { s.Retention = keep })
			streams = append(streams, stream(uid, 0))
		}
		disk, catDisk := files{}, files{}
		for i := range 500 {
			switch rng.IntN(30) {
			case 0:
				e.pass(rng.Int64N(2 * 3600e6))
			case 1: // a leader with a wrong clock
				e.now += rng.Int64N(2*365*24*3600e6) - 365*24*3600e6
				e.lead(e.term + 1)
			case 2:
				disk.save(t, e.broker.Checkpoint(), rng.IntN(3) == 0)
				catDisk.save(t, e.cat.Checkpoint(), rng.IntN(3) == 0)
				e.restart(disk, catDisk)
				e.reset()
			case 3:
				if n := uint64(len(e.log.index) + 1); n < e.log.current {
					e.log.index[n] = e.broker.Seal(n).Records(nil)
					e.broker.Unload(n)
				}
			default:
				e.pass(rng.Int64N(4e6))
			}
			n := rng.IntN(len(streams))
			e.write(streams[n], fmt.Sprintf("message %d", i))
			if rng.IntN(3) == 0 {
				e.expire()
			}
			e.check(streams[n], limits[n].Or(e.defaults))
		}
		for i, s := range streams {
			e.expire()
			e.check(s, limits[i].Or(e.defaults))
			if have := e.broker.Extent(s); have.Next-have.First > 43 {
				t.Errorf("seed %d: %v still has %d messages", seed, s, have.Next-have.First)
			}
			trimmed += int(e.first[s])
		}
	}
	if trimmed < 800 {
		t.Errorf("only %d messages were removed", trimmed)
	}
}

// A message expires by age only if it is older than the retention by both measures: by its
// timestamp, and by the elapsed time of its shard.
func TestAgeNeedsTimestampAndElapsedTime(t *testing.T) {
	const hour, year = 3600e6, 365 * 24 * 3600e6
	for _, c := range []struct {
		name       string
		wrong      int64 // error of the leader's clock when the message is written
		later      int64 // error of the next leader's clock, for the rest of the test
		passed     int64
		first      uint64
		restarting bool
	}{
		{"too young", 0, 0, hour - 60e6, 0, false},
		{"old enough", 0, 0, hour + 300e6, 1, false},
		{"old enough after a restart", 0, 0, hour + 300e6, 1, true},
		{"the clock is a year ahead", 0, year, hour - 60e6, 0, false},
		{"the clock is a year ahead, and the message is old enough", 0, year, hour + 300e6, 1, false},
		{"the clock was a year behind", -year, 0, hour - 60e6, 0, false},
		{"the clock was an hour ahead", hour, 0, hour + 300e6, 0, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := newExpiring(t, Retention{AgeUS: hour})
			s := stream(e.topic("a", nil), 0)
			e.now += c.wrong
			e.write(s, "x")
			e.expire()
			e.now += c.later - c.wrong
			e.lead(2)
			e.expire()
			for left := c.passed; left > 0; left -= 60e6 {
				e.pass(min(left, 60e6))
				e.leader.Tick()
				e.expire()
			}
			if c.restarting {
				disk, catDisk := files{}, files{}
				disk.save(t, e.broker.Checkpoint(), true)
				catDisk.save(t, e.cat.Checkpoint(), true)
				e.restart(disk, catDisk)
				e.reset()
				e.expire()
			}
			if have := e.broker.Extent(s); have.First != c.first {
				t.Fatalf("the first offset is %d, want %d", have.First, c.first)
			}
		})
	}
}

// Messages expire while this replica is a follower, and the old leader does not remove them. The
// replica removes them as soon as it becomes the leader.
func TestNewLeaderRemovesExpiredMessagesAtOnce(t *testing.T) {
	e := newExpiring(t, Retention{Messages: 1})
	s := stream(e.topic("a", nil), 0)
	e.write(s, "old")
	e.write(s, "new")
	e.leader.Reset(0)
	if _, err := e.x.Run(time.Duration(e.raw) * time.Microsecond); err != nil {
		t.Fatal(err)
	}
	e.lead(2)
	if e.expire(); e.broker.Extent(s).First != 1 {
		t.Errorf("%+v", e.broker.Extent(s))
	}
}

// A shard takes at most one clock sample per second, so its last message may have no sample of its
// own. That message must still expire on time.
func TestLastMessageOfAShardExpiresOnTime(t *testing.T) {
	e := newExpiring(t, Retention{AgeUS: 2e6})
	s := stream(e.topic("a", nil), 0)
	e.write(s, "x")
	e.pass(3e6)
	if e.expire(); e.broker.Extent(s).First != 1 {
		t.Errorf("%+v", e.broker.Extent(s))
	}
}

// Messages also expire in a shard that gets no requests. While such a shard has messages that can
// expire, its leader writes a Clock command every hour, so that the elapsed time advances.
func TestQuietShardExpires(t *testing.T) {
	e := newExpiring(t, Retention{})
	s := stream(e.topic("a", func(s *Spec) { s.AgeUS = 24 * 3600e6 }), 0)
	e.write(s, "x")
	e.expire()
	for range 26 {
		e.pass(3600e6)
		e.leader.Tick()
		e.expire()
	}
	if have := e.broker.Extent(s); have.First != 1 {
		t.Fatalf("%+v after 26 hours", have)
	}
}

// The number of clock samples stays small even after ten years, because older samples are kept
// further apart. A lookup of an older time is therefore less precise, but its error must stay small
// compared with the age of that time.
func TestClockSamplesAreFew(t *testing.T) {
	var l clockSamples
	const day = 24 * 3600 * second
	now := uint64(second)
	for ; now < 10*365*day; now += 3600 * second {
		l.add(now, now)
	}
	for range 2 * 3600 {
		now += second
		l.add(now, now)
	}
	if len(l) > 1000 {
		t.Errorf("%d samples", len(l))
	}
	for _, age := range []uint64{10 * second, 600 * second, day, 30 * day, 365 * day, 9 * 365 * day} {
		got, want := l.before(now-age), now-age
		if slack := max(2*second, 3600*second, age/sampleSpacing); got > want || want-got > slack {
			t.Errorf("age %d s: %d s too old", age/second, (want-got)/second)
		}
	}
	if got := l.before(0); got != 0 {
		t.Errorf("%d before the first sample", got)
	}
}

// A Trim never lowers a partition's first offset, and never raises it above its next offset.
func TestTrimOnlyRemoves(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	for range 5 {
		g.publish(g.message(s, "x"))
	}
	size := g.broker.Extent(s).Bytes / 5
	for i, c := range []struct {
		cut   Cut
		first uint64
	}{
		{Cut{Stream: s, From: 0, First: 2, Bytes: 2 * size, Oldest: 7}, 2},
		{Cut{Stream: s, From: 0, First: 3, Bytes: 3 * size, Oldest: 7}, 2},     // From is outdated: the previous cut moved the first offset
		{Cut{Stream: s, From: 2, First: 1, Bytes: 0, Oldest: 7}, 2},            // would lower the first offset
		{Cut{Stream: s, From: 2, First: 6, Bytes: 3 * size, Oldest: 0}, 2},     // First is above the next offset
		{Cut{Stream: s, From: 2, First: 3, Bytes: 4 * size, Oldest: 7}, 2},     // more bytes than the partition has
		{Cut{Stream: s, From: 2, First: 4, Bytes: 2 * size, Oldest: 0}, 2},     // Oldest is 0, but a message would be left
		{Cut{Stream: s, From: 2, First: 5, Bytes: 3 * size, Oldest: 7}, 2},     // Oldest is set, but no message would be left
		{Cut{Stream: stream(9, 0), From: 0, First: 1, Bytes: 1, Oldest: 0}, 2}, // no such topic
		{Cut{Stream: s, From: 2, First: 5, Bytes: 3 * size, Oldest: 0}, 5},
	} {
		g.leader.trim([]Cut{c.cut}, false)
		g.step()
		if got := g.broker.Extent(s).First; got != c.first {
			t.Errorf("case %d: the first offset is %d, want %d", i, got, c.first)
		}
	}
	if got := g.broker.Extent(s); got != (Extent{First: 5, Next: 5}) {
		t.Errorf("%+v", got)
	}
}

// A leader does not remove messages while its copy of the catalogue is older than the one that the
// shard's log refers to. The retention limits in that copy may no longer be in force.
func TestOlderCatalogueRemovesNothing(t *testing.T) {
	e := newExpiring(t, Retention{})
	s := stream(e.topic("a", func(s *Spec) { s.Messages = 1 }), 0)
	for range 3 {
		e.write(s, "x")
	}
	e.broker.catalogueIndex = e.cat.Version() + 1
	e.expire()
	if have := e.broker.Extent(s); have.First != 0 {
		t.Errorf("%+v", have)
	}
	e.topic("b", nil)
	e.expire()
	if have := e.broker.Extent(s); have.First != 2 {
		t.Errorf("%+v when the catalogue has caught up", have)
	}
}

// expiringLock stands in for a shard's lock. It calls expire when it is locked for the second time.
// A Read takes the lock once for each lookup of positions, so expire runs between the first and the
// second lookup.
type expiringLock struct {
	sync.Mutex
	turns  int
	expire func()
}

func (l *expiringLock) Lock() {
	l.Mutex.Lock()
	if l.turns++; l.turns == 2 {
		l.expire()
	}
}

// A long Read looks up the positions of its batches in several steps. If the messages that come
// next expire between two steps, Read returns only the batches that it has already found. It must
// not continue after the expired messages, because its caller would then not notice the gap.
func TestReadHasNoGaps(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	for range 600 {
		g.publish(g.message(s, "x"))
	}
	lock := &expiringLock{expire: func() {
		g.leader.trim([]Cut{{Stream: s, First: 500, Bytes: 1, Oldest: 1}}, false)
		g.step()
	}}
	batches, err := NewReader(lock, g.broker, g.log).Read(s, 0, 1<<20)
	if err != nil || len(batches) != lookup {
		t.Errorf("%d batches, %v, want %d", len(batches), err, lookup)
	}
	for i, b := range batches {
		if b.Base != uint64(i) {
			t.Fatalf("batch %d has offset %d", i, b.Base)
		}
	}
}

// Messages that are restored from a backup into a new cluster are kept for the topic's full
// retention age, counted from the restore. This holds even if their timestamps are already older
// than that age.
func TestRestoredMessagesDoNotExpireAtOnce(t *testing.T) {
	e := newExpiring(t, Retention{AgeUS: 1000e6})
	s := stream(e.topic("a", nil), 0)
	for i := range uint64(3) {
		if r := e.publish(e.restored(s, 7+i, uint64(e.now)-100*day+i)); r.Code != OK {
			t.Fatal(r)
		}
	}
	other := stream(e.topic("b", nil), 0)
	for i := range 12 {
		e.pass(100e6)
		e.publish(e.message(other, "x"))
		e.expire()
		first, next := e.broker.Offsets(s)
		if kept := first == 7; next != 10 || i < 9 && !kept || i == 11 && kept {
			t.Fatalf("after %d s: offsets %d to %d", 100*(i+1), first, next)
		}
	}
}
