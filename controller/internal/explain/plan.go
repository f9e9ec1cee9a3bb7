package explain

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Source is what Plan needs to know about the existing clusters. No method changes anything.
type Source interface {
	// Pick returns the named cluster, or the default one if name is empty.
	Pick(name string) (*v1alpha1.Cluster, error)
	// Preview checks cl as an apply does, changes it to what would be stored, and returns the result
	// and the effects on the nodes. A refusal is a *v1alpha1.Status.
	Preview(ctx context.Context, cl *v1alpha1.Cluster) (v1alpha1.ObjectPlan, error)
	// Topics returns a cluster's topics.
	Topics(ctx context.Context, cl *v1alpha1.Cluster) ([]v1alpha1.Topic, error)
}

// Plan returns what applying objects would do. They are clusters, topics and faults with their defaults,
// and are modified. A topic or fault without a namespace belongs to the only cluster among objects, or else to
// the cluster that source picks for the name given in cluster.
func Plan(ctx context.Context, source Source, cluster string, objects []v1alpha1.Object, now time.Time) (*v1alpha1.Plan, error) {
	p := planner{source: source, now: now}
	for _, o := range objects {
		if cl, ok := o.(*v1alpha1.Cluster); ok {
			if err := p.addCluster(ctx, cl); err != nil {
				return nil, err
			}
		}
	}
	named := slices.Clone(p.targets) // the clusters among objects, which have the first entries
	if len(named) == 1 && cluster == "" {
		cluster = named[0].name
	}
	for _, o := range objects {
		if t, ok := o.(*v1alpha1.Topic); ok {
			p.addTopic(ctx, cmp.Or(t.Namespace, cluster), t)
		}
	}
	for _, o := range objects {
		if f, ok := o.(*v1alpha1.Fault); ok {
			p.addFault(ctx, cmp.Or(f.Namespace, cluster), f)
		}
	}
	for i, target := range named {
		p.addDefaultRetention(ctx, &p.objects[i], target)
	}
	return &v1alpha1.Plan{TypeMeta: v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindPlan}, Objects: p.objects}, ctx.Err()
}

type planner struct {
	source  Source
	now     time.Time
	targets []*target
	objects []v1alpha1.ObjectPlan
}

// target is a cluster that a plan changes, or whose topics it changes.
type target struct {
	name string
	// before is nil if the cluster does not exist yet. after is nil if it will not exist either.
	before, after *v1alpha1.Cluster
	noQuorum      bool // it has no quorum after the plan

	topics   map[string]*v1alpha1.Topic // the existing topics; nil until list is called
	unlisted error                      // why the topics are unknown
	planned  map[string]bool            // the topics that get a spec from the plan
}

// list asks for the cluster's topics, once.
func (t *target) list(ctx context.Context, source Source) {
	if t.topics != nil {
		return
	}
	t.topics, t.planned = map[string]*v1alpha1.Topic{}, map[string]bool{}
	if t.before == nil {
		return
	}
	var all []v1alpha1.Topic
	all, t.unlisted = source.Topics(ctx, t.before)
	for i := range all {
		t.topics[all[i].Name] = &all[i]
	}
}

func (p *planner) addCluster(ctx context.Context, cl *v1alpha1.Cluster) error {
	old, err := p.source.Pick(cl.Name)
	if v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound {
		old = nil
	} else if err != nil {
		return err
	}
	t := &target{name: cl.Name, before: old, after: old}
	entry, err := p.source.Preview(ctx, cl)
	switch v1alpha1.ReasonOf(err) {
	case v1alpha1.ReasonInvalid, v1alpha1.ReasonConflict:
		entry = refused(err)
	default:
		if err != nil {
			return err
		}
		t.after, t.noQuorum = cl, entry.Tolerance.After < 0
	}
	entry.Object = v1alpha1.ObjectReference{Kind: v1alpha1.KindCluster, Name: cl.Name}
	if old != nil {
		entry.Changes = changes(old.ObjectMeta, cl.ObjectMeta, old.Spec, cl.Spec)
	}
	p.targets, p.objects = append(p.targets, t), append(p.objects, entry)
	return nil
}

func (p *planner) addTopic(ctx context.Context, cluster string, topic *v1alpha1.Topic) {
	var entry v1alpha1.ObjectPlan
	t, err := p.target(cluster)
	if err == nil {
		cluster = t.name
		t.list(ctx, p.source)
		entry, err = p.planTopic(t, topic)
	}
	if err != nil {
		entry = refused(err)
	}
	entry.Object = v1alpha1.ObjectReference{Kind: v1alpha1.KindTopic, Namespace: cluster, Name: topic.Name}
	p.objects = append(p.objects, entry)
}

// target returns the cluster with a name, as it would be after the clusters' manifests are applied.
func (p *planner) target(name string) (*target, error) {
	i := slices.IndexFunc(p.targets, func(t *target) bool { return t.name == name })
	if i >= 0 && p.targets[i].after == nil {
		return nil, v1alpha1.NotFound(v1alpha1.KindCluster, name)
	}
	if i >= 0 {
		return p.targets[i], nil
	}
	cl, err := p.source.Pick(name)
	if err != nil {
		return nil, err
	}
	if cl.Name != name {
		return p.target(cl.Name)
	}
	t := &target{name: name, before: cl, after: cl}
	p.targets = append(p.targets, t)
	return t, nil
}

func (p *planner) planTopic(t *target, topic *v1alpha1.Topic) (entry v1alpha1.ObjectPlan, err error) {
	if t.unlisted != nil {
		entry.Result = v1alpha1.ResultUnknown
		entry.Warnings = []string{fmt.Sprintf("cannot compare it with the existing topics: %v", t.unlisted)}
	} else {
		old := t.topics[topic.Name]
		result, err := nodeapi.Admit(old, topic)
		if err != nil {
			return entry, err
		}
		entry.Result, t.planned[topic.Name] = string(result), true
		entry.Warnings = nodeapi.SpecWarnings(old, topic)
		if old != nil {
			topic = topic.AsStored(old)
			entry.Changes = changes(old.ObjectMeta, topic.ObjectMeta, old.Spec, topic.Spec)
			entry.Removals = p.removals(t, old, &topic.Spec)
		}
	}
	if t.noQuorum && entry.Result != string(store.Unchanged) {
		entry.Blocked = []string{fmt.Sprintf("cluster %s would have no quorum, which a change of a topic needs", t.name)}
	}
	return entry, nil
}

// addDefaultRetention adds to a cluster's entry what a lower default retention would remove from the
// topics that have no entry of their own.
func (p *planner) addDefaultRetention(ctx context.Context, entry *v1alpha1.ObjectPlan, t *target) {
	if t.before == nil || t.after.Spec.Retention.StricterThan(t.before.Spec.Retention) == (v1alpha1.Retention{}) {
		return
	}
	if t.list(ctx, p.source); t.unlisted != nil {
		entry.Warnings = append(entry.Warnings, fmt.Sprintf(
			"the default retention is lowered: older messages would be removed from all topics that do not set the same limit; they cannot be listed: %v", t.unlisted))
	}
	for name, topic := range t.topics {
		if !t.planned[name] {
			entry.Removals = append(entry.Removals, p.removals(t, topic, &topic.Spec)...)
		}
	}
	slices.SortFunc(entry.Removals, func(a, b v1alpha1.Removal) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Topic, b.Topic))
	})
}

// removals returns one Removal if a topic would get a lower limit, given its spec after the plan.
func (p *planner) removals(t *target, topic *v1alpha1.Topic, after *v1alpha1.TopicSpec) []v1alpha1.Removal {
	lowered := after.Limits(t.after.Spec.Retention).StricterThan(topic.Spec.Limits(t.before.Spec.Retention))
	if lowered == (v1alpha1.Retention{}) {
		return nil
	}
	r := v1alpha1.Removal{Topic: topic.Name, Retention: lowered}
	for _, partition := range topic.Status.Partitions {
		stored := partition.Next - partition.First
		if stored == 0 {
			continue
		}
		removed := stored - kept(partition, lowered, p.now)
		r.Gaps = r.Gaps || partition.Gaps
		r.Stored += stored
		r.Messages += removed
		r.Bytes += uint64(float64(partition.Bytes) * float64(removed) / float64(stored))
	}
	return []v1alpha1.Removal{r}
}

// kept estimates how many messages of a partition are within some limits; see v1alpha1.Removal.
func kept(p v1alpha1.PartitionStatus, limits v1alpha1.Retention, now time.Time) uint64 {
	stored, share := p.Next-p.First, 1.0
	if limits.Bytes > 0 && p.Bytes > 0 {
		share = min(share, float64(limits.Bytes)/float64(p.Bytes))
	}
	if age := now.Sub(p.Oldest.Time); limits.Age > 0 && !p.Oldest.IsZero() && age > 0 {
		share = min(share, float64(limits.Age)/float64(age))
	}
	n := uint64(share * float64(stored))
	if limits.Messages > 0 {
		n = min(n, uint64(limits.Messages))
	}
	return min(n, stored)
}

func refused(why error) v1alpha1.ObjectPlan {
	return v1alpha1.ObjectPlan{Result: v1alpha1.ResultRefused, Blocked: []string{why.Error()}}
}

// changes compares the parts of two objects that users write.
func changes(oldMeta, newMeta v1alpha1.ObjectMeta, oldSpec, newSpec any) (all []v1alpha1.FieldChange) {
	written := func(m v1alpha1.ObjectMeta, spec any) map[string]any {
		m.Annotations = maps.Clone(m.Annotations)
		delete(m.Annotations, v1alpha1.AnnotationLayout) // the plan's moves say the same
		return map[string]any{"metadata": v1alpha1.ObjectMeta{Name: m.Name, Labels: m.Labels, Annotations: m.Annotations}, "spec": spec}
	}
	for _, c := range manifests.Changes(written(oldMeta, oldSpec), written(newMeta, newSpec)) {
		all = append(all, v1alpha1.FieldChange(c))
	}
	return all
}
