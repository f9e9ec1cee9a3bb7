package nodeapi

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Backend has the methods of apiserver.Backend for topics, consumer groups and messages, and no
// others, so that a controller can embed it. It is safe for concurrent use.
type Backend struct {
	router  *Router
	lists   *Lists
	clients *Clients
	events  *recorder.Recorder
}

// NewBackend returns a Backend that records changes of topics with events.
func NewBackend(router *Router, lists *Lists, clients *Clients, events *recorder.Recorder) *Backend {
	return &Backend{router, lists, clients, events}
}

// Topics implements apiserver.Backend. It returns the topics of one cluster, or of all clusters.
func (b *Backend) Topics(ctx context.Context, cluster string) (v1alpha1.TopicList, error) {
	clusters, err := b.router.clusters.List(cluster)
	if err != nil {
		return v1alpha1.TopicList{}, err
	}
	var items []v1alpha1.Topic
	var version string
	for _, cl := range clusters {
		of, err := b.lists.list(ctx, &cl, b.lists.lister(&cl), requireFresh)
		if err != nil {
			return v1alpha1.TopicList{}, err
		}
		items, version = append(items, of.items...), of.version
	}
	list := v1alpha1.NewList(v1alpha1.KindTopic, items)
	// The version is for starting a watch, and a watch of topics covers only one cluster. So a list
	// of several clusters has no version.
	if len(clusters) == 1 {
		list.Metadata.ResourceVersion = version
	}
	return list, nil
}

// Topic implements apiserver.Backend.
func (b *Backend) Topic(ctx context.Context, cluster, name string) (*v1alpha1.Topic, error) {
	cl, err := b.router.clusters.Pick(cluster)
	if err != nil {
		return nil, err
	}
	t, err := b.topic(ctx, cl, name)
	if err == nil && t.Spec.Compacted() {
		b.router.addProblems(ctx, cl, t)
	}
	return t, err
}

func (b *Backend) topic(ctx context.Context, cl *v1alpha1.Cluster, name string) (*v1alpha1.Topic, error) {
	t := new(v1alpha1.Topic)
	if _, err := b.router.try(ctx, cl, Request{Method: http.MethodGet, Name: name}, t); err != nil {
		return nil, err
	}
	t.TypeMeta = v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindTopic}
	t.Namespace = cl.Name
	return t, nil
}

// PutTopic implements apiserver.Backend. The namespace of the topic selects the cluster.
func (b *Backend) PutTopic(ctx context.Context, cluster string, t *v1alpha1.Topic, dryRun bool) (apiserver.Put, error) {
	return b.putTopic(ctx, cluster, t, false, dryRun)
}

// CreateTopic implements apiserver.Backend. It can report that the topic already exists even though
// this call created it. That happens if a node creates the topic but dies before it answers, and
// the request is then retried on the next node.
func (b *Backend) CreateTopic(ctx context.Context, cluster string, t *v1alpha1.Topic, dryRun bool) (apiserver.Put, error) {
	return b.putTopic(ctx, cluster, t, true, dryRun)
}

func (b *Backend) putTopic(ctx context.Context, cluster string, t *v1alpha1.Topic, create, dryRun bool) (apiserver.Put, error) {
	if t.Namespace != "" {
		if cluster != "" && cluster != t.Namespace {
			return apiserver.Put{}, v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "the topic's namespace is %q, but the request is for cluster %q", t.Namespace, cluster)
		}
		cluster = t.Namespace
	}
	cl, err := b.router.clusters.Pick(cluster)
	if err != nil {
		return apiserver.Put{}, err
	}
	t.Namespace = cl.Name
	old, err := b.topic(ctx, cl, t.Name)
	switch {
	case v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound:
		old = nil
	case err != nil:
		return apiserver.Put{}, err
	case create:
		return apiserver.Put{}, v1alpha1.AlreadyExists(v1alpha1.KindTopic, t.Name)
	}
	result, err := Admit(old, t)
	if err != nil {
		return apiserver.Put{}, err
	}
	warnings := topicWarnings(old, t, cl.Spec.Retention)
	if dryRun {
		return apiserver.Put{Object: t.AsStored(old), Result: string(result), Warnings: warnings}, nil
	}
	// Send only the name, the annotations and the spec. The catalogue sets the other fields.
	body := &v1alpha1.Topic{TypeMeta: t.TypeMeta, ObjectMeta: v1alpha1.ObjectMeta{Name: t.Name, Annotations: t.Annotations}, Spec: t.Spec}
	if !t.Spec.Compacted() && (old == nil || !old.Spec.Compacted()) {
		body.Spec.Compaction = v1alpha1.Compaction{} // nothing to remove, and released nodes refuse the field
	}
	r := Request{Method: http.MethodPut, Name: t.Name, Body: body}
	if create {
		r.Query = url.Values{"create": {"true"}}
	}
	now := new(v1alpha1.Topic)
	header, err := b.router.try(ctx, cl, r, now)
	if err != nil && strings.Contains(err.Error(), "compaction: unknown field") {
		err = v1alpha1.Conflict(v1alpha1.KindTopic, t.Name, `a node runs a release without compaction: upgrade all nodes, then run "wiberctl rollout finish"`)
	}
	if err != nil {
		return apiserver.Put{}, err
	}
	b.lists.Changed(cl)
	now.Namespace = cl.Name
	if said := store.Result(header.Get(v1alpha1.ResultHeader)); slices.Contains([]store.Result{store.Created, store.Configured, store.Unchanged}, said) {
		result = said
	}
	switch result {
	case store.Created:
		b.events.Topic(now, v1alpha1.EventCreated, recorder.TopicChanges(nil, now))
	case store.Configured:
		b.events.Topic(now, v1alpha1.EventConfigured, recorder.TopicChanges(old, now))
	case store.Unchanged:
	}
	return apiserver.Put{Object: now, Result: string(result), Warnings: warnings}, nil
}

// Admit returns the result of putting the topic t, or why it is refused. old is the existing topic,
// or nil.
func Admit(old, t *v1alpha1.Topic) (store.Result, error) {
	after := t.AsStored(old)
	if after.Spec.Compacted() { // it may have settings that t omits
		if errs := after.Spec.Validate(); len(errs) > 0 {
			return "", v1alpha1.Invalid(v1alpha1.KindTopic, t.Name, errs)
		}
	}
	if old == nil {
		return store.Created, Creatable(t)
	}
	if err := checkBase(t, old); err != nil {
		return "", err
	}
	if errs := t.ValidateUpdate(old); len(errs) > 0 {
		return "", v1alpha1.Invalid(v1alpha1.KindTopic, t.Name, errs)
	}
	if old.Spec != after.Spec || !maps.Equal(old.Annotations, after.Annotations) {
		return store.Configured, nil
	}
	return store.Unchanged, nil
}

// SpecWarnings returns warnings about the partitions and the compaction policy that the topic old
// gets when t is applied. For a new topic, old is nil.
func SpecWarnings(old, t *v1alpha1.Topic) (warnings []string) {
	warn := func(format string, args ...any) {
		warnings = append(warnings, "topic "+t.Name+" "+fmt.Sprintf(format, args...))
	}
	after := t.AsStored(old).Spec
	if limits := after.Retention.Finite().Limits(); after.Compaction.Policy == v1alpha1.Compact && len(limits) > 0 &&
		(old == nil || !old.Spec.Compacted() || old.Spec.Retention != after.Retention) {
		warn("has a retention of %s, which does not apply with the compaction policy Compact; to apply it, use CompactAndExpire", strings.Join(limits, ", "))
	}
	if old == nil {
		return warnings
	}
	if t.Spec.Partitions > old.Spec.Partitions {
		stale := ""
		if after.Compacted() {
			stale = "; their old values stay in the old partition, where later values and tombstones do not replace them"
		}
		warn("gets more partitions: new messages of some keys go to other partitions than before%s", stale)
	}
	switch was, policy := old.Spec.Compaction.Policy, t.Spec.Compaction.Policy; {
	case policy == was:
	case was == "" && t.Spec.Compacted():
		warn("gets the compaction policy %s: only the newest message of each key will be kept, and messages without a key will be refused", policy)
	case was == "":
	case policy == "":
		warn("keeps its compaction policy %s, although spec.compaction is omitted; to remove it, set its policy to None", was)
	case policy == v1alpha1.CompactionNone:
		warn("loses its compaction policy %s: all messages will be kept until its retention, or the cluster's, removes them", was)
	case policy == v1alpha1.CompactAndExpire:
		warn("gets the compaction policy %s: its retention will remove even the newest message of a key", policy)
	default:
		warn("gets the compaction policy %s: its retention will no longer apply", policy)
	}
	return warnings
}

// topicWarnings returns warnings about effects of a topic's new spec that the user may not expect.
func topicWarnings(old, t *v1alpha1.Topic, defaults v1alpha1.Retention) []string {
	warnings := SpecWarnings(old, t)
	if old == nil {
		return warnings
	}
	before, after := old.Spec.Limits(defaults), t.AsStored(old).Spec.Limits(defaults)
	if lowered := after.StricterThan(before).Limits(); len(lowered) > 0 {
		warnings = append(warnings, fmt.Sprintf("the retention of topic %s is lowered to %s: older messages will be removed", t.Name, strings.Join(lowered, ", ")))
	}
	return warnings
}

// checkBase returns a Conflict error if the update t was based on something other than old, the
// current topic. That is the case if t has a uid or a resourceVersion, and the value in old is
// different.
func checkBase(t, old *v1alpha1.Topic) error {
	if t.UID != "" && t.UID != old.UID || t.ResourceVersion != "" && t.ResourceVersion != old.ResourceVersion {
		return Modified(t)
	}
	return nil
}

// DeleteTopic implements apiserver.Backend.
func (b *Backend) DeleteTopic(ctx context.Context, cluster, name string, allowDataLoss, dryRun bool) error {
	cl, err := b.router.clusters.Pick(cluster)
	if err != nil {
		return err
	}
	if dryRun {
		t, err := b.topic(ctx, cl, name)
		if err == nil && t.Spec.DeletionPolicy != v1alpha1.DeletionDelete && !allowDataLoss {
			err = v1alpha1.Conflict(v1alpha1.KindTopic, name, "its deletionPolicy is Retain; to delete it with its messages, use --allow-data-loss (?allow-data-loss=true)")
		}
		return err
	}
	r := Request{Method: http.MethodDelete, Name: name}
	if allowDataLoss {
		r.Query = url.Values{"allow-data-loss": {"true"}}
	}
	_, err = b.router.try(ctx, cl, r, nil)
	if err == nil {
		b.lists.Changed(cl)
		b.events.Topic(&v1alpha1.Topic{ObjectMeta: v1alpha1.ObjectMeta{Name: name, Namespace: cl.Name}}, v1alpha1.EventDeleted, "deleted with its messages")
	}
	return err
}

// Creatable checks an object that a client has submitted and that does not exist. It
// returns an error if the object has a uid or a resourceVersion. These fields show that the client
// read the object before it was deleted, so the client may not know about the deletion.
func Creatable(o v1alpha1.Object) error {
	if m := o.Meta(); m.UID != "" || m.ResourceVersion != "" {
		return v1alpha1.Conflict(o.Type().Kind, m.Name, "it has been deleted; to create it again, remove metadata.uid and metadata.resourceVersion")
	}
	return nil
}

// Modified returns the error for an update that was based on an earlier version of an object.
func Modified(o v1alpha1.Object) error {
	return v1alpha1.Conflict(o.Type().Kind, o.Meta().Name, "the object has been modified; get the latest version and try again")
}
