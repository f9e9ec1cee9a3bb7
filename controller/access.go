package controller

import (
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/config/access"
)

// permissions are the rules in spec.access of all clusters, as the API enforces them.
type permissions struct {
	list    access.List
	current atomic.Bool // false if a cluster has changed since list was set
	mu      sync.Mutex  // held while list is brought up to date
}

// refreshAccess updates the permissions if a cluster has changed.
//
// A request need not name a cluster if there is only one. If there are several, such a request gets
// no permissions for topics, but every name that is listed in spec.access of any cluster may see the
// clusters and their nodes.
func (c *Controller) refreshAccess() {
	p := &c.permissions
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current.Swap(true) {
		return
	}
	clusters, err := c.pickClusters("")
	if err != nil {
		p.current.Store(false) // deny everything until the clusters can be read
	}
	rules := map[string]access.Rules{"": {}}
	for _, cl := range clusters {
		rules[cl.Name] = cl.Spec.Rules()
		for name := range rules[cl.Name] {
			rules[""][name] = access.Rule{}
		}
	}
	if len(clusters) == 1 {
		rules[""] = rules[clusters[0].Name]
	}
	p.list.Set(rules)
}
