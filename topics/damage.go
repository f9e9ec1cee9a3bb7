package topics

import (
	"fmt"
	"maps"
	"slices"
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
