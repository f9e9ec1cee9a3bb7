package supervise

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Every node that the controller starts gets its key. Nodes that were already running may have a
// different one. They keep running, but the cluster is not Ready until the keys of all nodes work
// with the controller's. The exception is in adoptKey.

// key returns the key with which nodes are started.
func (c *Cluster) key() datadir.KeyFile {
	if c.adoptedKey != nil {
		return *c.adoptedKey
	}
	return c.o.Key
}

// adoptKey is called with the key id of a running node. linked is the key that the data root links
// to, or nil; nodes that are started by hand make that link. If the node has that key, the cluster
// keeps it, unless other nodes already run with the controller's.
func (s *step) adoptKey(linked *datadir.KeyFile, keyID string) {
	if linked == nil || !linked.WorksWith(keyID) || s.o.Key.WorksWith(keyID) {
		return
	}
	if !slices.ContainsFunc(s.all(), func(n *Node) bool { return n.Lives() && !n.hasOtherKey(s) }) {
		s.adoptedKey = linked
	}
}

// hasOtherKey reports whether the node runs on this machine with a key that does not work with the
// cluster's.
func (n *Node) hasOtherKey(s *step) bool {
	return n.Process != nil && !n.place.elsewhere && !s.key().WorksWith(n.Record.KeyID)
}

// cutOff returns the message for a start that is refused because a quorum uses a different key.
func cutOff(others []string) string {
	return fmt.Sprintf("%s run with a key that differs from this controller's, and a node that is started now cannot reach them: run \"wiberctl down\", then \"wiberctl up\"", strings.Join(others, ", "))
}

// keysDiffer returns a problem if nodes are running with a key other than the controller's.
func keysDiffer(spec *v1alpha1.ClusterSpec, state plan.State) []nodestatus.Problem {
	others, quorum := plan.OtherKey(spec, state)
	if len(others) == 0 {
		return nil
	}
	p := nodestatus.Problem{Reason: v1alpha1.EventKeysDiffer, Message: cutOff(others)}
	if !quorum {
		p.Message = fmt.Sprintf("%s runs with a key that differs from this controller's: run \"wiberctl restart %s\"", others[0], others[0])
	}
	return []nodestatus.Problem{p}
}

// keyChange returns a note for the Ready condition if nodes on this machine have not been restarted
// since the key file changed, or if they use an adopted key. Otherwise it returns "".
func (s *step) keyChange() string {
	if s.adoptedKey != nil {
		return fmt.Sprintf("the nodes use the key file %s, not the controller's; to print their passwords, give it as --key-file", s.adoptedKey.Path)
	}
	var left []string
	for _, n := range s.all() {
		if n.Process != nil && !n.place.elsewhere && !n.hasOtherKey(s) && n.Record.KeyID != s.key().ID() {
			left = append(left, n.Spec.ID)
		}
	}
	if len(left) == 0 {
		return ""
	}
	return "to complete the change of the key file, restart " + strings.Join(left, ", ")
}
