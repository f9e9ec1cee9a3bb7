package explain

import (
	"context"
	"fmt"
	"slices"

	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// addFaults adds the faults that have not healed as causes. If node is not empty, it adds only
// those that select it.
func (v *View) addFaults(e *v1alpha1.Explanation, node string) {
	for _, f := range v.activeFaults(node) {
		addCause(e, "", fmt.Sprintf("fault %s is active: %s, for another %s", f.Name, faults.Describe(f), faults.At(f, v.Now).Status.Remaining))
		v.advise(e, "Heal the fault now", "delete fault "+f.Name)
	}
}

func (v *View) activeFaults(node string) []*v1alpha1.Fault {
	return slices.DeleteFunc(slices.Clone(v.Faults), func(f *v1alpha1.Fault) bool {
		return f.Status.Phase == v1alpha1.FaultHealed || node != "" && !slices.Contains(f.Status.Nodes, node)
	})
}

// faultSource is a Source that has faults.
type faultSource interface {
	// PreviewFault returns the result and the warnings of applying f to an existing cluster.
	PreviewFault(ctx context.Context, cluster string, f *v1alpha1.Fault) (result string, warnings []string, err error)
}

func (p *planner) addFault(ctx context.Context, cluster string, f *v1alpha1.Fault) {
	var entry v1alpha1.ObjectPlan
	t, err := p.target(cluster)
	if err == nil {
		cluster = t.name
		entry, err = p.planFault(ctx, t, f)
	}
	if err != nil {
		entry = refused(err)
	}
	entry.Object = v1alpha1.ObjectReference{Kind: v1alpha1.KindFault, Namespace: cluster, Name: f.Name}
	p.objects = append(p.objects, entry)
}

// planFault asks the controller, unless the fault depends on what the plan has yet to create. It then
// checks the fault only against the cluster's new spec.
func (p *planner) planFault(ctx context.Context, t *target, f *v1alpha1.Fault) (entry v1alpha1.ObjectPlan, err error) {
	anyLeader := t.after.Spec.Nodes[0].ID
	if i := slices.IndexFunc(t.after.Spec.Nodes, func(n v1alpha1.NodeSpec) bool { return !slices.Contains(f.Spec.Peers, n.ID) }); i >= 0 {
		anyLeader = t.after.Spec.Nodes[i].ID
	}
	if _, err := faults.New(t.after, f, anyLeader, p.now, 0); err != nil {
		return entry, err
	}
	topic, _, _ := f.Spec.Partition()
	source, ok := p.source.(faultSource)
	if !ok || t.before == nil || !t.before.Spec.AllowFaults || len(t.before.Spec.Nodes) != len(t.after.Spec.Nodes) || t.planned[topic] && t.topics[topic] == nil {
		return v1alpha1.ObjectPlan{Result: string(store.Created)}, nil
	}
	entry.Result, entry.Warnings, err = source.PreviewFault(ctx, t.name, f)
	return entry, err
}
