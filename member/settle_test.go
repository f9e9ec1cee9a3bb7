package member

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/timesvc"
)

// Under load, a new checkpoint usually cannot be saved at once, because the commit index that is
// synced in the log has not reached it yet. The settle loop must try again soon. If the loop waited
// for its next tick, it could index and free only one segment per second.
func TestCheckpointIsSavedSoonAfterItsCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t, 1)
		s.publishUntilSealed()
		n := &node{clock: timesvc.NewSystem(timesvc.Skew{}), settlec: make(chan struct{}, 1)}
		ctx, cancel := context.WithTimeout(t.Context(), settleEvery/10)
		defer cancel()
		done := make(chan error)
		go func() { done <- n.settleLoop(ctx, s.Engine) }()
		synctest.Wait()
		for range 5 {
			s.tick()
		}
		s.idle()
		if err := <-done; err != nil || s.keeper.Checkpointed(raftnode.Catalogue) == 0 {
			t.Errorf("the checkpoint is not saved: %v", err)
		}
	})
}
