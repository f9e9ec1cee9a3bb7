package nodestatus

import "time"

// Recovery is the response of POST /v1/recovery: what a recovery from a lost majority may lose.
type Recovery struct {
	// Number is the value of Layout.Recovery once the catalogue has recorded the recovery.
	Number uint64   `json:"number"`
	Lost   []string `json:"lost"`
	// Groups are the groups without a majority.
	Groups []RecoveryGroup `json:"groups"`
	// Started is set if the recovery has begun, by this request or an earlier one.
	Started bool `json:"started,omitempty"`
}

// RecoveryGroup says from which copy a group continues.
type RecoveryGroup struct {
	Group string `json:"group"` // "catalogue" or "shard 0"
	// Node has the most recent log among the surviving nodes.
	Node string `json:"node"`
	// Last is the timestamp of the last entry that a survivor knows to be committed. Nothing that was
	// acknowledged until then is lost. It is zero if there is no such entry.
	Last time.Time `json:"last,omitzero"`
	// Topics names the first few of the TopicCount topics that have partitions in the shard.
	Topics     []string `json:"topics,omitempty"`
	TopicCount int      `json:"topicCount,omitempty"`
}
