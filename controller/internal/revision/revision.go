// Package revision keeps the history of a cluster's revisions, and decides which program its nodes
// are started with. It has only pure functions; package plan decides when a node is restarted.
//
// A revision is the settings that need a restart, the nodes' ports, and the restart token. The
// controllers of several machines share the Cluster object, but each has its own history, because
// each has its own programs.
//
// Invariants, each with a test of the same name:
//
//	HistoryIsBounded:    the latest ten revisions are kept, each once.
//	UndoKeepsTheLayout:  an undo changes no list of nodes, no host, no permission and no setting of the controller.
//	UndoRespectsTheLevel: an undo returns to no program that the feature level excludes.
//
// Start reading at Record.
package revision

import (
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	// kept is the length of the history.
	kept = 10
	// maxCauses is the number of changes that the cause of a revision lists.
	maxCauses = 3
)

// Record returns the history with cl as its current revision. It does not modify h.
func Record(h store.Revisions, cl *v1alpha1.Cluster, programs Programs, now time.Time) store.Revisions {
	if h.Instead != programs.own() || !programs.has(h.Pinned) {
		h.Pinned, h.Instead = "", ""
	}
	hash := cl.RevisionHash()
	same := func(r store.Revision) bool { return r.Hash == hash && samePorts(&r.Spec, &cl.Spec) }
	previous := Current(h)
	if same(previous) {
		if !slices.EqualFunc(previous.Spec.Nodes, cl.Spec.Nodes, func(a, b v1alpha1.NodeSpec) bool { return a.ID == b.ID }) {
			// Scaling is no revision, but a later change of an added node's ports is one.
			h.Items = slices.Clone(h.Items)
			h.Items[len(h.Items)-1].Spec.SetNodes(cl.Clone().Spec.Nodes)
		}
		return h
	}
	next := store.Revision{Revision: v1alpha1.Revision{
		Number: previous.Number + 1, Hash: hash, CreationTimestamp: v1alpha1.Time{Time: now},
		RestartedAt: cl.Annotations[v1alpha1.AnnotationRestartedAt], Spec: cl.Clone().Spec,
	}}
	next.Spec.Access = nil
	next.Cause = cause(previous, next)
	rolledBack := cl.Annotations[v1alpha1.AnnotationRolledBack] != ""
	if rolledBack || next.RestartedAt != previous.RestartedAt {
		h.Pinned, h.Instead = "", ""
	}
	if i := slices.IndexFunc(h.Items, same); i >= 0 {
		was := h.Items[i]
		if rolledBack || next.RestartedAt != previous.RestartedAt {
			next.Cause = undoCause(was)
		}
		if rolledBack && was.Program != programs.own() && programs.has(was.Program) {
			h.Pinned, h.Instead = was.Program, programs.own()
			next.Program, next.Version, next.MaxLevel = was.Program, was.Version, was.MaxLevel
		}
	}
	h.Items = append(slices.DeleteFunc(slices.Clone(h.Items), same), next)
	h.Items = h.Items[max(0, len(h.Items)-kept):]
	return h
}

// Current returns the current revision, or the zero value if the history is empty.
func Current(h store.Revisions) store.Revision {
	if len(h.Items) == 0 {
		return store.Revision{}
	}
	return h.Items[len(h.Items)-1]
}

// Number returns the number of the revision that a process was started with, or 0 if it is not in
// the history. hash is empty for a program that reports only the hash of its settings.
func Number(h store.Revisions, hash, settings string) (number int64) {
	for _, r := range h.Items {
		switch {
		case hash != "" && hash != r.Hash:
		case r.Spec.SettingsHash() == settings:
			return r.Number
		case hash != "":
			number = r.Number // a host has changed since
		}
	}
	return number
}

// List returns the history as the API shows it.
func List(h store.Revisions) v1alpha1.RevisionList {
	var items []v1alpha1.Revision
	for _, r := range h.Items {
		items = append(items, r.Revision)
	}
	return v1alpha1.NewList(v1alpha1.KindRevision, items)
}

// restored returns spec with the settings and ports of a revision.
func restored(spec, revision *v1alpha1.ClusterSpec) v1alpha1.ClusterSpec {
	now := (&v1alpha1.Cluster{Spec: *spec}).Clone().Spec
	s := (&v1alpha1.Cluster{Spec: *revision}).Clone().Spec
	s.Nodes, s.ReplicationFactor, s.Shards, s.DataRoot, s.Access = now.Nodes, now.ReplicationFactor, now.Shards, now.DataRoot, now.Access
	s.NodeTemplate = now.NodeTemplate
	s.RestartPolicy, s.Backoff, s.TerminationGracePeriod, s.LivenessTimeout = now.RestartPolicy, now.Backoff, now.TerminationGracePeriod, now.LivenessTimeout
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if was, ok := revision.Node(n.ID); ok {
			*n = n.WithPorts(was.Ports())
			n.KafkaAdvertise = was.KafkaAdvertise
		}
	}
	// Either all nodes have a kafkaInternalPort or none, and the revision may not have all nodes.
	if slices.ContainsFunc(s.Nodes, func(n v1alpha1.NodeSpec) bool { return n.KafkaInternalPort == 0 }) {
		for i := range s.Nodes {
			s.Nodes[i].KafkaInternalPort = 0
		}
	}
	return s
}

// samePorts reports whether the nodes that are in both specs have the same ports.
func samePorts(revision, spec *v1alpha1.ClusterSpec) bool {
	return slices.EqualFunc(restored(spec, revision).Nodes, spec.Nodes, func(a, b v1alpha1.NodeSpec) bool {
		return a.Ports() == b.Ports() && a.KafkaAdvertise == b.KafkaAdvertise
	})
}

// cause describes how a revision differs from the previous one, such as "dedupIds=2000".
func cause(previous, next store.Revision) string {
	if previous.Number == 0 {
		return "first revision"
	}
	var causes []string
	if next.RestartedAt != previous.RestartedAt {
		causes = append(causes, "rollout restart")
	}
	for _, c := range manifests.Changes(restored(&next.Spec, &previous.Spec), next.Spec) {
		if c.New == nil {
			causes = append(causes, c.Field+" removed")
		} else {
			causes = append(causes, c.Field+"="+*c.New)
		}
	}
	if len(causes) > maxCauses {
		causes = append(causes[:maxCauses], "…")
	}
	return strings.Join(causes, ", ")
}
