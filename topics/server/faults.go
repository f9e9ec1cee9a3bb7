package server

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// faultTable is a Process that accepts faults.
type faultTable interface {
	PutFault(uid string, f *v1alpha1.Fault) (v1alpha1.FaultStatus, error)
	DeleteFault(uid string) (v1alpha1.FaultStatus, error)
}

const faultsPath = "/v1/faults/"

func routeFaults(mux *web.Mux, table faultTable) {
	handler := func(do func(uid string, w http.ResponseWriter, r *http.Request) (v1alpha1.FaultStatus, error)) web.Handler {
		return func(w http.ResponseWriter, r *http.Request) error {
			uid := r.PathValue("uid")
			if err := v1alpha1.CheckName(v1alpha1.KindFault, uid); err != nil {
				return wire.Errorf(wire.Syntax, "uid: %v", err)
			}
			status, err := do(uid, w, r)
			if err != nil {
				return err
			}
			return web.WriteJSON(w, http.StatusOK, status)
		}
	}
	put := handler(func(uid string, w http.ResponseWriter, r *http.Request) (v1alpha1.FaultStatus, error) {
		var f v1alpha1.Fault
		body := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody))
		body.DisallowUnknownFields()
		if err := body.Decode(&f); err != nil {
			return v1alpha1.FaultStatus{}, wire.Errorf(wire.Syntax, "the body is not a Fault in JSON: %v", err)
		}
		return table.PutFault(uid, &f)
	})
	remove := handler(func(uid string, _ http.ResponseWriter, _ *http.Request) (v1alpha1.FaultStatus, error) {
		return table.DeleteFault(uid)
	})
	mux.Route(faultsPath+"{uid}", web.Methods{http.MethodPut: {Do: put, Body: true}, http.MethodDelete: {Do: remove}})
}

// faultHooks apply injected faults; see member/internal/fault.
type faultHooks interface {
	AwaitResume(ctx context.Context) error
	BeforeResponse(request v1alpha1.FaultRequest, topics []string, since time.Duration) (hold func(context.Context) bool)
}

// faultsOf returns nil unless the node allows faults.
func faultsOf(b Backend) (hooks faultHooks) {
	if node, ok := b.(interface{ FaultHooks() any }); ok {
		hooks, _ = node.FaultHooks().(faultHooks)
	}
	return hooks
}

// awaitResume waits while the node is paused.
func (s *session) awaitResume() error {
	if s.srv.faults == nil {
		return nil
	}
	return s.srv.faults.AwaitResume(s.ctx)
}

// holdAck waits if a fault delays the acknowledgement of a publish, and closes the session if one
// drops it. It leaves HTTP publishes to heldResponse, because the node's own client would retry them.
func (s *session) holdAck(r *reply) {
	if r.pub == nil || r.err != nil || r.pub.noack || s.inside || s.ctx.Err() != nil {
		return
	}
	hold := s.srv.faults.BeforeResponse(v1alpha1.RequestProduce, []string{r.pub.topic.Name}, r.pub.since)
	if hold == nil {
		return
	}
	if len(s.out) > 0 && s.flush() != nil || !hold(s.ctx) { // the fault does not affect earlier replies
		s.close()
	}
}

// withFaults applies faults to the requests for topics, groups and messages. The other paths describe
// or control the node, and are served even while it is paused.
func (s *Server) withFaults(next http.Handler) http.Handler {
	if s.faults == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimPrefix(r.URL.Path, "/v1")
		if (strings.HasPrefix(path, "/topics") || strings.HasPrefix(path, "/groups")) && s.faults.AwaitResume(r.Context()) != nil {
			panic(http.ErrAbortHandler)
		}
		if rest, ok := strings.CutPrefix(r.URL.Path, "/topics/"); ok && r.Method == http.MethodPost {
			topic, _, _ := strings.Cut(rest, "/")
			since, control := s.clock.Mono(), http.NewResponseController(w)
			w = &heldResponse{w, func() {
				if hold := s.faults.BeforeResponse(v1alpha1.RequestProduce, []string{topic}, since); hold != nil {
					_ = control.SetWriteDeadline(time.Time{}) // the delay may be longer
					if !hold(r.Context()) {
						panic(http.ErrAbortHandler)
					}
					web.AllowTime(w, changeWithin)
				}
			}}
		}
		next.ServeHTTP(w, r)
	})
}

// heldResponse calls hold before it begins a successful response.
type heldResponse struct {
	http.ResponseWriter
	hold func() // nil once the response has begun
}

func (h *heldResponse) WriteHeader(status int) {
	hold := h.hold
	if h.hold = nil; hold != nil && status == http.StatusOK {
		hold()
	}
	h.ResponseWriter.WriteHeader(status)
}

func (h *heldResponse) Write(p []byte) (int, error) {
	if h.hold != nil {
		h.WriteHeader(http.StatusOK)
	}
	return h.ResponseWriter.Write(p)
}

// Unwrap is for http.ResponseController.
func (h *heldResponse) Unwrap() http.ResponseWriter { return h.ResponseWriter }
