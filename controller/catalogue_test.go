package controller

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// fakeCatalogue is the layout that fake nodes report. Nodes join and leave when a test calls finish.
type fakeCatalogue struct {
	mu      sync.Mutex
	layout  nodestatus.Layout
	level   int
	refusal string // the response to every change, if it is not empty
}

func newFakeCatalogue(cl *v1alpha1.Cluster) *fakeCatalogue {
	c := &fakeCatalogue{level: roster.Level}
	for _, n := range roster.Change(&cl.Spec, 0).Nodes {
		c.layout.Nodes = append(c.layout.Nodes, nodestatus.LayoutNode{NodeAddress: n, State: nodestatus.Member})
	}
	return c
}

func (c *fakeCatalogue) set(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *fakeCatalogue) current() (layout nodestatus.Layout) {
	c.set(func() { layout = c.layout })
	return layout
}

func (c *fakeCatalogue) notReady(id string) string {
	if c == nil {
		return ""
	}
	layout := c.current()
	if n, _ := layout.Node(id); n.State != nodestatus.Member && n.State != nodestatus.Leaving {
		return "joining, 42% copied"
	}
	return ""
}

func (c *fakeCatalogue) addTo(st nodestatus.Status) nodestatus.Status {
	if c == nil {
		return st
	}
	if c.notReady(st.Node) != "" {
		st.Join = &nodestatus.Join{Percent: 42}
	}
	c.set(func() { st.Layout, st.Level, st.Process.MaxLevel = new(c.layout), c.level, roster.Level })
	return st
}

func (c *fakeCatalogue) put(change nodestatus.LayoutChange, dryRun bool) (nodestatus.Layout, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := nodestatus.Layout{Revision: change.Revision, Index: c.layout.Index + 1}
	switch {
	case c.refusal != "":
		return nodestatus.Layout{}, &nodeapi.Error{Status: http.StatusConflict, Message: c.refusal}
	case change.Revision == 0:
		next.Revision = c.layout.Revision + 1
	case change.Revision <= c.layout.Revision:
		return c.layout, nil
	}
	for _, address := range change.Nodes {
		n := nodestatus.LayoutNode{NodeAddress: address, State: nodestatus.Joining}
		if was, _ := c.layout.Node(n.ID); was.State == nodestatus.Member || was.State == nodestatus.Leaving {
			n.State = nodestatus.Member
		}
		next.Nodes = append(next.Nodes, n)
	}
	for _, n := range c.layout.Nodes {
		if _, wanted := next.Node(n.ID); !wanted && n.State != nodestatus.Removed {
			n.State, n.Waiting = nodestatus.Leaving, "waiting for the test"
			next.Nodes = append(next.Nodes, n)
		}
	}
	if !dryRun {
		c.layout = next
	}
	return next, nil
}

// finish completes all moves.
func (c *fakeCatalogue) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.layout.Nodes = slices.Clone(c.layout.Nodes)
	c.layout.Index++
	for i := range c.layout.Nodes {
		switch n := &c.layout.Nodes[i]; n.State {
		case nodestatus.Joining:
			n.State = nodestatus.Member
		case nodestatus.Leaving:
			n.State, n.Waiting = nodestatus.Removed, ""
		}
	}
}

func (f *fakeNodes) PutLayout(_ context.Context, addr string, change nodestatus.LayoutChange, dryRun bool) (nodestatus.Layout, error) {
	if _, _, err := f.node(addr); err != nil {
		return nodestatus.Layout{}, err
	}
	if f.catalogue == nil {
		return nodestatus.Layout{}, &nodeapi.Error{Status: http.StatusNotFound, Message: "not found"}
	}
	return f.catalogue.put(change, dryRun)
}
