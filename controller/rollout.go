package controller

import (
	"context"
	"fmt"
	"maps"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/revision"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// installPrograms copies the controller's program into the state folder, and removes the earlier ones
// that no node runs and no undo needs.
func installPrograms(o Options, st *store.Store) (revision.Programs, error) {
	if o.Temporary {
		return revision.Programs{Own: o.Executable}, nil
	}
	clusters, _, err := store.List[v1alpha1.Cluster](st, v1alpha1.KindCluster, "")
	if err != nil {
		return revision.Programs{}, err
	}
	var keep []string
	for _, cl := range clusters {
		history, err := st.Revisions(cl.Name)
		if err != nil {
			return revision.Programs{}, err
		}
		nodes := cl.AllNodes()
		runs := make([]store.Run, len(nodes))
		for i, n := range nodes {
			if runs[i], err = st.Run(cl.Name, n.ID); err != nil {
				return revision.Programs{}, err
			}
		}
		keep = append(keep, revision.Needed(history, runs)...)
	}
	own, err := datadir.Install(o.Executable, o.State, keep...)
	if err != nil {
		o.Logger.Warn("cannot copy the program into the state folder; nodes run the original file", "path", o.Executable, "err", err)
		own = o.Executable
	}
	return revision.Programs{Own: own, Others: datadir.Installed(o.State, keep)}, nil
}

// Revisions implements apiserver.Rollouts.
func (c *Controller) Revisions(cluster string) (*v1alpha1.Cluster, v1alpha1.RevisionList, error) {
	cl, err := c.pick(cluster)
	if err != nil {
		return nil, v1alpha1.RevisionList{}, err
	}
	history, err := rollouts{c}.history(cl)
	return cl, revision.List(history), err
}

// Rollout implements apiserver.Rollouts.
func (c *Controller) Rollout(ctx context.Context, cluster string, request apiserver.RolloutRequest) (put apiserver.Put, err error) {
	cl, err := c.pick(cluster)
	if err != nil {
		return put, err
	}
	if c.o.File != nil && !c.ownsAny(cl) {
		return put, v1alpha1.Conflict(v1alpha1.KindCluster, cl.Name, fmt.Sprintf("this controller only observes the nodes in %s; restart them where they were started, for example with kubectl rollout or systemctl", c.o.File.Name))
	}
	r, level := rollouts{c}, 0
	if request.Command == apiserver.RolloutUndo {
		level = r.level(ctx, cl)
	}
	change := func() (err error) {
		put, err = r.change(cl.Name, request, level)
		return err
	}
	if request.DryRun {
		err = change()
		return put, err
	}
	peers, err := c.share.Change(c.ctx, cl.Name, &cl.Spec, change)
	put.Warnings = append(put.Warnings, peers.Problems()...)
	return put, err
}

// rollouts carries out the commands of "wiberctl rollout". They only change the Cluster object.
type rollouts struct{ c *Controller }

// history returns the revisions up to cl, which its owner may not have recorded yet.
func (r rollouts) history(cl *v1alpha1.Cluster) (store.Revisions, error) {
	history, err := r.c.store.Revisions(cl.Name)
	return revision.Record(history, cl, r.c.programs, r.c.clock.Now()), err
}

// level asks the nodes for the feature level, which may have been raised since their last probe. It
// returns 0 if none reports it.
func (r rollouts) level(ctx context.Context, cl *v1alpha1.Cluster) (level int) {
	levelc := make(chan int)
	for _, n := range cl.Spec.Nodes {
		go func() {
			st, err := r.c.o.nodes.Status(ctx, nodeapi.Address(n, n.HTTPPort))
			if err != nil || st.Cluster != cl.Name {
				st.Level = 0
			}
			levelc <- st.Level
		}()
	}
	for range cl.Spec.Nodes {
		level = max(level, <-levelc)
	}
	return level
}

func (r rollouts) change(name string, request apiserver.RolloutRequest, level int) (put apiserver.Put, err error) {
	c := r.c
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	old, err := c.cluster(name)
	if err != nil {
		return put, err
	}
	if old.DeletionTimestamp != nil {
		return put, v1alpha1.Conflict(v1alpha1.KindCluster, name, "it is being deleted")
	}
	history, err := r.history(old)
	if err != nil {
		return put, err
	}
	history.Level = max(history.Level, level)
	cl := old.Clone()
	switch request.Command {
	case apiserver.RolloutPause:
		err = revision.Pause(cl)
	case apiserver.RolloutResume:
		err = revision.Resume(cl)
	case apiserver.RolloutRestart:
		err = revision.Restart(cl, history, c.clock.Now())
	case apiserver.RolloutUndo:
		put.Warnings, err = revision.Undo(cl, history, request.ToRevision, c.programs)
		put.Warnings = append(put.Warnings, c.retentionWarnings(cl)...)
	}
	put.Object, put.Result = cl, string(store.Unchanged)
	if err != nil || cl.Spec.SettingsHash() == old.Spec.SettingsHash() && maps.Equal(cl.Annotations, old.Annotations) {
		return put, err
	}
	if err := c.admit(cl, old); err != nil {
		return put, err
	}
	state, err := cloneOf(c, name)
	if err != nil {
		return put, err
	}
	nodes, _ := state.Facts(false)
	cl.SetLayoutRequest(nodes.Readdress(&cl.Spec)) // an undo may restore ports
	// A new generation makes clients wait for a new status, and other controllers take the copy.
	put.Result = string(store.Configured)
	if cl.Generation++; request.DryRun {
		return put, nil
	}
	if err := c.store.Replace(cl); err != nil {
		return put, apiError(cl, err)
	}
	c.log.Info("rollout changed", "cluster", name, "command", request.Command, "generation", cl.Generation)
	return put, c.propagate(cl)
}
