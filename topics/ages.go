package topics

// Ages is for the leader of a shard. It returns the newest stamp that is older than ageUS both by the
// cluster's time and by the shard's elapsed time, or 0, and that elapsed time. While Ages is called at
// least once an hour, the elapsed time advances even if the shard is idle.
func (l *Leader) Ages(ageUS uint64) (ts, elapsedUS uint64) {
	l.asked = true
	ts, _ = l.expired(ageUS, 0)
	passed, _ := l.passed()
	return ts, max(l.elapsed, l.broker.elapsed) + uint64(passed)
}
