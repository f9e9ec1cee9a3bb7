package sim

import (
	"slices"

	"github.com/wiber/wiber/raftnode"
)

// replicaKey identifies a replica of a group.
type replicaKey struct {
	group raftnode.GroupID
	id    uint64
}

// configured records the first entry after which a group needs only the current replica of a node.
func (c *checks) configured(g raftnode.GroupID, e raftnode.Entry) {
	conf, err := raftnode.DecodeConf(e.Conf)
	if err != nil {
		c.fail("group %s: entry %d: %v", g, e.Index, err)
		return
	}
	for _, id := range conf.Voters {
		if k := (replicaKey{g, id}); len(conf.VotersOutgoing) == 0 && c.promoted[k] == 0 {
			c.promoted[k] = e.Index
		}
	}
}

// replaced ends the replacement of an erased node when the node says that it is ready. From then
// on, the cluster must survive a power failure and the loss of any one node. So in each group, one
// more node than a majority must have on disk that the old replica is no longer needed.
func (c *checks) replaced(n *node) {
	if !n.erased || !n.engine.ConfirmReplacement() {
		return
	}
	n.erased = false
	c.w.count("new replicas of erased folders")
	if n.engine.Membership().Revision > 0 { // the replacement is a move, whose end moves.moved checks
		if !c.w.moves.arrived[n.id] {
			c.fail("%s is ready, but no move to its new replica is complete", n.name)
		}
		return
	}
	if c.w.moves.layout.Revision > 0 {
		return // n does not know yet that the nodes have changed, so its peers are not the wanted ones
	}
	for g := range raftnode.GroupID(c.w.o.Shards + 1) {
		index := c.promoted[replicaKey{g, n.id}]
		// A node that is down cannot be checked, and one that ran an old program promises nothing.
		unaware := slices.DeleteFunc(c.w.wanted(), func(o *node) bool {
			return o.log == nil || o.ranOld || o.log.Group(uint64(g)).Durable().GetCommit() >= index
		})
		if nodes := len(c.w.wanted()); index == 0 {
			c.fail("%s is ready, but %s still needs its old replica", n.name, g.Name())
		} else if nodes-len(unaware)-1 <= nodes/2 {
			c.fail("%s is ready, but after a crash %s would need its old replica in %s", n.name, unaware[0].name, g.Name())
		}
	}
}
