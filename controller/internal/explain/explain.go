// Package explain builds the responses of "wiberctl why" and "wiberctl apply --plan". It changes
// nothing, and does not decide what happens to a node: that comes from package supervise, so that an
// explanation cannot differ from what the controller does.
//
// Start reading at View and at Plan.
package explain

import (
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// View is what the controller knows about a cluster at one moment. Its methods do not modify it.
type View struct {
	Now     time.Time
	Cluster *v1alpha1.Cluster
	Nodes   []v1alpha1.Node
	Events  []v1alpha1.Event // sorted by their last occurrence
	supervise.Why
	// Several is set if the controller has several clusters, so that commands need --cluster.
	Several bool
}

func (v *View) begin(kind, name string) *v1alpha1.Explanation {
	e := &v1alpha1.Explanation{
		TypeMeta: v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindExplanation},
		Object:   v1alpha1.ObjectReference{Kind: kind, Name: name},
		Time:     v1alpha1.MicroTime{Time: v.Now},
	}
	if kind != v1alpha1.KindCluster {
		e.Object.Namespace = v.Cluster.Name
	}
	return e
}

// advise adds advice to e, unless it has the same. command has the arguments of wiberctl, or is "".
func (v *View) advise(e *v1alpha1.Explanation, text, command string) {
	a := v1alpha1.Advice{Text: text}
	if command != "" {
		if a.Command = "wiberctl " + command; v.Several {
			a.Command += " --cluster " + v.Cluster.Name
		}
	}
	if !slices.Contains(e.Advice, a) {
		e.Advice = append(e.Advice, a)
	}
}

// node returns the node with an id, or nil.
func (v *View) node(id string) *v1alpha1.Node {
	if i := slices.IndexFunc(v.Nodes, func(n v1alpha1.Node) bool { return n.Name == id }); i >= 0 {
		return &v.Nodes[i]
	}
	return nil
}

// events returns the events without those of a deleted cluster that had the same name.
func (v *View) events() []v1alpha1.Event {
	return slices.DeleteFunc(slices.Clone(v.Events), func(e v1alpha1.Event) bool {
		return e.LastTimestamp.Before(v.Cluster.CreationTimestamp.Time)
	})
}
