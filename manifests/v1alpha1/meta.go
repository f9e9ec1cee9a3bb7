package v1alpha1

import (
	"maps"
	"strings"
)

// Group and Version identify this API. APIVersion combines them into the value of a manifest's
// apiVersion field.
const (
	Group      = "wiber.dev"
	Version    = "v1alpha1"
	APIVersion = Group + "/" + Version
)

// The kinds of this API.
const (
	KindCluster = "Cluster"
	KindNode    = "Node"
	KindTopic   = "Topic"
	KindEvent   = "Event"
	KindGroup   = "Group" // a consumer group
	KindFault   = "Fault"
)

// AnnotationCreatedBy is set to CreatedByPublish on topics that were created by a publish.
const (
	AnnotationCreatedBy = Group + "/created-by"
	CreatedByPublish    = "publish"
)

// AnnotationRestoring marks a topic that "wiberctl restore" has not finished restoring. The value
// of the annotation is the id of the backup. While the annotation is set, the topic accepts only
// restored messages. To remove the annotation, update the topic with an empty value for it.
const AnnotationRestoring = Group + "/restoring"

// ResultHeader is the response header that says whether a PUT created the object, configured it or
// left it unchanged.
const ResultHeader = "Wiber-Result"

// ExitNoRestart is the exit code of a node that must not be restarted until the user acts. For
// example, its data folder may be damaged or erased, or may have been created with different
// immutable settings. This code takes precedence over the restart policy.
const ExitNoRestart = 78

// TypeMeta has the kind and API version of an object.
type TypeMeta struct {
	// APIVersion is wiber.dev/v1alpha1.
	APIVersion string `json:"apiVersion,omitempty"`
	// Kind is the kind of the object, such as Cluster or Topic.
	Kind string `json:"kind,omitempty"`
}

// Type returns t. It implements Object.
func (t *TypeMeta) Type() *TypeMeta { return t }

// ObjectMeta is the metadata of all objects. Users set name, namespace, labels and
// annotations; the controller sets the rest.
type ObjectMeta struct {
	// Name is the name of the cluster or topic, or the id of the node.
	Name string `json:"name,omitempty"`
	// Namespace is the name of the cluster to which a Node, Topic, Fault or Event belongs. A
	// Cluster has none.
	Namespace string `json:"namespace,omitempty"`
	// UID distinguishes the object from others that had the same name.
	UID string `json:"uid,omitempty"`
	// Generation is incremented with every change of the spec.
	Generation int64 `json:"generation,omitempty"`
	// ResourceVersion changes with every change of the object. Clients may only compare it for
	// equality. An update that carries an old version is rejected if the spec has changed since
	// that version. A watch can be started at a version, to get the changes after it. That version
	// comes from a list, or from a bookmark event of an earlier watch.
	ResourceVersion string `json:"resourceVersion,omitempty"`
	// CreationTimestamp is when the controller first saved the object.
	CreationTimestamp Time `json:"creationTimestamp,omitzero"`
	// Labels and Annotations have no effect of their own, except for annotations that begin with
	// wiber.dev/. "wiberctl get -l" selects by labels. Topics have no labels.
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
	// DeletionTimestamp is set while the object is being deleted.
	DeletionTimestamp *Time `json:"deletionTimestamp,omitempty"`
}

// Meta returns m. It implements Object.
func (m *ObjectMeta) Meta() *ObjectMeta { return m }

func (m ObjectMeta) clone() ObjectMeta {
	m.Labels = maps.Clone(m.Labels)
	m.Annotations = maps.Clone(m.Annotations)
	m.DeletionTimestamp = clonePointer(m.DeletionTimestamp)
	return m
}

// Object is any object of this API: *Cluster, *Node, *Topic, *ConsumerGroup, *Fault or *Event.
type Object interface {
	Type() *TypeMeta
	Meta() *ObjectMeta
}

// ListMeta is the metadata of a list.
type ListMeta struct {
	ResourceVersion string `json:"resourceVersion,omitempty"`
}

// List is a list of objects of one kind in the API. Create it with NewList, so that an empty
// list is encoded as [] and not as null.
type List[T any] struct {
	TypeMeta `json:",inline"`
	Metadata ListMeta `json:"metadata,omitzero"`
	Items    []T      `json:"items"`
}

// The types for lists of clusters, nodes, topics and events.
type (
	ClusterList = List[Cluster]
	NodeList    = List[Node]
	TopicList   = List[Topic]
	EventList   = List[Event]
)

// NewList returns a list of items of the given kind, such as a NodeList for KindNode. It does not
// copy items.
func NewList[T any](kind string, items []T) List[T] {
	if items == nil {
		items = []T{}
	}
	return List[T]{TypeMeta: TypeMeta{APIVersion: APIVersion, Kind: kind + "List"}, Items: items}
}

// Resource returns the name that URLs and messages use for a kind. It is the lower-case plural, for
// example "nodes" for "Node".
func Resource(kind string) string { return strings.ToLower(kind) + "s" }

// KindOf returns the kind that a word names, such as KindNode for "node" or "nodes". It ignores
// case. ok is false unless the kind is Cluster, Node, Topic or Fault.
func KindOf(word string) (kind string, ok bool) {
	word = strings.ToLower(word)
	for _, kind := range []string{KindCluster, KindNode, KindTopic, KindFault} {
		if word == strings.ToLower(kind) || word == Resource(kind) {
			return kind, true
		}
	}
	return "", false
}

func clonePointer[T any](p *T) *T {
	if p == nil {
		return nil
	}
	v := *p
	return &v
}
