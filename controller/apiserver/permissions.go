package apiserver

import (
	"encoding/json"
	"slices"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// The controller logs in to nodes as admin, so the nodes hide nothing in their responses. Before
// the controller passes a response on to a client, it must therefore remove everything that this
// client may not see.

// restrict returns the response v without what the client may not see: the topics that the client
// may not read, the events about those topics, and the offsets of consumer groups in them. If v is
// a single event or consumer group that the client may not see, restrict returns an error.
func restrict(client access.Client, v any) (any, error) {
	if client.IsAdmin() {
		return v, nil
	}
	switch v := v.(type) {
	case v1alpha1.TopicList:
		v.Items = keep(v.Items, func(t *v1alpha1.Topic) bool { return client.In(t.Namespace).MayRead(t.Name) })
		return v, nil
	case v1alpha1.EventList:
		v.Items = keep(v.Items, func(e *v1alpha1.Event) bool { return maySee(client, e.Namespace, e.InvolvedObject) })
		return v, nil
	case v1alpha1.GroupList:
		v.Items = keep(v.Items, func(g *v1alpha1.ConsumerGroup) bool { return g.Restrict(client.In(g.Namespace)) })
		return v, nil
	case *v1alpha1.Event:
		if !maySee(client, v.Namespace, v.InvolvedObject) {
			return nil, v1alpha1.NotFound(v1alpha1.KindEvent, v.Name)
		}
	case *v1alpha1.ConsumerGroup:
		if !v.Restrict(client.In(v.Namespace)) {
			return nil, v1alpha1.NewStatus(v1alpha1.ReasonForbidden, "%v", v1alpha1.GroupDenied(client, v.Name))
		}
	}
	return v, nil
}

// keep calls ok with a copy of each item, and returns the copies for which ok returned true. ok may
// modify the copy.
func keep[T any](items []T, ok func(*T) bool) []T {
	kept := []T{}
	for _, item := range items {
		if ok(&item) {
			kept = append(kept, item)
		}
	}
	return kept
}

func maySee(client access.Client, cluster string, o v1alpha1.ObjectReference) bool {
	if o.Kind == v1alpha1.KindTopic {
		return client.In(cluster).MayRead(o.Name)
	}
	return client.In(cluster).May(access.NeedAny, "")
}

// restrictWatch does for the events of a watch what restrict does for a response: it removes those
// that the client may not see. kind is the kind of the watched objects.
func restrictWatch(client access.Client, kind string, events []v1alpha1.WatchEvent) []v1alpha1.WatchEvent {
	if client.IsAdmin() || kind != v1alpha1.KindTopic && kind != v1alpha1.KindEvent {
		return events
	}
	return slices.DeleteFunc(slices.Clone(events), func(e v1alpha1.WatchEvent) bool {
		if e.Type == v1alpha1.WatchBookmark {
			return false
		}
		var o struct {
			Metadata       v1alpha1.ObjectMeta
			InvolvedObject v1alpha1.ObjectReference
		}
		if json.Unmarshal(e.Object, &o) != nil {
			return true
		}
		if kind == v1alpha1.KindTopic {
			o.InvolvedObject = v1alpha1.ObjectReference{Kind: kind, Name: o.Metadata.Name}
		}
		return !maySee(client, o.Metadata.Namespace, o.InvolvedObject)
	})
}

// forwardNeeds has the permission that a client needs for each path that is forwarded to a node. All
// other paths are only for admin, because the controller does not filter the node's responses.
var forwardNeeds = map[string]access.Need{
	"healthz":   access.NeedNothing,
	"readyz":    access.NeedNothing,
	"metrics":   access.NeedNothing,
	"v1/status": access.NeedAny,
}
