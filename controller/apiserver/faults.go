package apiserver

import (
	"context"
	"net/http"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

// faultTimeout limits a change of a fault. It is longer than a fault may wait for a node that does not
// respond, including the end of the node's lease.
const faultTimeout = 30 * time.Second

// injector is a Backend that has faults. Its Watch must support them too.
type injector interface {
	// Faults returns the faults of one cluster, or of all.
	Faults(cluster string) (v1alpha1.FaultList, error)
	Fault(cluster, name string) (*v1alpha1.Fault, error)
	// PutFault starts a fault, and returns when the running nodes have confirmed it.
	PutFault(ctx context.Context, cluster string, f *v1alpha1.Fault, create, dryRun bool) (Put, error)
	// DeleteFaults deletes one fault, or all of the cluster if name is empty, and returns when they
	// have healed.
	DeleteFaults(ctx context.Context, cluster, name string, dryRun bool) ([]v1alpha1.Fault, error)
}

// faultRoutes serves the faults of a backend.
type faultRoutes struct {
	*Server
	faults injector
}

func (s *Server) routeFaults(mux *web.Mux) {
	back, ok := s.back.(injector)
	if !ok {
		return
	}
	f := faultRoutes{s, back}
	remove := web.Method{Do: f.delete, Params: []string{"dryRun"}}

	all := s.watchable(v1alpha1.KindFault, func(r *http.Request) (any, error) { return back.Faults(cluster(r)) }).For(access.NeedAdmin)
	all[http.MethodDelete] = remove
	mux.Route(apiPrefix+"faults", all)

	one := s.watchable(v1alpha1.KindFault, func(r *http.Request) (any, error) { return back.Fault(cluster(r), r.PathValue("name")) }).For(access.NeedAdmin)
	one[http.MethodPut] = web.Method{Do: f.start, Params: []string{"dryRun", "create"}, Body: true}
	one[http.MethodDelete] = remove
	mux.Route(apiPrefix+"faults/{name}", one)
}

func (f faultRoutes) start(w http.ResponseWriter, r *http.Request) error {
	create, err := web.Flag(r, "create")
	if err != nil {
		return err
	}
	return f.put(w, r, v1alpha1.KindFault, func(o v1alpha1.Object, dry bool) (Put, error) {
		web.AllowTime(w, faultTimeout)
		ctx, cancel := context.WithTimeout(r.Context(), faultTimeout)
		defer cancel()
		return f.faults.PutFault(ctx, cluster(r), o.(*v1alpha1.Fault), create, dry)
	})
}

// delete responds with what it has deleted, because the final hits are not available afterwards.
func (f faultRoutes) delete(w http.ResponseWriter, r *http.Request) error {
	dry, err := dryRun(r)
	if err != nil {
		return err
	}
	web.AllowTime(w, faultTimeout)
	ctx, cancel := context.WithTimeout(r.Context(), faultTimeout)
	defer cancel()
	name := r.PathValue("name")
	deleted, err := f.faults.DeleteFaults(ctx, cluster(r), name, dry)
	switch {
	case err != nil:
		return err
	case name != "":
		return web.WriteJSON(w, http.StatusOK, deleted[0])
	}
	return web.WriteJSON(w, http.StatusOK, v1alpha1.NewList(v1alpha1.KindFault, deleted))
}
