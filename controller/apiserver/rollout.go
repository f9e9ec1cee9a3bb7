package apiserver

import (
	"context"
	"net/http"
	"strconv"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

// RolloutPath is the path of a cluster's rollout. The history and the commands are below it.
const RolloutPath = "/cluster/rollout"

// The commands that change a rollout.
const (
	RolloutPause   = "pause"
	RolloutResume  = "resume"
	RolloutRestart = "restart"
	RolloutUndo    = "undo"
)

// RolloutRequest is a command for the rollout of a cluster.
type RolloutRequest struct {
	Command string
	// ToRevision is the revision that an undo restores. 0 means the previous one.
	ToRevision int64
	DryRun     bool
}

// Rollouts is the part of a Backend that manages rollouts. It is optional.
type Rollouts interface {
	// Revisions returns a cluster and its history.
	Revisions(cluster string) (*v1alpha1.Cluster, v1alpha1.RevisionList, error)
	// Rollout changes a cluster, and returns without waiting for its nodes.
	Rollout(ctx context.Context, cluster string, r RolloutRequest) (Put, error)
}

func (s *Server) routeRollout(mux *web.Mux) {
	mux.Route(RolloutPath, web.Get(reading(func(r *http.Request) (any, error) {
		cl, _, err := s.revisions(r)
		return cl, err
	})).For(access.NeedAny))
	mux.Route(RolloutPath+"/history", web.Get(reading(func(r *http.Request) (any, error) {
		_, list, err := s.revisions(r)
		return list, err
	})).For(access.NeedAny))
	for _, command := range []string{RolloutPause, RolloutResume, RolloutRestart} {
		mux.Route(RolloutPath+"/"+command, web.Post(s.rollout(command), "dryRun"))
	}
	mux.Route(RolloutPath+"/"+RolloutUndo, web.Post(s.rollout(RolloutUndo), "dryRun", "to-revision"))
}

func (s *Server) rollouts() (Rollouts, error) {
	if back, ok := s.back.(Rollouts); ok {
		return back, nil
	}
	return nil, v1alpha1.NewStatus(v1alpha1.ReasonNotFound, "this server does not support rollouts")
}

func (s *Server) revisions(r *http.Request) (*v1alpha1.Cluster, v1alpha1.RevisionList, error) {
	back, err := s.rollouts()
	if err != nil {
		return nil, v1alpha1.RevisionList{}, err
	}
	return back.Revisions(cluster(r))
}

func (s *Server) rollout(command string) web.Handler {
	return func(w http.ResponseWriter, r *http.Request) (err error) {
		request := RolloutRequest{Command: command}
		if request.DryRun, err = dryRun(r); err != nil {
			return err
		}
		if q := r.URL.Query(); q.Has("to-revision") {
			request.ToRevision, err = strconv.ParseInt(q.Get("to-revision"), 10, 64)
			if err != nil || request.ToRevision < 0 {
				return badRequest("to-revision=%q is not the number of a revision", q.Get("to-revision"))
			}
		}
		back, err := s.rollouts()
		if err != nil {
			return err
		}
		put, err := back.Rollout(r.Context(), cluster(r), request)
		if err != nil {
			return err
		}
		s.warnUnsaved(w)
		warn(w, put.Warnings)
		w.Header().Set(v1alpha1.ResultHeader, put.Result)
		return web.WriteJSON(w, http.StatusOK, put.Object)
	}
}
