package page

import (
	"net/http"
	"slices"
	"strconv"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// scale serves the route …/scale. It changes only the spec; tests let the nodes follow.
func (f *fakeController) scale(w http.ResponseWriter, r *http.Request) {
	c := v1alpha1.NewCluster()
	f.mu.Lock()
	c.Spec = f.spec
	f.mu.Unlock()
	replicas, _ := strconv.Atoi(r.FormValue("replicas"))
	switch _, err := c.Scale(v1alpha1.Scale{Replicas: replicas, Host: r.FormValue("host"), Remove: r.FormValue("remove")}, nil); {
	case err != nil:
		w.WriteHeader(http.StatusBadRequest)
		answerJSON(w, v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "%v", err))
	case r.FormValue("plan") != "":
		f.answerPlan(w, c)
	case r.FormValue("dryRun") != "":
		answerJSON(w, c)
	default:
		f.update(func() {
			if f.unsafe != "" {
				w.WriteHeader(http.StatusUnprocessableEntity)
				answerJSON(w, v1alpha1.NewStatus(v1alpha1.ReasonInvalid, "%s", f.unsafe))
				return
			}
			f.spec = c.Spec
			f.generation++
			answerJSON(w, c)
		})
	}
}

// moves returns the moves that lead from one spec to another. A joining node copies 1 GiB.
func moves(from, to v1alpha1.ClusterSpec) (moves []v1alpha1.Move, bytes uint64) {
	for _, n := range to.Nodes {
		if _, has := from.Node(n.ID); !has {
			moves = append(moves, v1alpha1.Move{Action: v1alpha1.MoveJoin, Node: n.ID, Shards: to.Shards, Bytes: new(uint64(1 << 30))})
			bytes += 1 << 30
		}
	}
	for _, n := range from.Nodes {
		if _, stays := to.Node(n.ID); !stays {
			moves = append(moves, v1alpha1.Move{Action: v1alpha1.MoveLeave, Node: n.ID, Shards: to.Shards})
		}
	}
	return moves, bytes
}

// setScaling sets the number of voters and the condition Scaling. An empty status removes the condition.
func (f *fakeController) setScaling(voters int, status, message string) {
	f.update(func() {
		f.voters, f.ready, f.conditions = voters, [2]string{"True", "Ready"}, nil
		if status != "" {
			f.ready = [2]string{"False", v1alpha1.ScalingMoving}
			f.conditions = []object{{"type": v1alpha1.ClusterScaling, "status": status, "message": message}}
		}
	})
}

// moving returns the status of a running node that is not a member, and not ready.
func moving(state string, percent int, waiting string) object {
	return object{
		"phase": "Running", "pid": 4100, "revision": 2, "version": "1.1.0",
		"conditions": []object{{"type": "Ready", "status": "False", "reason": "Running", "message": "not a member"}},
		"membership": object{"state": state, "percent": percent, "waiting": waiting},
	}
}

// dropLastNode deletes the object of the last node, as a controller does when the node has been removed.
func (f *fakeController) dropLastNode() {
	f.mu.Lock()
	last := len(f.nodes) - 1
	gone := encode(object{"type": "DELETED", "object": f.nodes[last]})
	f.event("Node", "n"+strconv.Itoa(last+1), "Normal", v1alpha1.EventNodeRemoved, "its folder is kept", 0)
	event := encode(object{"type": "ADDED", "object": f.events[len(f.events)-1]})
	f.nodes = slices.Clone(f.nodes[:last])
	f.mu.Unlock()
	f.send("events", event)
	f.send("nodes", gone)
}
