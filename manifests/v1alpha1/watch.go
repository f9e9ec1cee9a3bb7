package v1alpha1

import "encoding/json"

// WatchEvent is one line in the response to a watch request. It usually reports that an object has
// changed.
type WatchEvent struct {
	Type WatchType `json:"type"`
	// Object is the object after the change. If the object was deleted, it is its last state. For
	// WatchBookmark, it is an object that has only a resourceVersion. For WatchError, it is a Status.
	Object json.RawMessage `json:"object"`
}

// WatchType is the type of a WatchEvent.
type WatchType string

// The types of a WatchEvent.
const (
	WatchAdded    WatchType = "ADDED"
	WatchModified WatchType = "MODIFIED"
	WatchDeleted  WatchType = "DELETED"
	// WatchBookmark tells the client that all changes up to the resourceVersion in Object have been
	// sent. A later watch can continue from that resourceVersion.
	WatchBookmark WatchType = "BOOKMARK"
	// WatchError is the last event of a watch that cannot continue.
	WatchError WatchType = "ERROR"
)
