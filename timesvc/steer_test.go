package timesvc

import (
	"math/rand/v2"
	"testing"
	"time"
)

// steered simulates a node's clock: a drifting raw clock (see wander) that is steered towards a
// wall clock. At different times, the wall clock is right, wrong, or set back and forth.
type steered struct {
	*wander
	steer         steering
	start         int64
	wrong, strobe float64
	until         float64
}

func newSteered(rng *rand.Rand, start, most float64) *steered {
	return &steered{wander: newWander(rng, start, most-SteerPPM), start: int64(start)}
}

func (c *steered) read(t float64) int64 {
	raw := c.wander.read(t) - c.start
	if t >= c.until {
		c.until = t + c.rng.Float64()*100e9
		c.wrong, c.strobe = 0, 0
		switch c.rng.IntN(3) {
		case 0:
			c.wrong = (2*c.rng.Float64() - 1) * 3e9
		case 1:
			c.strobe = 3e9
		}
	}
	if c.steer.due(raw) {
		c.strobe = -c.strobe
		c.steer.look(raw, int64(t+c.wrong+c.strobe)-raw)
	}
	return c.start + raw + c.steer.at(raw)
}

// Whatever the wall clock does, the correction that steering adds to the raw clock changes at a
// rate of at most SteerPPM. This also holds when the correction is computed for a time up to a
// second in the past.
func TestSteeredEvenly(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 40))
	c := newSteered(rng, year2026, SteerPPM)
	now, was, farthest := 0.0, leg{}, int64(0)
	for range 1_000_000 {
		now += rng.ExpFloat64() * 50e6
		if rng.IntN(10_000) == 0 {
			now += rng.Float64() * 3600e9 // simulate a process that is paused for up to an hour
		}
		c.read(now)
		at := int64(now) - rng.Int64N(int64(time.Second))
		moved := c.steer.at(at)
		if by, most := moved-was.moved, abs(at-was.from)*SteerPPM/1_000_000+2; abs(by) > most {
			t.Fatalf("moved by %d ns within %d", by, at-was.from)
		}
		was, farthest = leg{from: at, moved: moved}, max(farthest, abs(moved))
	}
	if farthest < int64(time.Millisecond) {
		t.Fatalf("the clock was steered by only %d ns: the test covers nothing", farthest)
	}
}

func abs(v int64) int64 { return max(v, -v) }
