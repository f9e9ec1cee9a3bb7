package controller

import (
	"context"
	"errors"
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

// Error codes in the responses of a node: the topic does not exist, the consumer group does not
// exist, and the topic already exists.
const (
	noTopic     = "NO_TOPIC"
	noGroup     = "NO_GROUP"
	topicExists = "ALREADY_EXISTS"
)

// Topics implements apiserver.Backend. It returns the topics of one cluster, or of all clusters.
func (c *Controller) Topics(ctx context.Context, cluster string) (v1alpha1.TopicList, error) {
	clusters, err := c.pickClusters(cluster)
	if err != nil {
		return v1alpha1.TopicList{}, err
	}
	var items []v1alpha1.Topic
	var version string
	for _, cl := range clusters {
		of, err := c.listTopics(ctx, &cl, c.topicLister(&cl), requireFresh)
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
func (c *Controller) Topic(ctx context.Context, cluster, name string) (*v1alpha1.Topic, error) {
	cl, err := c.pick(cluster)
	if err != nil {
		return nil, err
	}
	return c.topic(ctx, cl, name)
}

func (c *Controller) topic(ctx context.Context, cl *v1alpha1.Cluster, name string) (*v1alpha1.Topic, error) {
	t := new(v1alpha1.Topic)
	if _, err := c.tryNodes(ctx, cl, topicRequest{method: http.MethodGet, name: name}, t); err != nil {
		return nil, err
	}
	t.TypeMeta = v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindTopic}
	t.Namespace = cl.Name
	return t, nil
}

// PutTopic implements apiserver.Backend. The namespace of the topic selects the cluster.
func (c *Controller) PutTopic(ctx context.Context, cluster string, t *v1alpha1.Topic, dryRun bool) (apiserver.Put, error) {
	return c.putTopic(ctx, cluster, t, false, dryRun)
}

// CreateTopic implements apiserver.Backend. It can report that the topic already exists even though
// this call created it. That happens if a node creates the topic but dies before it answers, and
// the request is then retried on the next node.
func (c *Controller) CreateTopic(ctx context.Context, cluster string, t *v1alpha1.Topic, dryRun bool) (apiserver.Put, error) {
	return c.putTopic(ctx, cluster, t, true, dryRun)
}

func (c *Controller) putTopic(ctx context.Context, cluster string, t *v1alpha1.Topic, create, dryRun bool) (apiserver.Put, error) {
	if t.Namespace != "" {
		if cluster != "" && cluster != t.Namespace {
			return apiserver.Put{}, v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "the topic's namespace is %q, but the request is for cluster %q", t.Namespace, cluster)
		}
		cluster = t.Namespace
	}
	cl, err := c.pick(cluster)
	if err != nil {
		return apiserver.Put{}, err
	}
	t.Namespace = cl.Name
	old, err := c.topic(ctx, cl, t.Name)
	switch {
	case v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound:
		old, err = nil, creatable(t)
	case err == nil && create:
		err = v1alpha1.AlreadyExists(v1alpha1.KindTopic, t.Name)
	case err == nil:
		err = checkBase(t, old)
	}
	if err != nil {
		return apiserver.Put{}, err
	}
	var warnings []string
	if old != nil {
		if errs := t.ValidateUpdate(old); len(errs) > 0 {
			return apiserver.Put{}, v1alpha1.Invalid(v1alpha1.KindTopic, t.Name, errs)
		}
		warnings = topicWarnings(old, t, cl.Spec.Retention)
	}
	result := topicResult(old, t)
	if dryRun {
		if old != nil && t.Annotations == nil { // a PUT without annotations keeps the existing ones
			t.Annotations = old.Annotations
		}
		return apiserver.Put{Object: t, Result: string(result), Warnings: warnings}, nil
	}
	// Send only the name, the annotations and the spec. The catalogue sets the other fields.
	body := &v1alpha1.Topic{TypeMeta: t.TypeMeta, ObjectMeta: v1alpha1.ObjectMeta{Name: t.Name, Annotations: t.Annotations}, Spec: t.Spec}
	r := topicRequest{method: http.MethodPut, name: t.Name, body: body}
	if create {
		r.query = url.Values{"create": {"true"}}
	}
	now := new(v1alpha1.Topic)
	header, err := c.tryNodes(ctx, cl, r, now)
	if err != nil {
		return apiserver.Put{}, err
	}
	c.topicsChanged(cl)
	now.Namespace = cl.Name
	if said := store.Result(header.Get(v1alpha1.ResultHeader)); slices.Contains([]store.Result{store.Created, store.Configured, store.Unchanged}, said) {
		result = said
	}
	switch result {
	case store.Created:
		c.events.Topic(now, v1alpha1.EventCreated, recorder.TopicChanges(nil, now))
	case store.Configured:
		c.events.Topic(now, v1alpha1.EventConfigured, recorder.TopicChanges(old, now))
	case store.Unchanged:
	}
	return apiserver.Put{Object: now, Result: string(result), Warnings: warnings}, nil
}

// topicWarnings returns warnings about effects of a topic's new spec that the user may not expect.
func topicWarnings(old, t *v1alpha1.Topic, defaults v1alpha1.Retention) (warnings []string) {
	if t.Spec.Partitions > old.Spec.Partitions {
		warnings = append(warnings, fmt.Sprintf("topic %s gets more partitions: new messages of some keys go to other partitions than before", t.Name))
	}
	before, after := old.Spec.Retention.Or(defaults), t.Spec.Retention.Or(defaults)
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
		return apiError(t, store.ErrConflict)
	}
	return nil
}

func topicResult(old, t *v1alpha1.Topic) store.Result {
	switch {
	case old == nil:
		return store.Created
	case old.Spec != t.Spec || t.Annotations != nil && !maps.Equal(old.Annotations, t.Annotations):
		return store.Configured
	}
	return store.Unchanged
}

// DeleteTopic implements apiserver.Backend.
func (c *Controller) DeleteTopic(ctx context.Context, cluster, name string, allowDataLoss, dryRun bool) error {
	cl, err := c.pick(cluster)
	if err != nil {
		return err
	}
	if dryRun {
		t, err := c.topic(ctx, cl, name)
		if err == nil && t.Spec.DeletionPolicy != v1alpha1.DeletionDelete && !allowDataLoss {
			err = v1alpha1.Conflict(v1alpha1.KindTopic, name, "its deletionPolicy is Retain; to delete it with its messages, use --allow-data-loss (?allow-data-loss=true)")
		}
		return err
	}
	r := topicRequest{method: http.MethodDelete, name: name}
	if allowDataLoss {
		r.query = url.Values{"allow-data-loss": {"true"}}
	}
	_, err = c.tryNodes(ctx, cl, r, nil)
	if err == nil {
		c.topicsChanged(cl)
		c.events.Topic(&v1alpha1.Topic{ObjectMeta: v1alpha1.ObjectMeta{Name: name, Namespace: cl.Name}}, v1alpha1.EventDeleted, "deleted with its messages")
	}
	return err
}

// tryNodes sends a request to one node after the other until a node responds. It tries the ready
// nodes first. Retrying is safe because the requests are idempotent. Before it sends the request,
// tryNodes checks with a short timeout that the node responds at all. Otherwise a node that hangs
// would block the request until ctx ends.
func (c *Controller) tryNodes(ctx context.Context, cl *v1alpha1.Cluster, r topicRequest, into any) (http.Header, error) {
	var ready, others []string
	c.mu.Lock()
	for _, spec := range cl.Spec.Nodes {
		n := c.nodeLocked(key{cl.Name, spec.ID})
		switch {
		case n.observed.Ready:
			ready = append(ready, address(spec, spec.HTTPPort))
		case n.observed.Alive:
			others = append(others, address(spec, spec.HTTPPort))
		}
	}
	c.mu.Unlock()
	why := "none of its nodes is running"
	for _, addr := range append(ready, others...) {
		var notReady *notReadyError
		if err := c.o.nodes.Ready(ctx, addr); err != nil && !errors.As(err, &notReady) && ctx.Err() == nil {
			why = briefly(err)
			continue
		}
		header, err := c.o.nodes.Topic(ctx, addr, r, into)
		if err == nil {
			return header, nil
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if ne, ok := errors.AsType[*nodeError](err); ok && ne.final() {
			return nil, topicError(r, ne)
		}
		why = briefly(err)
	}
	return nil, v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "no node of cluster %q is responding: %s", cl.Name, why)
}

// final reports whether every node would return the same error, so that trying another is useless.
// A 404 is final only if its error code says that the topic or the consumer group does not exist.
// Other 404s can come from a node that has not joined its cluster yet.
func (e *nodeError) final() bool {
	switch e.status {
	case http.StatusServiceUnavailable:
		return false
	case http.StatusNotFound:
		return e.code == noTopic || e.code == noGroup
	}
	return true
}

// topicError converts a node's error to an API error.
func topicError(r topicRequest, ne *nodeError) error {
	kind, name := r.kind(), r.name
	about := fmt.Sprintf("%s %q: %s", strings.ToLower(kind), name, ne.message)
	switch ne.status {
	case http.StatusNotFound:
		if r.group && ne.code == noTopic {
			return v1alpha1.NewStatus(v1alpha1.ReasonNotFound, "%s", about)
		}
		return v1alpha1.NotFound(kind, name)
	case http.StatusConflict:
		if ne.code == topicExists {
			return v1alpha1.AlreadyExists(kind, name)
		}
		return v1alpha1.Conflict(kind, name, strings.TrimSpace(ne.message))
	case http.StatusBadRequest:
		return v1alpha1.NewStatus(v1alpha1.ReasonInvalid, "%s", about)
	case http.StatusRequestEntityTooLarge:
		return v1alpha1.NewStatus(v1alpha1.ReasonTooLarge, "%s", about)
	case http.StatusGatewayTimeout:
		return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "%s", about)
	}
	return v1alpha1.NewStatus(v1alpha1.ReasonInternalError, "%s", about)
}
