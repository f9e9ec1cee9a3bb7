package v1alpha1

// KindPlan is the kind of a Plan.
const KindPlan = "Plan"

// Plan describes what applying some manifests would do. It assumes that every action succeeds, and
// that nothing else happens at the same time. Plans are not stored.
type Plan struct {
	TypeMeta `json:",inline"`
	// Objects has one entry for each manifest. Clusters come before topics.
	Objects []ObjectPlan `json:"objects"`
}

// ObjectPlan describes what applying one manifest would do.
type ObjectPlan struct {
	Object ObjectReference `json:"object"`
	// Result is "created", "configured", "unchanged", ResultRefused or ResultUnknown.
	Result string `json:"result"`
	// Changes are the changed fields of an existing object.
	Changes []FieldChange `json:"changes,omitempty"`
	// Actions are what the controllers would do with the nodes, in order.
	Actions []PlannedAction `json:"actions,omitempty"`
	// Moves are the nodes that would join and leave, and BytesToCopy is the sum of their Bytes.
	Moves       []Move `json:"moves,omitempty"`
	BytesToCopy uint64 `json:"bytesToCopy,omitempty"`
	// Tolerance is set for a cluster that is not refused.
	Tolerance *Tolerance `json:"tolerance,omitempty"`
	// FeatureLevel is set for a cluster whose level is known.
	FeatureLevel *LevelChange `json:"featureLevel,omitempty"`
	// Removals are the topics whose retention would be lowered.
	Removals []Removal `json:"removals,omitempty"`
	// Blocked has the reasons why the object would be refused, or why its change would not be
	// completed until a user acts.
	Blocked []string `json:"blocked,omitempty"`
	// Warnings are other effects that the user may not expect.
	Warnings []string `json:"warnings,omitempty"`
}

// The results that only a plan has.
const (
	ResultRefused = "refused" // the controller would not accept the manifest
	ResultUnknown = "unknown" // the topic cannot be compared, because no node responds
)

// FieldChange is a field that differs between two versions of an object.
type FieldChange struct {
	// Field is the path of the field, such as spec.nodes.n2.stopped.
	Field string `json:"field"`
	// Old is nil if the field is added, and New is nil if it is removed.
	Old *string `json:"old,omitempty"`
	New *string `json:"new,omitempty"`
}

// PlannedAction is one step of a plan.
type PlannedAction struct {
	// Action is ActionStart, ActionStop or ActionRestart.
	Action string `json:"action"`
	Node   string `json:"node"`
	Reason string `json:"reason"`
	// Host is set if the controller of another machine carries out the action.
	Host string `json:"host,omitempty"`
}

// The actions of a PlannedAction and a NextStep.
const (
	ActionStart   = "start"
	ActionStop    = "stop"
	ActionRestart = "restart"
	ActionKill    = "kill"
	ActionWait    = "wait"
)

// Tolerance is the number of nodes that may fail without the loss of the quorum: now, at the worst
// moment of a plan, and at its end. -1 means that there is no quorum.
type Tolerance struct {
	Before int `json:"before"`
	During int `json:"during"`
	After  int `json:"after"`
}

// LevelChange is a cluster's feature level before and after a plan.
type LevelChange struct {
	Before int `json:"before"`
	After  int `json:"after"`
}

// Removal describes the messages that a lower retention would remove from a topic.
type Removal struct {
	Topic string `json:"topic"`
	// Retention has the limits that are lowered.
	Retention Retention `json:"retention"`
	// Messages and Bytes estimate what would be removed. The estimate assumes that the messages of a
	// partition have the same size, and were published at a constant rate.
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
	// Stored is the number of messages that the topic has now.
	Stored uint64 `json:"stored"`
	// Gaps is set if Messages and Stored count offsets, because compaction may have removed messages.
	Gaps bool `json:"gaps,omitempty"`
}
