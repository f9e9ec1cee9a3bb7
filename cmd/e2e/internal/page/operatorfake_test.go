package page

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// markup is part of texts that users can influence. The page must show it as it is.
const markup = "<b>x</b>"

// fakeOperator is the manifest and the rollout of the fake controller's clusters. fakeController.mu
// guards it.
type fakeOperator struct {
	spec       v1alpha1.ClusterSpec
	otherSpecs map[string]v1alpha1.ClusterSpec // by name, for the clusters that do not have spec
	generation int64
	unobserved int64 // how many generations the condition Ready is behind
	rollout    v1alpha1.RolloutStatus
	conditions []object // all but Ready
	voters     int      // 0 if all nodes of the spec vote, and no others
	unsafe     string   // the reason for refusing any change of the nodes, or empty
}

func newFakeOperator(nodes int) fakeOperator {
	c := v1alpha1.NewCluster()
	c.Spec.Replicas, c.Spec.DataRoot = nodes, "/data"
	c.Default()
	return fakeOperator{
		spec: c.Spec, otherSpecs: map[string]v1alpha1.ClusterSpec{}, generation: 1,
		rollout: v1alpha1.RolloutStatus{Revision: 2, Phase: v1alpha1.RolloutComplete, Updated: nodes, Total: nodes},
	}
}

// update changes the clusters, and sends them to the pages that are watching.
func (f *fakeController) update(change func()) {
	f.mu.Lock()
	change()
	var frames []string
	for _, name := range f.clusters {
		frames = append(frames, encode(object{"type": "MODIFIED", "object": f.cluster(name)}))
	}
	f.mu.Unlock()
	for _, frame := range frames {
		f.send("clusters", frame)
	}
}

// stall makes n1 the only node with a new version and revision, and stops the rollout at it.
func (f *fakeController) stall() {
	unready := []object{{"type": "Ready", "status": "False", "reason": "Starting", "message": "replaying its log"}}
	f.change(0, object{"phase": "Starting", "pid": 4001, "revision": 2, "version": "1.1.0", "conditions": unready})
	for i := 1; i < 3; i++ {
		f.change(i, object{"phase": "Running", "pid": 4001 + i, "revision": 1, "outdated": true, "version": "1.0.0"})
	}
	f.update(func() {
		f.ready = [2]string{"False", "Updating"}
		f.rollout = v1alpha1.RolloutStatus{Revision: 2, Phase: v1alpha1.RolloutStopped, Total: 3, Node: "n1", Message: "n1 failed: " + markup}
		f.conditions = []object{{"type": v1alpha1.ClusterMixedVersions, "status": "True", "reason": v1alpha1.ProgramsDiffer, "message": "the nodes run 2 programs"}}
	})
}

func (f *fakeController) routeOperator(mux *http.ServeMux) {
	const api = "/apis/wiber.dev/v1alpha1/"
	mux.HandleFunc("GET "+api+"{kind}/{name}/why", func(w http.ResponseWriter, r *http.Request) {
		answerJSON(w, explanation(r.PathValue("kind"), r.PathValue("name")))
	})
	mux.HandleFunc("GET /cluster/rollout/history", func(w http.ResponseWriter, _ *http.Request) {
		at := v1alpha1.Time{Time: f.start}
		answerJSON(w, v1alpha1.NewList(v1alpha1.KindRevision, []v1alpha1.Revision{
			{Number: 1, CreationTimestamp: at, Cause: "created", Version: "1.0.0"},
			{Number: 2, CreationTimestamp: at, Cause: "memory changed " + markup, Version: "1.1.0"},
		}))
	})
	mux.HandleFunc("POST /cluster/rollout/{action}", f.controlRollout)
	mux.HandleFunc("PUT "+api+"clusters/{name}", f.putCluster)
	mux.HandleFunc("POST "+api+"plan", func(w http.ResponseWriter, r *http.Request) {
		if c := decodeCluster(w, r); c != nil {
			f.answerPlan(w, c)
		}
	})
}

func (f *fakeController) answerPlan(w http.ResponseWriter, c *v1alpha1.Cluster) {
	f.mu.Lock()
	defer f.mu.Unlock()
	plan := v1alpha1.ObjectPlan{Result: "configured", Tolerance: &v1alpha1.Tolerance{Before: 1, After: 1}, Warnings: []string{markup}}
	plan.Moves, plan.BytesToCopy = moves(f.spec, c.Spec)
	if plan.Moves == nil {
		plan.Actions = []v1alpha1.PlannedAction{{Action: v1alpha1.ActionRestart, Node: "n1", Reason: "new settings"}}
	} else if f.unsafe != "" {
		plan = v1alpha1.ObjectPlan{Result: "refused", Blocked: []string{f.unsafe}}
	}
	for _, change := range manifests.Changes(f.spec, c.Spec) {
		plan.Changes = append(plan.Changes, v1alpha1.FieldChange{Field: "spec." + change.Field, Old: change.Old, New: change.New})
	}
	answerJSON(w, v1alpha1.Plan{Objects: []v1alpha1.ObjectPlan{plan}})
}

func explanation(kind, name string) v1alpha1.Explanation {
	at := func(d time.Duration) v1alpha1.MicroTime { return v1alpha1.MicroTime{Time: now.Add(d)} }
	e := v1alpha1.Explanation{Time: at(0), State: "Degraded", Summary: fmt.Sprintf("about %s/%s %s", kind, name, markup)}
	switch kind {
	case "clusters":
		e.Causes = []v1alpha1.Cause{{Node: "n1", Message: "is not ready"}}
		e.Advice = []v1alpha1.Advice{{Text: "Return to the previous revision", Command: "wiberctl rollout undo"}}
	case "nodes":
		e.Next = []v1alpha1.NextStep{{Action: v1alpha1.ActionKill, Node: name, Reason: "it does not respond", At: at(4 * time.Second)}}
		e.Probe = &v1alpha1.ProbeResult{At: at(-3 * time.Second), Misses: 26}
	default:
		e.Shard = &v1alpha1.ShardState{
			Replicas:  []v1alpha1.ReplicaState{{Node: "n1", Role: "leader", Term: 3, Applied: 120330}, {Node: "n2", Role: "unknown", Problem: "does not respond"}},
			Elections: []v1alpha1.Election{{At: at(-time.Minute), Term: 3, Leader: "n1", Message: "n2 stopped sending heartbeats"}},
		}
	}
	return e
}

func (f *fakeController) controlRollout(w http.ResponseWriter, r *http.Request) {
	action := r.PathValue("action")
	f.update(func() {
		if action == "restart" && f.rollout.Paused {
			w.WriteHeader(http.StatusConflict)
			answerJSON(w, object{"error": object{"code": "CONFLICT", "message": "the rollout is paused"}})
			return
		}
		if action == "undo" {
			w.Header().Add("Warning", "299 - "+strconv.Quote(`lowers "retention", at once`))
		}
		if r.FormValue("dryRun") == "" {
			f.asked = append(f.asked, r.URL.RequestURI())
			f.rollout.Paused = action == "pause"
		}
		answerJSON(w, f.cluster("demo"))
	})
}

// decodeCluster returns the cluster in the body of a request. If it is invalid, decodeCluster responds
// with the errors and returns nil.
func decodeCluster(w http.ResponseWriter, r *http.Request) *v1alpha1.Cluster {
	body, _ := io.ReadAll(r.Body)
	o, err := manifests.DecodeObject(v1alpha1.KindCluster, body)
	if err == nil {
		return o.(*v1alpha1.Cluster)
	}
	wrong, _ := errors.AsType[manifests.Errors](err)
	status := v1alpha1.Invalid(v1alpha1.KindCluster, "demo", wrong.Fields())
	for i, e := range wrong {
		status.Details.Causes[i].Line = e.Line
	}
	w.WriteHeader(int(status.Code))
	answerJSON(w, status)
	return nil
}

// putCluster stores a cluster. Like a real controller, it refuses one that has an outdated generation.
func (f *fakeController) putCluster(w http.ResponseWriter, r *http.Request) {
	c := decodeCluster(w, r)
	if c == nil {
		return
	}
	if strings.Contains(r.URL.RawQuery, "dryRun=All") {
		answerJSON(w, c)
		return
	}
	f.update(func() {
		if c.ResourceVersion != "" && c.Generation != f.generation {
			w.WriteHeader(http.StatusConflict)
			answerJSON(w, v1alpha1.Conflict(v1alpha1.KindCluster, c.Name, "the object has been modified"))
			return
		}
		f.spec = c.Spec
		f.generation++
		answerJSON(w, c)
	})
}
