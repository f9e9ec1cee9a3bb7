package group

import "github.com/wiber/wiber/topics"

// CatalogueView returns a view of this node's catalogue, whose methods lock that group.
func (s *Set) CatalogueView() topics.CatalogueView { return catalogueView{s.Catalogue()} }

// Trace adds what a shard's state knows beyond the catalogue. It returns the index and the timestamp
// of the last applied entry.
func (g *Replica) Trace(t *topics.Traces) (applied, ts uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.broker != nil {
		t.AddState(g.broker, g.set.CatalogueView())
	}
	return g.applied(), g.sm.LastStamp().TS
}
