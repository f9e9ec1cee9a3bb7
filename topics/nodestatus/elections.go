package nodestatus

// Elections is the response of GET /v1/elections.
type Elections struct {
	// Elections are the latest that the node's process has seen, oldest first.
	Elections []Election `json:"elections"`
}

// Election is a change of a group's leader or term. Nodes may report different causes for the same
// election, because each reports what it saw.
type Election struct {
	Group     string `json:"group"` // as in Group.ID
	Term      uint64 `json:"term"`
	Leader    string `json:"leader"`
	Previous  string `json:"previous,omitempty"` // the last leader that the node knew
	Cause     string `json:"cause"`
	AgeMillis int64  `json:"ageMillis"`
}

// The causes of an election. Those after CauseHandover are a leader's reasons for a handover.
const (
	CauseFirstElection    = "FirstElection"
	CauseStart            = "Start"            // the node had not known a leader since it started
	CauseConnectionClosed = "ConnectionClosed" // the leader's connection closed
	CauseElectionTimeout  = "ElectionTimeout"  // the node did not hear from the leader
	CauseNoMajority       = "NoMajority"       // the node was the leader, and did not hear from a majority
	CauseHandover         = "Handover"         // the leader handed over, and the node does not know why
	CauseDrain            = "Drain"
	CauseBalancing        = "Balancing"
	CauseBetterConnected  = "BetterConnected"
	CauseDiskFull         = "DiskFull"
	CauseDamage           = "Damage"
	CauseReplicaRemoved   = "ReplicaRemoved"
)
