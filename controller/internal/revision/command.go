package revision

import (
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// The commands of "wiberctl rollout" change a Cluster object, which the caller then stores. Their
// errors are meant for the client.

// Pause pauses the cluster's rollouts.
func Pause(cl *v1alpha1.Cluster) error {
	if cl.IsPaused() {
		return conflict(cl, "it is already paused")
	}
	cl.SetAnnotation(v1alpha1.AnnotationPaused, "true")
	return nil
}

// Resume ends a pause.
func Resume(cl *v1alpha1.Cluster) error {
	if !cl.IsPaused() {
		return conflict(cl, "it is not paused")
	}
	cl.SetAnnotation(v1alpha1.AnnotationPaused, "")
	return nil
}

// Restart gives the cluster a new restart token. Tokens increase even if the clock does not, so that
// a restart never returns to an earlier revision.
func Restart(cl *v1alpha1.Cluster, h store.Revisions, now time.Time) error {
	if cl.IsPaused() {
		return conflict(cl, `cannot restart a paused cluster; run "wiberctl rollout resume" first`)
	}
	for _, r := range h.Items {
		if at, err := time.Parse(time.RFC3339Nano, r.RestartedAt); err == nil && !now.After(at) {
			now = at.Add(time.Nanosecond)
		}
	}
	cl.SetAnnotation(v1alpha1.AnnotationRestartedAt, now.UTC().Format(time.RFC3339Nano))
	cl.SetAnnotation(v1alpha1.AnnotationRolledBack, "")
	return nil
}

// Undo restores the revision with the given number, or the previous one if the number is 0. cl must
// be the current revision of h. If that is the requested one, cl stays as it is.
func Undo(cl *v1alpha1.Cluster, h store.Revisions, number int64, programs Programs) (warnings []string, err error) {
	i := len(h.Items) - 2
	if number != 0 {
		i = slices.IndexFunc(h.Items, func(r store.Revision) bool { return r.Number == number })
	}
	switch {
	case i < 0 && number == 0:
		return nil, conflict(cl, "no rollout history found: it has only one revision")
	case i < 0:
		return nil, v1alpha1.NewStatus(v1alpha1.ReasonNotFound, `unable to find specified revision %d in history; see "wiberctl rollout history"`, number)
	case i == len(h.Items)-1:
		return nil, nil
	}
	to := h.Items[i]
	spec := restored(&cl.Spec, &to.Spec)
	rolledBack := "true"
	if why := unusable(to, h, programs); why != "" {
		if spec.SettingsHash() == cl.Spec.SettingsHash() {
			return nil, conflict(cl, fmt.Sprintf("revision %d differs only in its program, and %s", to.Number, why))
		}
		warnings, rolledBack = []string{fmt.Sprintf("restores the settings of revision %d, but not its program: %s", to.Number, why)}, ""
	} else if to.Program != "" && to.Program != programs.own() {
		warnings = []string{fmt.Sprintf(`the nodes get the earlier program %s, and keep it until the next "wiberctl rollout restart"`, to.Program)}
	}
	if cl.IsPaused() {
		warnings = append(warnings, `the rollout is paused; run "wiberctl rollout resume" to restart the running nodes`)
	}
	cl.Spec = spec
	cl.SetAnnotation(v1alpha1.AnnotationRestartedAt, to.RestartedAt)
	cl.SetAnnotation(v1alpha1.AnnotationRolledBack, rolledBack)
	return warnings, nil
}

// unusable says why nodes cannot return to the program of a revision, or returns "".
func unusable(r store.Revision, h store.Revisions, programs Programs) string {
	switch {
	case r.Program == "" || r.Program == programs.own():
		return ""
	case r.MaxLevel != 0 && r.MaxLevel < h.Level:
		return fmt.Sprintf("that program does not support the cluster's feature level %d", h.Level)
	case !programs.has(r.Program):
		return "the controller no longer has that program"
	}
	return ""
}

func undoCause(to store.Revision) string {
	return fmt.Sprintf("rollout undo to revision %d", to.Number)
}

func conflict(cl *v1alpha1.Cluster, why string) error {
	return v1alpha1.Conflict(v1alpha1.KindCluster, cl.Name, why)
}
