package client

import (
	"fmt"

	"github.com/wiber/wiber/topics/wire"
)

// Gap is the range of offsets [From, Until) whose messages expired before they were delivered.
type Gap struct {
	At          wire.TopicSelector // the partition
	From, Until uint64
}

// String describes the gap in a sentence for users.
func (g Gap) String() string {
	if g.Until == g.From+1 {
		return fmt.Sprintf("message %d of %s has expired and is skipped", g.From, g.At)
	}
	return fmt.Sprintf("messages %d to %d of %s have expired and are skipped", g.From, g.Until-1, g.At)
}

// report calls f with the gap, unless f is nil or the gap is empty.
func (g Gap) report(f func(Gap)) {
	if f != nil && g.From < g.Until {
		f(g)
	}
}

// skip moves the Subscription past the expired messages of a partition, and reports the gap.
// first is the offset of the partition's oldest remaining message.
func (s *Subscription) skip(at wire.TopicSelector, first uint64) {
	c := s.cursorOf(stream{at.Name, max(at.Partition, 0)})
	from := c.next
	if !c.known {
		from = c.from.Offset
	}
	c.next, c.known = first, true
	Gap{at, from, first}.report(s.opt.Expired)
}

// skip moves the History past the expired messages of a partition, and reports the gap.
// first is the offset of the partition's oldest remaining message.
func (h *History) skip(at wire.TopicSelector, first uint64) {
	from := h.at + 1
	if h.merged != nil {
		from = h.merged.next[at.Partition]
		h.merged.next[at.Partition] = first
	} else {
		h.at = first - 1
	}
	Gap{at, from, first}.report(h.expired)
}
