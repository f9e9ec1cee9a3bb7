package recorder

import (
	"errors"
	"fmt"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// About returns an event about a node, or about the cluster if node is empty.
func About(cluster, node string, kind v1alpha1.EventType, reason, message string) v1alpha1.Event {
	e := v1alpha1.Event{EventType: kind, Reason: reason, Message: message, Source: v1alpha1.EventSource{Component: v1alpha1.SourceController}}
	e.Namespace = cluster
	e.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindNode, Namespace: cluster, Name: node}
	if node == "" {
		e.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindCluster, Name: cluster}
	}
	return e
}

// Normal records an event that requires no action. It is about a node, or about the cluster if node
// is empty.
func (r *Recorder) Normal(cluster, node, reason, format string, args ...any) {
	r.Record(About(cluster, node, v1alpha1.EventNormal, reason, fmt.Sprintf(format, args...)))
}

// Warning is like Normal, for an event that may require an action.
func (r *Recorder) Warning(cluster, node, reason, format string, args ...any) {
	r.Record(About(cluster, node, v1alpha1.EventWarning, reason, fmt.Sprintf(format, args...)))
}

// Topic records a normal event about a topic.
func (r *Recorder) Topic(t *v1alpha1.Topic, reason, message string) {
	e := About(t.Namespace, "", v1alpha1.EventNormal, reason, message)
	e.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindTopic, Namespace: t.Namespace, Name: t.Name, UID: t.UID}
	r.Record(e)
}

// Event returns the named event. If cluster is empty, it searches the events of all clusters.
func (r *Recorder) Event(cluster, name string) (*v1alpha1.Event, error) {
	r.Flush()
	if cluster != "" {
		e, err := r.store.Event(cluster, name)
		if errors.Is(err, store.ErrNotFound) {
			return nil, v1alpha1.NotFound(v1alpha1.KindEvent, name)
		}
		return e, err
	}
	items, _, err := r.store.Events("")
	if err != nil {
		return nil, err
	}
	for i := range items {
		if items[i].Name == name { // names are unique across clusters
			return &items[i], nil
		}
	}
	return nil, v1alpha1.NotFound(v1alpha1.KindEvent, name)
}
