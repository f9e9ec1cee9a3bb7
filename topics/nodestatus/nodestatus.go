// Package nodestatus defines the JSON types of a node's /v1/status and /v1/identity, shared by the
// node and its clients. docs/control-api.md describes the fields.
package nodestatus

import "time"

// Status is the response of /v1/status.
type Status struct {
	Node        string    `json:"node"`
	Cluster     string    `json:"cluster"`
	Version     string    `json:"version"`
	Incarnation uint64    `json:"incarnation"`           // number of starts with this data folder
	StartNumber uint64    `json:"startNumber,omitempty"` // identifies this start, even after the folder was replaced
	Level       int       `json:"level,omitempty"`       // the cluster's feature level; absent while the node starts
	Process     Process   `json:"process"`
	Groups      []Group   `json:"groups"`
	Clock       Clock     `json:"clock"`
	Gossip      []Gossip  `json:"gossip"`
	Links       []Link    `json:"links"`
	Problems    []Problem `json:"problems"`
	Storage     Storage   `json:"storage"`
	Load        *Load     `json:"load,omitempty"` // absent in the first second after the node starts
	// Replacement is set while the node is being replaced by a new replica.
	Replacement *Replacement `json:"replacement,omitempty"`
	// Layout is absent while the node starts, and with release 0ee8579d.
	Layout *Layout `json:"layout,omitempty"`
	// Join is set while the node is being added to the cluster.
	Join *Join `json:"join,omitempty"`
}

// Process describes the process of a node, for controllers on other machines.
type Process struct {
	// Start is a random id of this process. A pid is not enough: in a container it is always 1.
	Start        string `json:"start"`
	PID          int    `json:"pid"`
	UptimeMillis int64  `json:"uptimeMillis"`
	Settings     string `json:"settings"` // hash of the settings that the process was started with
	Draining     bool   `json:"draining"` // true if the process was asked to exit
	// Waiting is set while a node that was asked to exit keeps serving, because the cluster would
	// lose its majority without the node. The text says what the node is waiting for, for example
	// "waiting for n3 (not responding)".
	Waiting string `json:"waiting,omitempty"`
	// Revision is the hash of the revision that the process was started with. Build tells programs
	// with the same version apart, and MaxLevel is the highest feature level that the program supports.
	// Release 0ee8579d reports none of the three.
	Revision string `json:"revision,omitempty"`
	Build    string `json:"build,omitempty"`
	MaxLevel int    `json:"maxLevel,omitempty"`
	// Address is a hash of the node's own host and ports in the file that the process was started with.
	Address string `json:"address,omitempty"`
}

// Replacement describes the progress of a node that has lost its data and is copying it from the
// other nodes.
type Replacement struct {
	Reason  string    `json:"reason"`            // why the old data is no longer used
	Since   time.Time `json:"since"`             // when the replacement began
	Waiting string    `json:"waiting,omitempty"` // what the node is waiting for before it can begin to copy, or finish
	Percent int       `json:"percent"`           // share of the entries copied so far
	OldData string    `json:"oldData,omitempty"` // path of the old data
}

// Identity is the response of /v1/identity.
type Identity struct {
	Cluster      string `json:"cluster"`
	Node         string `json:"node"`
	UID          string `json:"uid"`         // the uid of the data folder
	Incarnation  uint64 `json:"incarnation"` // as in Status
	PID          int    `json:"pid"`
	BootID       string `json:"bootId"`
	PIDNamespace string `json:"pidNamespace,omitempty"` // the Linux namespace in which PID is valid
	DataDir      string `json:"dataDir"`
	KeyID        string `json:"keyId"` // equal for nodes with the same key file; see key.Key.ID
}

// Group is a raft group.
type Group struct {
	ID      string `json:"id"` // "catalogue", "0", "1", …
	Role    string `json:"role"`
	Leader  string `json:"leader"` // "" when unknown
	Term    uint64 `json:"term"`
	Commit  uint64 `json:"commit"`
	Applied uint64 `json:"applied"`
	Chain   string `json:"chain"` // hash of all outcomes up to Applied
	// Messages is the number of messages that the shard has stored since the node started. The
	// field is absent for the catalogue.
	Messages  *uint64    `json:"messages,omitempty"`
	Followers []Follower `json:"followers,omitempty"` // set only if this node leads the group
}

// Follower is a replica as the group's leader sees it.
type Follower struct {
	Node   string `json:"node"`
	Match  uint64 `json:"match"`  // last index that is known to be on the follower's disk
	Lag    uint64 `json:"lag"`    // number of entries after Match in the leader's log
	Active bool   `json:"active"` // true if the follower has responded within the last election timeout
}

// Gossip is the state of one node, as seen by the node that reports the status; the two may be the
// same. The state is only a hint: raft does not depend on it.
type Gossip struct {
	Node  string    `json:"node"`
	State string    `json:"state"` // alive, suspect, dead or left; unknown before the first contact
	Since time.Time `json:"since"`
	// LeftStartNumber is the Status.StartNumber of the node's last process that announced an orderly
	// exit. It stays set after the node has started again.
	LeftStartNumber uint64 `json:"leftStartNumber,omitempty"`
	// The remaining fields are what the node last reported about itself. They are absent if no
	// report from it has arrived yet.
	Incarnation uint64   `json:"incarnation,omitempty"`
	Role        string   `json:"role,omitempty"`
	Leads       []string `json:"leads,omitempty"`     // the groups that the node leads; the list is cut off if it is very long
	Addr        string   `json:"addr,omitempty"`      // host:port at which clients connect
	HTTPAddr    string   `json:"httpAddr,omitempty"`  // host:port of the node's HTTP server
	CPUMillis   uint32   `json:"cpuMillis,omitempty"` // CPU time used in the last second
}

// Link is the node's raft connection to a peer.
type Link struct {
	Node  string    `json:"node"`
	Up    bool      `json:"up"`
	Since time.Time `json:"since"`
}

// Problem is a condition that needs an operator. The cluster is not healthy until it is resolved,
// even if the node serves requests.
type Problem struct {
	Reason  string `json:"reason"`         // a single word that programs can match, such as "ReplicasDiffer"
	Group   string `json:"group"`          // as in Group.ID
	File    string `json:"file,omitempty"` // the affected file, relative to the node's folder
	Message string `json:"message"`
}

// Clock is what a node knows about the time.
type Clock struct {
	// State is synchronised, holdover or unsynchronised. Holdover means that the node has not read
	// the clocks of a majority recently, and relies on older readings.
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"` // why the clock is unsynchronised
	// OffsetMicros is how far the node's own clock is ahead of the cluster's time. Eps is the
	// maximum error of that offset in microseconds, or -1 if the clock is unsynchronised.
	OffsetMicros int64       `json:"offsetMicros"`
	Eps          int64       `json:"eps"`
	DriftPPM     *float64    `json:"driftPpm"` // null if unknown
	Lamport      uint64      `json:"lamport"`
	Reference    int64       `json:"reference"` // the cluster's time, microseconds since 1970
	TestClock    string      `json:"testClock"` // the value of WIBER_TEST_CLOCK; "" if the node uses the system's clock
	Ahead        []Ahead     `json:"ahead"`
	Peers        []PeerClock `json:"peers"`
}

// Ahead is a group whose last timestamp is more than 500 ms ahead of the cluster's time.
type Ahead struct {
	Group  string `json:"group"`
	Micros int64  `json:"micros"`
}

// PeerClock is the clock of another node.
type PeerClock struct {
	Node string `json:"node"`
	// State is one of: ok, unknown (the clock was never read), silent (it was not read recently),
	// distrusted (its readings contradict each other) or ahead (it is so far ahead that it is
	// ignored).
	State string `json:"state"`
	// OffsetMicros and Eps have the same meaning as in Clock. Before the first reading,
	// OffsetMicros is null and Eps is -1.
	OffsetMicros *int64   `json:"offsetMicros"`
	Eps          int64    `json:"eps"`
	DriftPPM     *float64 `json:"driftPpm"`
	// BoundMicros is the maximum error of the current reading at the time it was taken. AgeMillis is
	// the age of that reading.
	BoundMicros int64 `json:"boundMicros"`
	AgeMillis   int64 `json:"ageMillis"`
}

// Load describes a node's recent activity and resource usage. Unknown values are omitted.
type Load struct {
	Seconds       int      `json:"seconds"`                 // length of the period that CPU, MessagesPerSecond and the percentiles cover
	CPU           *float64 `json:"cpu,omitempty"`           // average number of busy CPUs
	MemoryBytes   uint64   `json:"memoryBytes,omitempty"`   // resident memory of the process
	DiskBytes     uint64   `json:"diskBytes,omitempty"`     // total size of the files in the data folder
	DiskFreeBytes *uint64  `json:"diskFreeBytes,omitempty"` // free space on the folder's file system that this user may use
	// DiskFullSeconds is the time until the file system is full, if the used space keeps growing at
	// the current rate.
	DiskFullSeconds int64  `json:"diskFullSeconds,omitempty"`
	MessageBytes    uint64 `json:"messageBytes,omitempty"` // total size of the messages that have not expired
	Clients         int    `json:"clients"`                // number of client connections, not counting those of the node's own HTTP server
	Subscriptions   int    `json:"subscriptions"`
	// MessagesPerSecond is the rate at which this node has acknowledged the messages of its
	// clients.
	MessagesPerSecond float64      `json:"messagesPerSecond"`
	PublishMicros     *Percentiles `json:"publishMicros,omitempty"`
	SyncMicros        *Percentiles `json:"syncMicros,omitempty"` // how long an fdatasync of the log takes
}

// Percentiles holds latency percentiles in microseconds.
type Percentiles struct {
	P50  int64 `json:"p50"`
	P99  int64 `json:"p99"`
	P999 int64 `json:"p999"`
}
