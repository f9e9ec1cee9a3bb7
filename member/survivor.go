package member

import (
	"errors"
	"fmt"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/internal/recovery"
	"github.com/wiber/wiber/topics"
)

// This file connects an engine with package recovery. recover.go has the part of the running node.

// planKey stores the plan of the last recovery in node.json.
const planKey = "recovery"

// Survivor returns the engine's part in recoveries from a lost majority.
func (e *Engine) Survivor() *recovery.Survivor { return e.survivor }

// startSurvivor takes over the groups that a recovery has given to this node. It must be called
// after the checkpoints are restored, and before anything else reads the log.
func (e *Engine) startSurvivor() error {
	var plan *recovery.Plan
	if _, err := e.c.Folder.meta.Get(planKey, &plan); err != nil {
		return err
	}
	self := recovery.Self{Cluster: e.member.ClusterID, Name: e.nodeName(e.id)}
	e.survivor = recovery.NewSurvivor(survivingNode{e}, self, recovery.ID(e.member.RecoveryID), plan)
	if e.c.ReadOnly {
		return nil
	}
	for _, g := range e.groups.All() {
		if err := e.survivor.TakeOver(e.log, g.ID(), e.id, g.Conf(), max(g.AppliedIndex(), g.Lost())); err != nil {
			return err
		}
	}
	return nil
}

// survivingNode implements recovery.Node for an engine.
type survivingNode struct{ e *Engine }

func (n survivingNode) StorePlan(p *recovery.Plan) error {
	meta := n.e.c.Folder.meta
	if err := meta.Raise(topics.LayoutLevel); err != nil {
		return err
	}
	return meta.Update(map[string]any{planKey: p})
}

func (n survivingNode) StoreID(recoveryID recovery.ID) error {
	return n.e.c.Folder.update(func(id *Identity) {
		m := *id.Member
		m.RecoveryID, id.Member = uint64(recoveryID), &m
	})
}

func (n survivingNode) Describe() (*recovery.Report, error) {
	e := n.e
	if e.c.ReadOnly {
		return nil, errors.New("it is read-only; free some disk space, or start it without --rescue")
	}
	r := &recovery.Report{RaftID: e.id, UID: id16(string(e.c.Folder.Identity().UID)),
		Formed: e.cat.IsFormed(), Level: e.Level(), Recorded: movingNode{e}.Layout().Recovery}
	r.Traces.TargetVersion = movingNode{e}.Layout().Target.Version
	for _, node := range e.layout().All() {
		r.Nodes = append(r.Nodes, topics.Node{Name: node.Name, RaftID: node.RaftID, UID: id16(node.UID), State: node.State, Address: node.Address})
		if e.levels.ofPeer(node.RaftID) > 0 {
			r.Connected = append(r.Connected, node.Name)
		}
	}
	for _, g := range e.groups.All() {
		applied, ts := g.Trace(&r.Traces)
		if err := r.AddGroup(g.Status(), e.log.Group(uint64(g.ID())), applied, ts, g.Lost() != 0, e.groups.CatalogueView()); err != nil {
			return nil, err
		}
	}
	for after := ""; ; {
		var page []topics.Topic
		e.groups.Catalogue().View(func(v group.View) { page = v.Catalogue.Topics(after, 1024) })
		if len(page) == 0 {
			return r, nil
		}
		for i := range page {
			r.AddTopic(&page[i])
		}
		after = page[len(page)-1].Name
	}
}

// record submits the Recovered command if the catalogue lacks it.
func (n survivingNode) record() {
	n.e.survivor.Record(n.e.layout().Origin().Recovery, func(r topics.Request, done func()) {
		n.e.groups.Catalogue().Submit(r, 0, func(topics.Result, error) { done() })
	})
}

// greeted is called when a peer has another recovery id. It calls stop if this node must restart or
// exit.
func (n survivingNode) greeted(peer, theirs uint64, stop func(error)) {
	name := n.e.nodeName(peer)
	switch err := n.e.survivor.Greeted(recovery.ID(theirs)); {
	case errors.Is(err, recovery.ErrRestart):
		stop(err)
	case errors.Is(err, recovery.ErrGivenUp):
		stop(&RefusedError{fmt.Sprintf("%v, as %s reports; the data in %s is unchanged, and may have messages that the cluster has lost; to rejoin, move that folder away and start the node again",
			err, name, n.e.c.Folder.dir)})
	case err != nil:
		n.e.limited.Warn("a peer is refused because of a recovery from a lost majority", "peer", name, "reason", err)
	}
}
