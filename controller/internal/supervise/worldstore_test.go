package supervise_test

import (
	"maps"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// disk is the store of a machine. It is all that survives a crash of the controller.
type disk struct {
	cluster    *storedCluster // nil if there is none
	status     v1alpha1.ClusterStatus
	nodes      map[string]v1alpha1.Node
	records    map[string]store.Run
	holds      map[string]*store.Hold
	revisions  store.Revisions
	tombstones []v1alpha1.Tombstone
}

// storedCluster is a version of the Cluster object. It is never changed.
type storedCluster struct {
	*v1alpha1.Cluster
	settings, revision string
}

func (d *disk) clone() disk {
	c := *d
	c.nodes, c.records, c.holds = maps.Clone(d.nodes), maps.Clone(d.records), maps.Clone(d.holds)
	return c
}

func (d *disk) forgetNodes() {
	d.nodes, d.records, d.holds = map[string]v1alpha1.Node{}, map[string]store.Run{}, map[string]*store.Hold{}
}

// wanted returns the cluster, or nil if there is none or it is being deleted.
func (d *disk) wanted() *storedCluster {
	if d.cluster == nil || d.cluster.DeletionTimestamp != nil {
		return nil
	}
	return d.cluster
}

// makeNodes creates or updates the Node objects, and returns all of them.
func (d *disk) makeNodes() (nodes []v1alpha1.Node) {
	for _, spec := range d.cluster.Spec.Nodes {
		n := d.nodes[spec.ID]
		if n.Spec.SettingsHash != d.cluster.settings || n.Spec.Stopped != spec.Stopped {
			n.Name, n.Spec = spec.ID, v1alpha1.NodeObjectSpec{NodeSpec: spec, SettingsHash: d.cluster.settings}
			n.Generation++
		}
		d.nodes[spec.ID] = n
	}
	for _, id := range slices.Sorted(maps.Keys(d.nodes)) {
		nodes = append(nodes, d.nodes[id])
	}
	return nodes
}

// put stores a version of the cluster, and tells the owner and the other machines.
func (m *machine) put(cl *v1alpha1.Cluster) {
	m.disk.cluster, m.changed = &storedCluster{cl, cl.Spec.SettingsHash(), cl.RevisionHash()}, true
	m.later(time.Millisecond, m.load)
	m.later(m.w.moment(30*time.Millisecond), m.exchange)
}

// update stores the next generation of the cluster.
func (m *machine) update(change func(*v1alpha1.Cluster)) {
	cl := m.disk.cluster.Clone()
	cl.Generation++
	change(cl)
	m.put(cl)
}

func (m *machine) markDeleted(purge bool) {
	cl := m.disk.cluster.Clone()
	cl.DeletionTimestamp = &v1alpha1.Time{Time: m.w.time().Wall}
	datadir.SetPurge(cl, purge)
	m.disk.tombstones = []v1alpha1.Tombstone{{UID: cl.UID, Number: 1, Purge: purge}}
	m.put(cl)
}

func (w *world) exchangeRegularly() {
	w.after(w.moment(2*time.Second), func() {
		w.machines[w.random.IntN(len(w.machines))].exchange()
		w.exchangeRegularly()
	})
}

// exchange merges the machine's copy of the cluster with those of the other running controllers.
func (m *machine) exchange() {
	for _, other := range m.w.machines {
		if other != m && m.up && other.up {
			m.merge(other.disk.shared())
			other.merge(m.disk.shared())
		}
	}
}

func (d *disk) shared() v1alpha1.Shared {
	s := v1alpha1.Shared{Deleted: slices.Clone(d.tombstones)}
	if cl := d.wanted(); cl != nil {
		s.Cluster = cl.Cluster
	}
	return s
}

func (m *machine) merge(theirs v1alpha1.Shared) {
	merged := plan.Merge(m.disk.shared(), theirs)
	switch {
	case merged.Delete:
		m.markDeleted(merged.Purge)
	case merged.Take:
		m.put(theirs.Cluster)
	}
	m.disk.tombstones = merged.Deleted
}
