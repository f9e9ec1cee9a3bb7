package manifests

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// unplaced describes what a cluster's manifest leaves for Place to decide.
type unplaced struct {
	ports       bool   // the manifest has replicas instead of nodes
	defaultRoot bool   // the manifest has no dataRoot
	root        string // the data root as written, if it is relative
}

const (
	// portStep is the distance between the first ports that Place tries.
	portStep = 10
	maxPort  = 65535
	// furtherRoots is the folder below the default data root that has the data roots of further clusters.
	furtherRoots = "clusters"
)

// Place adapts the clusters in documents to the existing ones, wherever the manifests leave a choice.
// The caller must first make relative data roots absolute, if it accepts them.
//
//   - An existing cluster keeps its data root if the manifest has none, or has a relative path that
//     may mean it. If the manifest has replicas, the nodes keep their ports, and added nodes get
//     those of Cluster.ChoosePorts.
//   - A new cluster with replicas gets ports that no other cluster has. If there are other clusters,
//     it also avoids ports for which portFree is false. portFree may be nil.
//   - A new cluster without a data root gets clusters/NAME below the default one, if another cluster
//     uses the default one or if that folder exists.
//
// Place changes the objects, and returns warnings. It is idempotent.
func Place(documents []Document, existing []v1alpha1.Cluster, portFree func(port int) bool) (warnings []string) {
	placed := slices.Clone(existing)
	var added []Document
	for _, d := range documents {
		c, ok := d.Object.(*v1alpha1.Cluster)
		if !ok {
			continue
		}
		i := slices.IndexFunc(existing, func(e v1alpha1.Cluster) bool { return e.Name == c.Name })
		if i < 0 {
			added = append(added, d)
			continue
		}
		if d.unplaced.ports {
			warnings = append(warnings, keepPorts(c, &existing[i], placed, portFree)...)
		}
		if warning := d.keepRoot(c, existing[i].Spec.DataRoot); warning != "" {
			warnings = append(warnings, warning)
		}
		placed = append(placed, *c)
	}
	// What a manifest specifies takes precedence over what is chosen for an earlier one.
	folders, ports := slices.Clone(placed), placed
	for _, d := range added {
		c := d.Object.(*v1alpha1.Cluster)
		if !d.unplaced.defaultRoot {
			folders = append(folders, *c)
		}
		if !d.unplaced.ports {
			ports = append(ports, *c)
		}
	}
	for _, d := range added {
		c := d.Object.(*v1alpha1.Cluster)
		if d.unplaced.defaultRoot {
			chooseRoot(c, folders)
			folders = append(folders, *c)
		}
		if d.unplaced.ports {
			choosePorts(c, ports, portFree)
			ports = append(ports, *c)
		}
	}
	return warnings
}

// keepPorts gives the nodes of c the ports that they have in old, and chooses those of new nodes. If
// none are free, the controller reports the collision.
func keepPorts(c, old *v1alpha1.Cluster, all []v1alpha1.Cluster, portFree func(port int) bool) (warnings []string) {
	var taken []v1alpha1.NodeSpec
	for _, other := range all {
		taken = append(taken, other.AllNodes()...)
	}
	known := v1alpha1.ClusterSpec{Nodes: old.AllNodes()}
	for i, n := range c.Spec.Nodes {
		if was, ok := known.Node(n.ID); ok {
			c.Spec.Nodes[i] = n.WithPorts(was.Ports())
		}
	}
	warnings, _ = old.ChoosePorts(c.Spec.Nodes, taken, func(_ string, port int) bool { return portFree == nil || portFree(port) })
	return warnings
}

// keepRoot gives c its current data root, unless the manifest clearly means another one. It returns
// a warning if the user may have meant another one.
func (d *Document) keepRoot(c *v1alpha1.Cluster, current string) (warning string) {
	here, written := c.Spec.DataRoot, d.unplaced.root
	if written == "" || here == current {
		return ""
	}
	if !filepath.IsAbs(here) { // the body of a request, which is relative to no folder
		if d.unplaced.defaultRoot {
			c.Spec.DataRoot = current
		}
		return ""
	}
	certain := d.unplaced.defaultRoot || sameFolder(here, current) || leadsTo(d.File, written, current)
	if !certain && !endsWith(current, written) {
		return ""
	}
	c.Spec.DataRoot = current
	isCopy := !sameFolder(here, current) && filepath.Base(here) == filepath.Base(current) && hasNodeFolder(here, c)
	if certain && !isCopy {
		return ""
	}
	return fmt.Sprintf("cluster %s keeps its data in %s, not in %s", c.Name, current, here)
}

// leadsTo reports whether a relative path leads to target from a folder that contains file.
func leadsTo(file, relative, target string) bool {
	path, err := filepath.Abs(file)
	for err == nil && path != filepath.Dir(path) {
		if path = filepath.Dir(path); sameFolder(filepath.Join(path, relative), target) {
			return true
		}
	}
	return false
}

// endsWith reports whether a relative path leads to target from some folder.
func endsWith(target, relative string) bool {
	tail := filepath.Join("/", relative) // drops leading ".." elements
	return tail == "/" || strings.HasSuffix(target, tail)
}

func sameFolder(a, b string) bool {
	one, err := os.Stat(a)
	other, otherErr := os.Stat(b)
	return a == b || err == nil && otherErr == nil && os.SameFile(one, other)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func hasNodeFolder(root string, c *v1alpha1.Cluster) bool {
	return slices.ContainsFunc(c.Spec.Nodes, func(n v1alpha1.NodeSpec) bool { return exists(filepath.Join(root, n.ID)) })
}

// chooseRoot moves the default data root of a new cluster out of the way of the others. A cluster
// that was deleted finds its data again, even if the others are gone too.
func chooseRoot(c *v1alpha1.Cluster, others []v1alpha1.Cluster) {
	root := c.Spec.DataRoot
	if !filepath.IsAbs(root) || filepath.Base(root) != v1alpha1.DefaultDataRoot {
		return
	}
	own := filepath.Join(root, furtherRoots, c.Name)
	if exists(own) || slices.ContainsFunc(others, func(o v1alpha1.Cluster) bool {
		return sameFolder(o.Spec.DataRoot, root) && slices.ContainsFunc(c.Spec.Nodes, func(n v1alpha1.NodeSpec) bool {
			_, shared := o.Spec.Node(n.ID)
			return shared
		})
	}) {
		c.Spec.DataRoot = own
	}
}

// choosePorts gives the nodes of a new cluster the lowest free ports. If there are none, it changes
// nothing, and the controller reports the collision.
func choosePorts(c *v1alpha1.Cluster, others []v1alpha1.Cluster, portFree func(port int) bool) {
	if len(others) == 0 {
		return
	}
	taken := map[int]bool{}
	for _, o := range others {
		for _, n := range o.AllNodes() {
			for _, port := range n.Ports().All() {
				taken[port] = true
			}
		}
	}
	inUse := func(port int) bool { return taken[port] || portFree != nil && !portFree(port) }
	nodes := len(c.Spec.Nodes)
	for first := v1alpha1.DefaultFirstPort; first+nodes+v1alpha1.KafkaPortOffset <= maxPort; first += portStep {
		var ports []int
		for i := range nodes {
			ports = append(ports, v1alpha1.DefaultPorts(first+i).All()...)
		}
		if !slices.ContainsFunc(ports, inUse) {
			for i, n := range c.Spec.Nodes {
				c.Spec.Nodes[i] = n.WithPorts(v1alpha1.DefaultPorts(first + i))
			}
			return
		}
	}
}
