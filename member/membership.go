package member

import (
	"encoding/hex"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/topics"
)

// form writes the list of nodes into the catalogue (invariant D6). Only the first Form command in
// the catalogue's log has an effect.
func (e *Engine) form() {
	if e.cat.IsFormed() {
		return
	}
	m := e.member
	f := topics.Form{ClusterInfo: topics.ClusterInfo{ID: id16(m.ClusterID), Shards: uint32(m.Shards)}}
	for _, n := range m.Nodes {
		f.Nodes = append(f.Nodes, topics.Node{Name: n.Name, RaftID: n.RaftID, UID: id16(string(n.UID))})
	}
	e.Change(topics.NewForm(f), 0, func(topics.Result, error) {})
}

// enter records a node's uid in the catalogue. This is needed for a node that was added, or was
// stopped when the cluster was formed; see Bootstrap.
func (e *Engine) enter(name string, uid UID) {
	e.Change(topics.NewEnter(topics.Enter{Name: name, UID: id16(string(uid))}), 0, func(topics.Result, error) {})
}

// replace assigns a new raft id in the catalogue to a node whose folder is lost or damaged. from
// and to are the uids of the node's old and new folders.
func (e *Engine) replace(name string, from, to UID) {
	r := topics.Replace{Name: name, From: id16(string(from)), To: id16(string(to))}
	e.Change(topics.NewReplace(r), 0, func(topics.Result, error) {})
}

// Membership returns the membership stored in the folder, updated with what is newer in the
// catalogue. Each node has the address at which this node tries to reach it.
func (e *Engine) Membership() *Membership {
	m, l := *e.member, e.layout()
	o := l.Origin()
	m.Nodes, m.Founders, m.Revision, m.Recovery, m.Index = nil, o.Founders, o.Revision, o.Recovery, o.Index
	for _, n := range l.All() {
		m.Nodes = append(m.Nodes, NodeIdentity{Name: n.Name, RaftID: n.RaftID, UID: UID(n.UID), State: n.State, Address: n.Address})
	}
	return &m
}

// layout returns the current layout. Any goroutine may call it, with any lock held.
func (e *Engine) layout() *layout.Layout { return e.current.Load() }

// followCatalogueLocked replaces the layout. It is called with the lock of the catalogue's group.
func (e *Engine) followCatalogueLocked(cat *topics.Catalogue) {
	next := e.layout().With(cat.Layout())
	if e.current.Swap(next) != next || e.followedLevel != cat.Level() {
		e.followedLevel = cat.Level()
		e.c.Changed()
	}
}

// id16 decodes an id of 32 hex digits. "" is the zero id.
func id16(s string) (id [16]byte) {
	_, _ = hex.Decode(id[:], []byte(s[:min(len(s), 32)]))
	return id
}
