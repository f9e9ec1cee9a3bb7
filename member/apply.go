package member

import (
	"errors"
	"syscall"

	"github.com/wiber/wiber/raftnode"
)

// Apply applies committed entries, and answers their requests if this node leads the group. After
// ENOSPC nothing was applied, and Apply must be called again later with the same entries. After any
// other error the process must exit.
func (e *Engine) Apply(a raftnode.Apply) error {
	if err := e.levels.allow(highestLevel(a.Entries)); err != nil {
		if errors.Is(err, syscall.ENOSPC) {
			e.keeper.RanOut(err)
		}
		return err
	}
	return e.groups.Get(a.Group).Apply(a)
}
