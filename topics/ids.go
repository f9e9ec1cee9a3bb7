package topics

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
)

// idTable remembers message ids for deduplication. The key is a hash of the topic, the partition
// and the id. Each id has a window: a period of the shard's elapsed time during which the id is
// never forgotten. After its window, an id is kept until room is needed for a new one. Ids are then
// forgotten in the order in which their windows ended. All ids whose windows ended in the same
// second are forgotten together.
//
// To forget ids, the table only advances the time in idTable.border. An id whose window ended
// before that time counts as forgotten, even if it still occupies a slot. The result of a lookup
// therefore depends only on the log, not on when slots are freed.
//
// The table uses open addressing and needs 40 bytes per id. A Go map would need 200 bytes per id,
// because a map uses its memory poorly when keys are deleted as often as here.
type idTable struct {
	slots []idSlot
	used  int // number of occupied slots, counting forgotten ids too; at most 80% of all slots
	// border is an elapsed time in seconds, never in the future. Ids whose windows ended before
	// border are forgotten.
	border  uint64
	count   uint64     // remembered ids
	buckets []idBucket // how many remembered ids have a window that ends in each second; sorted
	// fresh lists the ids inserted since the last checkpoint. If there are more than maxFresh, the
	// list is dropped and manyFresh is set; the next checkpoint then contains all ids.
	fresh     []idSlot
	manyFresh bool
}

const maxFresh = 1 << 19

// idSlot is a slot of an idTable. It holds one id or is free.
type idSlot struct {
	Hash
	offset uint64 // offset of the first message with this id
	expiry uint64 // end of the id's window, in microseconds of elapsed time; 0 if the slot is free
}

// idBucket counts the ids whose windows end in the same second.
type idBucket struct {
	second uint64
	count  uint64
}

const second = 1_000_000 // microseconds

// inWindow reports whether any id is inside its window.
func (t *idTable) inWindow(now uint64) bool {
	n := len(t.buckets)
	return n > 0 && t.buckets[n-1].second >= now/second
}

// makeRoom forgets ids until fewer than limit remain. It returns false if that is impossible
// because the remaining ids are still inside their windows.
func (t *idTable) makeRoom(now, limit uint64) bool {
	for t.count >= limit {
		if len(t.buckets) == 0 || t.buckets[0].second >= now/second {
			return false
		}
		t.border = t.buckets[0].second + 1
		t.count -= t.buckets[0].count
		t.buckets = t.buckets[1:]
	}
	return true
}

func (t *idTable) forgotten(s *idSlot) bool { return s.expiry/second < t.border }

// lookup returns the offset of the first message with an id, if it is remembered.
func (t *idTable) lookup(h Hash) (offset uint64, ok bool) {
	if len(t.slots) == 0 {
		return 0, false
	}
	s := &t.slots[t.find(&h)]
	if s.expiry == 0 || t.forgotten(s) && planted.Bug != planted.ForgottenKnown {
		return 0, false
	}
	return s.offset, true
}

// insert adds an id that is not currently remembered. The caller must have called makeRoom.
func (t *idTable) insert(s idSlot, limit uint64) {
	t.grow(limit)
	t.put(s)
	if len(t.fresh) == maxFresh {
		t.fresh, t.manyFresh = nil, true
	}
	if !t.manyFresh {
		t.fresh = append(t.fresh, s)
	}
}

// put inserts an id. The table must have a free slot.
func (t *idTable) put(s idSlot) {
	slot := &t.slots[t.find(&s.Hash)]
	if slot.expiry == 0 {
		t.used++
	}
	*slot = s
	t.count++
	sec := s.expiry / second
	i, ok := slices.BinarySearchFunc(t.buckets, sec, func(b idBucket, s uint64) int { return cmp.Compare(b.second, s) })
	if !ok {
		t.buckets = slices.Insert(t.buckets, i, idBucket{second: sec})
	}
	t.buckets[i].count++
}

// home returns the slot where the search for an id begins.
func (t *idTable) home(h *Hash) int {
	i, _ := bits.Mul64(binary.LittleEndian.Uint64(h[:]), uint64(len(t.slots)))
	return int(i)
}

// find returns the slot of an id, or the free slot where it belongs.
func (t *idTable) find(h *Hash) int {
	i := t.home(h)
	for t.slots[i].expiry != 0 && t.slots[i].Hash != *h {
		i = t.after(i)
	}
	return i
}

func (t *idTable) after(i int) int {
	if i++; i < len(t.slots) {
		return i
	}
	return 0
}

// grow makes sure that there is a free slot for another id. The parameter limit is the maximum
// number of remembered ids. Once the table is large enough for that many, grow frees the slots of
// forgotten ids instead of enlarging the table.
func (t *idTable) grow(limit uint64) {
	full := func() bool { return (t.used+1)*5 > len(t.slots)*4 }
	if !full() {
		return
	}
	most := mostSlots(limit)
	if len(t.slots) >= most {
		if t.clean(); !full() {
			return
		}
	}
	n := max(64, 2*len(t.slots))
	if len(t.slots) < most {
		n = min(n, most)
	}
	old := t.slots
	t.slots, t.used = make([]idSlot, n), 0
	for i := range old {
		if old[i].expiry != 0 && !t.forgotten(&old[i]) {
			t.slots[t.find(&old[i].Hash)] = old[i]
			t.used++
		}
	}
}

// mostSlots returns the size of a full table. It allows for 1/16 more ids than the limit, so that
// clean is rarely needed.
func mostSlots(limit uint64) int { return int(limit+limit/16)*5/4 + 64 }

// reserve gives an empty table room for n ids at once. Growing it would hold two tables.
func (t *idTable) reserve(n int, limit uint64) {
	if n == 0 {
		return
	}
	slots := 64
	for slots*4 < (n+1)*5 {
		slots *= 2
	}
	t.slots = make([]idSlot, min(slots, mostSlots(max(limit, uint64(n)))))
}

// clean frees the slots of forgotten ids. It goes once around the table, beginning just after a
// free slot. One round is enough: remove never moves an id across a free slot, so no id moves into
// the part of the table that is already clean.
func (t *idTable) clean() {
	start := slices.IndexFunc(t.slots, func(s idSlot) bool { return s.expiry == 0 })
	for n := 1; n <= len(t.slots); n++ {
		i := (start + n) % len(t.slots)
		for t.slots[i].expiry != 0 && t.forgotten(&t.slots[i]) {
			t.remove(i)
		}
	}
}

// remove frees slot i. The search for an id stops at a free slot, so the new gap could make later
// ids unreachable. remove moves each such id back into the gap.
func (t *idTable) remove(i int) {
	t.used--
	for j := t.after(i); t.slots[j].expiry != 0; j = t.after(j) {
		home := t.home(&t.slots[j].Hash)
		// The id at j may move back to i only if its search begins at or before i. So its home slot
		// must not lie in (i, j], a range that may wrap around the end of the table.
		if i <= j && (home <= i || home > j) || i > j && home <= i && home > j {
			t.slots[i] = t.slots[j]
			i = j
		}
	}
	t.slots[i] = idSlot{}
}
