package topics

import (
	"fmt"
	"maps"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
)

// DamagedError means that a batch in the log is not the one that was written there.
type DamagedError struct {
	Pos Pos
	Err error
}

// Error implements error.
func (e *DamagedError) Error() string {
	return fmt.Sprintf("%s is damaged at offset %d: %v", e.Pos.File(), e.Pos.Offset, e.Err)
}

// Unwrap returns the reason.
func (e *DamagedError) Unwrap() error { return e.Err }

// ForgetCheckpoints makes the next checkpoint contain the whole state. Call it when an earlier
// checkpoint is damaged.
func (b *Broker) ForgetCheckpoints() {
	b.machine.forgetCheckpoints()
	if planted.Bug == planted.PartialCheckpoint {
		return
	}
	b.changed = slices.Collect(maps.Values(b.topics))
	b.dirty = slices.Collect(maps.Values(b.partitions))
	for _, p := range b.dirty {
		p.dirty = true
	}
	for _, t := range []*producerTable{&b.producers, &b.batchers} {
		for _, p := range t.known {
			t.changed[p] = true
		}
	}
	b.groups.forgetCheckpoints()
	b.ids.fresh, b.ids.manyFresh = nil, true
	for _, g := range b.hot.segments {
		for _, s := range g.streams {
			s.saved = 0
		}
	}
}

// ForgetCheckpoints makes the next checkpoint contain the whole state; see Broker.ForgetCheckpoints.
func (c *Catalogue) ForgetCheckpoints() {
	c.machine.forgetCheckpoints()
	c.changed = slices.Collect(maps.Values(c.byUID))
}

func (m *machine) forgetCheckpoints() {
	m.saved = false
	for _, s := range m.sessions {
		s.saved = 0
	}
}
