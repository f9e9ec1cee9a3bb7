package controller

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/config/access"
)

// permissions holds the rules from spec.access of all clusters, in the form that the API uses to
// check requests.
type permissions struct {
	list    access.List
	current atomic.Bool // false if a cluster has changed since list was set
	mu      sync.Mutex  // held while list is brought up to date
}

// refreshAccess updates the permissions if a cluster has changed.
//
// A request that does not name a cluster uses the rules stored under "". These are the rules of the
// default cluster, if there is one. They also let a client see the clusters and their nodes,
// provided that its name is listed in spec.access of any cluster.
func (c *Controller) refreshAccess() {
	p := &c.permissions
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current.Swap(true) {
		return
	}
	clusters, err := c.pickClusters("")
	if err != nil {
		p.current.Store(false) // try again on the next call; until then, the empty rules below deny everything
	}
	rules := map[string]access.Rules{"": {}}
	for _, cl := range clusters {
		if c.outvoted.Problem(cl.Name) != "" {
			cl.Spec.Access = nil // requests would reach the nodes of the other cluster
		}
		rules[cl.Name] = cl.Spec.Rules()
		for name := range rules[cl.Name] {
			rules[""][name] = access.Rule{}
		}
	}
	if cl, err := defaultOf(clusters); err == nil {
		maps.Copy(rules[""], rules[cl.Name])
	}
	p.list.Set(rules)
}
