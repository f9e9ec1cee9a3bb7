package v1alpha1

import (
	"crypto/sha256"
	"encoding/hex"
	"time"
)

// The annotations of a Cluster that "wiberctl rollout" sets. An update of the cluster cannot change
// them; see Cluster.KeepRolloutAnnotations.
const (
	// AnnotationRestartedAt is the restart token: the time of the last "rollout restart". It is part
	// of the revision, so a new value restarts the nodes.
	AnnotationRestartedAt = Group + "/restarted-at"
	// AnnotationPaused is "true" while no node is restarted for a new revision.
	AnnotationPaused = Group + "/paused"
	// AnnotationRolledBack is "true" if the current revision was restored by "rollout undo" together
	// with its program.
	AnnotationRolledBack = Group + "/rolled-back"
)

// ClusterMixedVersions is the condition that the running nodes do not all have the same program, or
// that one of them has another program than the controller would start it with. It does not affect
// ClusterReady.
const ClusterMixedVersions = "MixedVersions"

// The reasons of the condition ClusterMixedVersions.
const (
	// ProgramsDiffer: the nodes run different programs.
	ProgramsDiffer = "ProgramsDiffer"
	// RestartPending: the nodes run one program, and the controller would start another one.
	RestartPending = "RestartPending"
	// SameProgram: the condition is false.
	SameProgram = "SameProgram"
)

// Reasons why the condition ClusterProgressing is false although a rollout is not complete. They are
// also reasons of events.
const (
	ClusterRolloutPaused  = "RolloutPaused"
	ClusterRolloutStopped = "RolloutStopped"
)

// The other reasons of events about rollouts.
const (
	EventRolloutStarted  = "RolloutStarted"
	EventRolloutResumed  = "RolloutResumed"
	EventRolloutComplete = "RolloutComplete"
)

// ProgressDeadline is how long a rollout may make no progress before it counts as stopped.
const ProgressDeadline = time.Minute

// RolloutPhase is the state of a rollout in one word.
type RolloutPhase string

// The phases of a rollout.
const (
	// RolloutProgressing: nodes are being restarted, or have not caught up yet.
	RolloutProgressing RolloutPhase = "Progressing"
	// RolloutPaused: nodes are outdated, and the user has paused the rollout.
	RolloutPaused RolloutPhase = "Paused"
	// RolloutStopped: a node cannot run with the revision, or there was no progress for
	// ProgressDeadline. The rollout continues if the cause disappears.
	RolloutStopped RolloutPhase = "Stopped"
	// RolloutComplete: all nodes have been ready with the revision. Later failures do not change that.
	RolloutComplete RolloutPhase = "Complete"
)

// RolloutStatus is the progress of restarting a cluster's nodes with its current revision.
type RolloutStatus struct {
	// Revision is the number of the current revision.
	Revision int64 `json:"revision"`
	// Phase is Progressing, Paused, Stopped or Complete.
	Phase RolloutPhase `json:"phase"`
	// Updated is the number of nodes that have the revision, and are ready and caught up.
	Updated int `json:"updated"`
	// Total is the number of nodes that should run.
	Total int `json:"total"`
	// Node is the node that is being restarted, is waited for, or is next.
	Node string `json:"node,omitempty"`
	// Paused is set from "rollout pause" until "rollout resume", even if no node is outdated.
	Paused bool `json:"paused,omitempty"`
	// Message says what the rollout is waiting for, or why it has stopped.
	Message string `json:"message,omitempty"`
}

// KindRevision is the kind of the items of a RevisionList.
const KindRevision = "Revision"

// Revision is an entry in the history of a cluster: the settings that need a restart, and the
// restart token. Each controller numbers the revisions that it sees.
type Revision struct {
	// Number counts from 1. A revision that is restored gets a new number, and loses its old one.
	Number int64 `json:"revision"`
	// Hash is the result of Cluster.RevisionHash.
	Hash              string `json:"hash"`
	CreationTimestamp Time   `json:"creationTimestamp"`
	// Cause describes the change that led to the revision.
	Cause string `json:"cause"`
	// Version and Program identify the program of the revision's nodes on the controller's machine.
	// They are empty if they are unknown. See NodeStatus.Program.
	Version string `json:"version,omitempty"`
	Program string `json:"program,omitempty"`
	// RestartedAt is the restart token.
	RestartedAt string `json:"restartedAt,omitempty"`
	// Spec is the cluster's spec without the permissions.
	Spec ClusterSpec `json:"spec"`
}

// RevisionList is the history of a cluster, oldest first. The last item is the current revision.
type RevisionList = List[Revision]

// RevisionHash returns a hash of the settings that need a restart, and of the restart token. Unlike
// SettingsHash, it leaves out the layout: the nodes with their addresses, and the replication factor.
func (c *Cluster) RevisionHash() string {
	s := c.Spec
	s.Nodes, s.Replicas, s.ReplicationFactor = nil, 0, 0
	sum := sha256.Sum256([]byte(s.SettingsHash() + c.Annotations[AnnotationRestartedAt]))
	return hex.EncodeToString(sum[:8])
}

// IsPaused reports whether the user has paused the cluster's rollouts.
func (c *Cluster) IsPaused() bool { return c.Annotations[AnnotationPaused] == "true" }

// SetAnnotation sets an annotation. An empty value removes it.
func (m *ObjectMeta) SetAnnotation(key, value string) {
	switch {
	case value == "":
		delete(m.Annotations, key)
	case m.Annotations == nil:
		m.Annotations = map[string]string{key: value}
	default:
		m.Annotations[key] = value
	}
}

// KeepRolloutAnnotations gives c, an update of old, the annotations that "wiberctl rollout" has set
// in old. Those in c are ignored, so that a manifest that was exported earlier restarts nothing.
// AnnotationRolledBack ends with the revision that it describes.
func (c *Cluster) KeepRolloutAnnotations(old *Cluster) {
	for _, key := range []string{AnnotationRestartedAt, AnnotationPaused, AnnotationRolledBack} {
		c.SetAnnotation(key, old.Annotations[key])
	}
	if c.Spec.SettingsHash() != old.Spec.SettingsHash() {
		c.SetAnnotation(AnnotationRolledBack, "")
	}
}
