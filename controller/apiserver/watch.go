package apiserver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

// bookmarkEvery is how often a watch without changes sends a bookmark (see Bookmark). These writes
// also let the server detect dead connections.
const bookmarkEvery = 20 * time.Second

// WatchOptions say what is watched.
type WatchOptions struct {
	Kind string
	// Cluster and Name, if not empty, restrict the watch to that cluster and object name.
	Cluster, Name string
	// Object is for a watch of Event objects. If Object.Kind is set, only the events about that
	// object are watched.
	Object v1alpha1.ObjectReference
	// Version is the resourceVersion to continue from. If it is empty, the watch begins with all
	// existing objects, followed by a bookmark (see Bookmark).
	Version string
}

// A Watch delivers the changes of objects that happen after some resourceVersion. It is not safe
// for concurrent use and need not be closed.
type Watch interface {
	// Next waits until there is at least one event, or until ctx ends. Any error other than
	// ctx.Err() ends the watch. Such an error may be a *v1alpha1.Status, which is meant for the
	// client.
	Next(ctx context.Context) ([]v1alpha1.WatchEvent, error)
	// Version is the version up to which Next has returned all changes.
	Version() string
}

// watchable returns the handler for a path that serves objects of one kind. A plain GET responds
// with the result of list. With watch=1, the handler watches the objects instead. Any client that
// has a permission for at least one topic may use the path, because the response contains only what
// the client may see.
func (s *Server) watchable(kind string, list func(*http.Request) (any, error), params ...string) web.Methods {
	return web.Get(func(w http.ResponseWriter, r *http.Request) error {
		watch, err := web.Flag(r, "watch")
		if err != nil {
			return err
		}
		if !watch {
			if r.URL.Query().Has("resourceVersion") || web.IsWebSocket(r) {
				return badRequest("resourceVersion and WebSockets require watch=1")
			}
			return reading(list)(w, r)
		}
		o := WatchOptions{Kind: kind, Cluster: cluster(r), Name: r.PathValue("name"), Version: r.URL.Query().Get("resourceVersion")}
		if o.Version == "0" {
			o.Version = "" // as in Kubernetes, 0 means that the watch may start at any version
		}
		if o.Object, err = involved(r); err != nil {
			return err
		}
		return s.watch(w, r, o)
	}, append(params, "watch", "resourceVersion")...).For(access.NeedAny)
}

// watch sends changes until the client disconnects, the controller shuts down, or the watch ends.
func (s *Server) watch(w http.ResponseWriter, r *http.Request, o WatchOptions) error {
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	watch, err := s.back.Watch(ctx, o)
	cancel()
	if err != nil {
		return err
	}
	return s.stream(w, r, "application/x-ndjson", func(st *web.Stream) (code int, reason string) {
		for st.Context().Err() == nil {
			ctx, cancel := context.WithTimeout(st.Context(), bookmarkEvery)
			events, err := watch.Next(ctx)
			cancel()
			switch {
			case st.Context().Err() != nil && err != nil:
				continue
			case errors.Is(err, context.DeadlineExceeded):
				events = []v1alpha1.WatchEvent{Bookmark(o.Kind, watch.Version())}
			case err != nil:
				status := s.statusOf(r, err)
				_ = sendEvents(st, v1alpha1.WatchEvent{Type: v1alpha1.WatchError, Object: mustJSON(status)})
				return websocket.CloseTryAgainLater, status.Message
			}
			if sendEvents(st, restrictWatch(access.ClientOf(r), o.Kind, events)...) != nil {
				return websocket.ClosePolicyViolation, "too slow"
			}
		}
		if errors.Is(context.Cause(r.Context()), access.ErrRevoked) {
			return websocket.CloseGoingAway, access.ErrRevoked.Error()
		}
		return websocket.CloseGoingAway, "the controller is shutting down"
	})
}

// sendEvents sends each event as a line of an HTTP response, or as a frame if st is a WebSocket.
func sendEvents(st *web.Stream, events ...v1alpha1.WatchEvent) error {
	var lines bytes.Buffer
	for _, e := range events {
		if st.Frames() {
			if err := st.Send(mustJSON(e)); err != nil {
				return err
			}
			continue
		}
		lines.Write(mustJSON(e))
		lines.WriteByte('\n')
	}
	if st.Frames() {
		return nil
	}
	return st.Send(lines.Bytes())
}

// Bookmark returns a watch event that reports no change. It only tells the client that all changes
// up to this version have been sent.
func Bookmark(kind, version string) v1alpha1.WatchEvent {
	type object struct {
		v1alpha1.TypeMeta
		Metadata v1alpha1.ObjectMeta `json:"metadata"`
	}
	return v1alpha1.WatchEvent{Type: v1alpha1.WatchBookmark, Object: mustJSON(object{
		v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: kind},
		v1alpha1.ObjectMeta{ResourceVersion: version},
	})}
}

func mustJSON(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // our own types can always be encoded
	}
	return b
}
