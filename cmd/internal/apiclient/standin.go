package apiclient

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// get answers a read of the controller's API from the nodes. Clusters and nodes have only what the
// nodes know, and there are no events.
func (s *Surveyor) get(ctx context.Context, path string, now time.Time) (Response, error) {
	if path == Path+"events" {
		return encoded(v1alpha1.NewList(v1alpha1.KindEvent, []v1alpha1.Event{}))
	}
	if rest, ok := strings.CutPrefix(path, "/nodes/"); ok {
		name, nodePath, _ := strings.Cut(rest, "/")
		s.mu.Lock()
		v := s.last // the caller has just listed the nodes
		s.mu.Unlock()
		if v == nil || !v.Responds(name) {
			return Response{}, fmt.Errorf("node %s does not respond", name)
		}
		return v.reports[name].client.Do(ctx, http.MethodGet, "/"+nodePath, nil, nil)
	}
	v, err := s.Survey(ctx)
	if err != nil {
		return Response{}, err
	}
	path = strings.TrimPrefix(path, Path)
	resource, name, _ := strings.Cut(path, "/")
	name, _ = url.PathUnescape(name) // ObjectPath has escaped it
	switch resource {
	case "clusters":
		return oneOrAll(v1alpha1.KindCluster, name, []*v1alpha1.Cluster{v.ClusterObject()})
	case "nodes":
		return oneOrAll(v1alpha1.KindNode, name, v.Nodes(now))
	}
	return v.Server.Do(ctx, http.MethodGet, "/v1/"+path, nil, nil)
}

func oneOrAll[T v1alpha1.Object](kind, name string, objects []T) (Response, error) {
	if name == "" {
		return encoded(v1alpha1.NewList(kind, objects))
	}
	if i := slices.IndexFunc(objects, func(o T) bool { return o.Meta().Name == name }); i >= 0 {
		return encoded(objects[i])
	}
	return Response{}, NotFound(kind, name)
}

func encoded(v any) (Response, error) {
	body, err := json.Marshal(v)
	return Response{Status: http.StatusOK, Body: body}, err
}

// Nodes returns the nodes that are not removed.
func (v *Survey) Nodes(now time.Time) (nodes []*v1alpha1.Node) {
	for _, listed := range v.Layout.Nodes {
		if listed.State == nodestatus.Removed {
			continue
		}
		n := &v1alpha1.Node{TypeMeta: v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNode}}
		n.Name, n.Namespace, n.Spec.NodeSpec = listed.ID, v.Cluster, SpecOf(listed.NodeAddress)
		n.Status = v.statusOf(listed, now)
		nodes = append(nodes, n)
	}
	return nodes
}

func (v *Survey) statusOf(n nodestatus.LayoutNode, now time.Time) v1alpha1.NodeStatus {
	s := v1alpha1.NodeStatus{Phase: v1alpha1.NodeUnknown, Reason: "its port is not forwarded"}
	if n.State != nodestatus.Member {
		s.Membership = &v1alpha1.Membership{State: n.State, Waiting: n.Waiting}
	}
	r := v.reports[n.ID]
	if !v.Responds(n.ID) {
		if r != nil {
			s.Reason = r.err.Error()
		}
		return s
	}
	s.Phase, s.Reason = v1alpha1.NodeRunning, r.notReady
	switch {
	case r.Process.Draining:
		s.Phase = v1alpha1.NodeDraining
	case r.notReady != "":
		s.Phase = v1alpha1.NodeStarting
	}
	s.PID, s.Version, s.Incarnation, s.Replacement = r.Process.PID, r.Version, r.Incarnation, r.Replacement
	s.Restarts = int(max(r.Incarnation, 1) - 1)
	s.StartedAt = &v1alpha1.MicroTime{Time: now.Add(-time.Duration(r.Process.UptimeMillis) * time.Millisecond)}
	if r.Join != nil && s.Membership != nil {
		s.Membership.Percent, s.Membership.Waiting = r.Join.Percent, cmp.Or(n.Waiting, r.Join.Waiting)
	}
	for _, g := range r.Groups {
		s.Role, s.Lag = cmp.Or(s.Role, v1alpha1.RoleFollower), s.Lag+v.lag(g)
		leads := g.Leader == n.ID
		if leads {
			s.LeaderOf = append(s.LeaderOf, g.ID)
		}
		if g.ID == v1alpha1.GroupCatalogue {
			s.Term, s.Commit, s.Applied = g.Term, g.Commit, g.Applied
		} else if leads {
			s.Role = v1alpha1.RoleLeader
		}
	}
	s.Conditions = []v1alpha1.Condition{condition(v1alpha1.NodeReady, r.notReady == "", string(s.Phase), r.notReady)}
	return s
}

// lag returns how many entries a replica has not applied that any node knows to be committed.
func (v *Survey) lag(replica nodestatus.Group) uint64 {
	commit := replica.Applied
	for _, r := range v.reports {
		for _, g := range r.Groups {
			if g.ID == replica.ID {
				commit = max(commit, g.Commit)
			}
		}
	}
	return commit - replica.Applied
}

// ClusterObject returns the cluster. Its spec has only the nodes, the shards and the replication factor.
func (v *Survey) ClusterObject() *v1alpha1.Cluster {
	c := &v1alpha1.Cluster{TypeMeta: v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindCluster}}
	c.Name, c.Spec.Shards, c.Status.Scaling.Revision = v.Cluster, v.Shards, v.Layout.Revision
	var unready []string
	for _, n := range v.Layout.Nodes {
		switch n.State {
		case nodestatus.Removed:
			continue
		case nodestatus.Leaving:
			c.Status.Scaling.Leaving = append(c.Status.Scaling.Leaving, SpecOf(n.NodeAddress))
			continue
		case nodestatus.Joining:
			c.Status.Scaling.Joining = append(c.Status.Scaling.Joining, n.ID)
		}
		c.Spec.Nodes = append(c.Spec.Nodes, SpecOf(n.NodeAddress))
		if !v.Responds(n.ID) || v.reports[n.ID].notReady != "" {
			unready = append(unready, n.ID)
		}
	}
	count := len(c.Spec.Nodes)
	c.Spec.ReplicationFactor, c.Status.Nodes, c.Status.ReadyNodes = count, count, count-len(unready)
	switch progress := v.Progress(); {
	case progress != "":
		c.Status.Conditions = []v1alpha1.Condition{
			condition(v1alpha1.ClusterReady, false, v1alpha1.ScalingMoving, "nodes are joining or leaving"),
			condition(v1alpha1.ClusterScaling, true, v1alpha1.ScalingMoving, progress),
		}
	case unready != nil:
		c.Status.Conditions = []v1alpha1.Condition{condition(v1alpha1.ClusterReady, false, v1alpha1.ClusterDegraded, "not ready: "+strings.Join(unready, ", "))}
	default:
		c.Status.Conditions = []v1alpha1.Condition{condition(v1alpha1.ClusterReady, true, v1alpha1.ClusterReady, "all nodes are ready")}
	}
	return c
}

// Progress describes the nodes that are joining or leaving. It is empty if there are none.
func (v *Survey) Progress() string {
	var parts []string
	for _, n := range v.Nodes(time.Time{}) {
		if m := n.Status.Membership; m != nil {
			parts = append(parts, n.Name+" is "+DescribeMembership(m))
		}
	}
	return strings.Join(parts, "; ")
}

// DescribeMembership returns a text such as "joining, 42% copied".
func DescribeMembership(m *v1alpha1.Membership) string {
	switch {
	case m.Waiting != "":
		return m.State + ", " + m.Waiting
	case m.State == v1alpha1.MembershipJoining:
		return fmt.Sprintf("%s, %d%% copied", m.State, m.Percent)
	}
	return m.State
}

func condition(name string, met bool, reason, message string) v1alpha1.Condition {
	c := v1alpha1.Condition{Type: name, Status: v1alpha1.ConditionFalse, Reason: reason, Message: message}
	if met {
		c.Status = v1alpha1.ConditionTrue
	}
	return c
}
