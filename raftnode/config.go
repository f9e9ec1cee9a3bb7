package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

const (
	maxInflightMessages = 256      // limits the unacknowledged messages that one group has sent to one follower
	maxAppendBytes      = 16 << 20 // limits one append to the log on disk; a single group's record may exceed it
)

// withDefaults returns a copy with defaults for all zero fields, or an error if the
// configuration is invalid.
func (c Config) withDefaults() (Config, error) {
	if c.ID == 0 || c.Conf == nil {
		return c, errors.New("raftnode: the node's id and the configuration of the groups are required")
	}
	if len(c.Groups) == 0 || !distinct(slices.Clone(c.Groups)) {
		return c, fmt.Errorf("raftnode: groups %v: at least one is required, and each must be unique", c.Groups)
	}
	if c.Incarnation == 0 {
		return c, errors.New("raftnode: the incarnation is 0: it must be different for each start")
	}
	if c.Proposer == nil {
		c.Proposer = func(GroupID) Proposer { return nil }
	}
	if c.Full == nil {
		c.Full = func() bool { return false }
	}
	if c.Damaged == nil {
		c.Damaged = func(error) {}
	}
	if c.Committed == nil {
		c.Committed = func(GroupID) uint64 { return 0 }
	}
	if c.Stateless == nil {
		c.Stateless = func(GroupID) bool { return false }
	}
	if c.Applied == nil {
		c.Applied = func(GroupID) uint64 { return 0 }
	}
	c.ElectionTicks = cmp.Or(c.ElectionTicks, 10)
	c.HeartbeatTicks = cmp.Or(c.HeartbeatTicks, 1)
	c.ReadTicks = cmp.Or(c.ReadTicks, c.ElectionTicks)
	c.spreadTicks = cmp.Or(c.spreadTicks, 3*c.ElectionTicks)
	c.maxMessageBytes = cmp.Or(c.maxMessageBytes, 1<<20)
	c.maxInflightBytes = cmp.Or(c.maxInflightBytes, 4<<20)
	c.maxUncommittedBytes = cmp.Or(c.maxUncommittedBytes, 64<<20)
	c.MaxApplyBytes = cmp.Or(c.MaxApplyBytes, 8<<20)
	if c.HeartbeatTicks < 1 || c.ElectionTicks <= c.HeartbeatTicks {
		return c, fmt.Errorf("raftnode: %d election ticks with %d heartbeat ticks: an election must take longer than a heartbeat", c.ElectionTicks, c.HeartbeatTicks)
	}
	return c, nil
}

func distinct[T GroupID | uint64](s []T) bool {
	slices.Sort(s)
	return len(slices.Compact(s)) == len(s)
}
