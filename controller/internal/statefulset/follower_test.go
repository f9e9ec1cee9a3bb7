package statefulset

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// world is a StatefulSet, a controller and its nodes. As in the real controller, creating a cluster
// submits nothing, and any later apply does.
type world struct {
	*Follower
	t *testing.T

	replicas int
	readErr  error
	stored   *v1alpha1.Cluster
	putErr   error
	layout   int   // the number of nodes that the cluster wants; 0 before it is formed
	layouts  []int // the accepted layouts
	events   []string
}

// start starts a controller without state. The file has three nodes.
func (w *world) start() *world {
	w.stored = nil
	w.Follower = New(w.t.Context(), Options{Name: "wiber", Controller: w, Events: w, Logger: slog.New(slog.DiscardHandler),
		Replicas: func(context.Context) (int, error) { return w.replicas, w.readErr }})
	w.applyFile(7000)
	return w
}

func (w *world) applyFile(port int) {
	cl := v1alpha1.NewCluster()
	cl.Name, cl.Spec.Replicas = "default", 3
	cl.Spec.NodeTemplate = v1alpha1.NodeTemplate{ID: "wiber-{ordinal}", Host: "wiber-{ordinal}.wiber", Port: port}
	cl.Default()
	if err := errors.Join(w.Apply(cl, w.Put), w.Check()); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) Cluster(name string) (*v1alpha1.Cluster, error) {
	if w.stored == nil {
		return nil, v1alpha1.NotFound(v1alpha1.KindCluster, name)
	}
	return w.stored.Clone(), nil
}

func (w *world) Put(cl *v1alpha1.Cluster) error {
	if err := errors.Join(w.putErr, cl.Validate().Err()); err != nil {
		return err
	}
	if n := len(cl.Spec.Nodes); w.stored != nil && w.layout != 0 && w.layout != n {
		w.layout, w.layouts = n, append(w.layouts, n)
	}
	w.stored = cl.Clone()
	return nil
}

func (w *world) Layout(context.Context, *v1alpha1.Cluster) *nodestatus.Layout {
	if w.layout == 0 {
		return nil
	}
	l := &nodestatus.Layout{Nodes: []nodestatus.LayoutNode{{NodeAddress: nodestatus.NodeAddress{ID: "wiber-9"}, State: nodestatus.Removed}}}
	for i := range w.layout {
		l.Nodes = append(l.Nodes, nodestatus.LayoutNode{NodeAddress: nodestatus.NodeAddress{ID: fmt.Sprint("wiber-", i)}, State: nodestatus.Member})
	}
	return l
}

func (w *world) Normal(_, _, _, format string, args ...any) {
	w.events = append(w.events, fmt.Sprintf(format, args...))
}

func (w *world) Warning(_, _, _, format string, args ...any) {
	w.events = append(w.events, "Warning: "+fmt.Sprintf(format, args...))
}

// expect runs a few steps, and checks the number of nodes in the spec and the layouts since the last call.
func (w *world) expect(nodes int, layouts ...int) {
	w.t.Helper()
	for range 3 {
		w.step(w.t.Context())
	}
	if got := len(w.stored.Spec.Nodes); got != nodes || !slices.Equal(w.layouts, layouts) {
		w.t.Fatalf("the spec has %d nodes after the layouts %v; want %d after %v", got, w.layouts, nodes, layouts)
	}
	w.layouts = nil
}

func (w *world) expectEvents(want ...string) {
	w.t.Helper()
	if !slices.Equal(w.events, want) {
		w.t.Errorf("the events are %q, want %q", w.events, want)
	}
}

func TestClusterFollowsTheCount(t *testing.T) {
	w := (&world{t: t, replicas: 3, layout: 3}).start()
	w.expect(3)
	for _, w.replicas = range []int{5, 1} {
		w.expect(w.replicas, w.replicas)
	}
	w.expectEvents("StatefulSet wiber has replicas: 5", "StatefulSet wiber has replicas: 1")
}

func TestZeroIsIgnored(t *testing.T) {
	w := (&world{t: t, replicas: 5, layout: 5}).start()
	w.replicas = 0
	w.expect(5)
	w.start().expect(5)
	w.replicas = 5
	w.expect(5)
}

func TestFirstStartWithMorePodsThanTheFileLists(t *testing.T) {
	w := (&world{t: t, replicas: 5}).start()
	w.expect(5)
	w.layout = 3
	w.expect(5, 5)
}

func TestCountThatChangedDuringARestartIsFollowed(t *testing.T) {
	(&world{t: t, replicas: 3, layout: 5}).start().expect(3, 3)
}

func TestFileDoesNotScale(t *testing.T) {
	for _, readErr := range []error{nil, errors.New("no route to host")} {
		w := (&world{t: t, replicas: 5, layout: 5, readErr: readErr}).start()
		w.expect(5)
		w.applyFile(8000)
		w.expect(5)
		if n := w.stored.Spec.Nodes[4]; n.Port != 8000 {
			t.Errorf("%+v does not follow the template", n)
		}
	}
}

func TestUserChangeHolds(t *testing.T) {
	for _, steps := range []int{1, 3} { // before and after the follower has seen the layout
		w := (&world{t: t, replicas: 5, layout: 5}).start()
		for range steps {
			w.step(t.Context())
		}
		w.stored.ScaleTemplate(3)
		w.layout = 3
		w.expect(3)
		w.applyFile(8000)
		for _, w.readErr = range []error{errors.New("timeout"), nil} {
			w.expect(3)
		}
		w.replicas = 4
		w.expect(4, 4)
	}
}

func TestProblemsAreReportedOnceAndRetried(t *testing.T) {
	w := (&world{t: t, replicas: 3, layout: 3}).start()
	for _, w.readErr = range []error{errors.New("reset"), errors.New("timeout"), &refusedError{403, "no Role"}, nil} {
		w.expect(3)
	}
	w.replicas = 100
	w.expect(3)
	w.replicas, w.putErr = 5, errors.New("the level is too low")
	w.expect(3)
	w.putErr = nil
	w.expect(5, 5)
	const warning = "Warning: cannot follow StatefulSet wiber: "
	w.expectEvents(warning+"reset", warning+"403 Forbidden: no Role", "StatefulSet wiber has replicas: 3",
		warning+"it has more than 99 replicas", "StatefulSet wiber has replicas: 5", warning+"the level is too low")
}

func TestClusterWithoutThePodsIsLeftAlone(t *testing.T) {
	w := &world{t: t}
	f := New(t.Context(), Options{Name: "wiber", Controller: w, Replicas: func(context.Context) (int, error) { return 5, nil }})
	cl := v1alpha1.NewCluster()
	cl.Name, cl.Spec.Replicas = "default", 3
	cl.Default()
	if err := f.Apply(cl, w.Put); err != nil || len(w.stored.Spec.Nodes) != 3 || f.Check() == nil {
		t.Errorf("Apply returns %v and stores %+v; Check returns %v", err, w.stored, f.Check())
	}
}
