package sim

import "time"

// settleIn schedules the next step of the settle loop, unless an earlier one is scheduled.
func (n *node) settleIn(d time.Duration) {
	at := n.w.now + d
	if n.settleAt != 0 && n.settleAt <= at {
		return
	}
	n.settleAt = at
	n.after(d, func() {
		if n.settleAt == at {
			n.settleAt = 0
			n.settle()
		}
	})
}

// settle runs one step of the settle loop, which writes index files and checkpoints, and schedules
// the next step.
func (n *node) settle() {
	before := n.engine.Storage()
	done, err := n.engine.Settle()
	n.w.checks.settled(n, before)
	switch {
	case err != nil:
		n.fatal("settle", err)
	case done:
		n.w.count("index files and checkpoints")
		n.settleIn(n.w.diskDelay())
	default:
		n.settleIn(n.w.between(50*time.Millisecond, 200*time.Millisecond))
	}
}

// expire removes expired messages and frees their space, as the settle loop does.
func (n *node) expire() {
	n.engine.Expire()
	if n.w.reclaims {
		if err := n.engine.Reclaim(); err != nil {
			n.fatal("reclaim", err)
			return
		}
	}
	n.after(n.w.between(100*time.Millisecond, time.Second), n.expire)
}
