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

// bookmarkEvery is the interval of bookmarks on a watch without changes. Sending them also detects
// dead connections.
const bookmarkEvery = 20 * time.Second

// WatchOptions say what is watched.
type WatchOptions struct {
	Kind string
	// Cluster and Name, if not empty, restrict the watch to that cluster and object name.
	Cluster, Name string
	// Object, if it has a kind, selects the events of one object.
	Object v1alpha1.ObjectReference
	// Version is the resourceVersion to continue from. If it is empty, the watch begins with all
	// existing objects and a bookmark.
	Version string
}

// Watch returns the changes after a version. It is not safe for concurrent use and need not be
// closed.
type Watch interface {
	// Next waits for at least one event, or until ctx ends. An error other than ctx.Err() ends the
	// watch; it may be a *v1alpha1.Status.
	Next(ctx context.Context) ([]v1alpha1.WatchEvent, error)
	// Version is the version up to which Next has returned all changes.
	Version() string
}

// watchable returns the methods of a path that lists objects of a kind, or watches them with
// watch=1. A client with a permission for any one topic may use the path, because the response
// contains only what the client may see.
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
			o.Version = "" // as in Kubernetes: any version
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

// sendEvents sends each event as a line or as a frame.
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

// Bookmark returns the event that marks the version up to which all changes were sent.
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
