package topics

import (
	"math"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestLimitsThatAreOffRemoveNothingAndLeaveTheShardIdle(t *testing.T) {
	e := newExpiring(t, Retention{AgeUS: 1e6, Bytes: 1, Messages: 1})
	off := Retention{AgeUS: uint64(v1alpha1.Forever.Duration().Microseconds()), Bytes: math.MaxUint64, Messages: math.MaxUint64}
	s := stream(e.topic("kept", func(s *Spec) { s.Retention = off }), 0)
	for range 3 {
		e.write(s, "message")
		e.pass(3600e6)
		e.expire()
	}
	if e.check(s, Retention{}); len(e.x.due) > 0 {
		t.Error("a check is scheduled, so the leader keeps writing entries")
	}
}
