// Package nodestatus defines the JSON types of a node's /v1/status and /v1/identity, shared by the
// node and its clients. docs/http.md describes the fields.
package nodestatus

import "time"

// Status is the response of /v1/status.
type Status struct {
	Node        string    `json:"node"`
	Cluster     string    `json:"cluster"`
	Version     string    `json:"version"`
	Incarnation uint64    `json:"incarnation"` // number of starts with this data folder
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
}

// Process describes the process of a node, for controllers on other machines.
type Process struct {
	// Start is a random id of this process. A pid is not enough: in a container it is always 1.
	Start        string `json:"start"`
	PID          int    `json:"pid"`
	UptimeMillis int64  `json:"uptimeMillis"`
	Settings     string `json:"settings"` // hash of the settings that it was started with
	Draining     bool   `json:"draining"` // it was asked to exit
	// Waiting is set while a node that was asked to exit keeps serving, because the cluster would
	// lose its majority without it. An example is "waiting for n3 (not responding)".
	Waiting string `json:"waiting,omitempty"`
}

// Replacement describes the progress of a node that has lost its data and is copying it from the
// other nodes.
type Replacement struct {
	Reason  string    `json:"reason"` // why the old data is no longer used
	Since   time.Time `json:"since"`
	Waiting string    `json:"waiting,omitempty"` // what the node is waiting for before it can begin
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
	// Messages is the number of messages that the shard has stored since the node started;
	// absent for the catalogue.
	Messages  *uint64    `json:"messages,omitempty"`
	Followers []Follower `json:"followers,omitempty"` // only on the leader
}

// Follower is a replica as the group's leader sees it.
type Follower struct {
	Node   string `json:"node"`
	Match  uint64 `json:"match"`  // last index known to be on its disk
	Lag    uint64 `json:"lag"`    // number of entries after Match in the leader's log
	Active bool   `json:"active"` // it has responded within an election timeout
}

// Gossip is the state of a node as another node, or the node itself, sees it. It is only a
// hint: raft does not depend on it.
type Gossip struct {
	Node  string    `json:"node"`
	State string    `json:"state"` // alive, suspect, dead or left; unknown before the first contact
	Since time.Time `json:"since"`
	// The remaining fields are what the node last reported about itself. They are absent if it has
	// never reported.
	Incarnation uint64   `json:"incarnation,omitempty"`
	Role        string   `json:"role,omitempty"`
	Leads       []string `json:"leads,omitempty"`     // groups that it leads; truncated if there are very many
	Addr        string   `json:"addr,omitempty"`      // for clients, host:port
	HTTPAddr    string   `json:"httpAddr,omitempty"`  // for HTTP, host:port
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
	Reason  string `json:"reason"`         // one word, for programs
	Group   string `json:"group"`          // as in Group.ID
	File    string `json:"file,omitempty"` // path in the node's folder
	Message string `json:"message"`
}

// Clock is what a node knows about the time.
type Clock struct {
	State  string `json:"state"`            // synchronised, holdover or unsynchronised
	Reason string `json:"reason,omitempty"` // why it is unsynchronised
	// OffsetMicros is how far the node's own clock is ahead of the cluster's time. Eps is
	// its maximum error, -1 if the clock is unsynchronised.
	OffsetMicros int64       `json:"offsetMicros"`
	Eps          int64       `json:"eps"`
	DriftPPM     *float64    `json:"driftPpm"` // null if unknown
	Lamport      uint64      `json:"lamport"`
	Reference    int64       `json:"reference"` // the cluster's time, microseconds since 1970
	TestClock    string      `json:"testClock"` // WIBER_TEST_CLOCK; "" for the system's clock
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
	Node  string `json:"node"`
	State string `json:"state"` // ok, unknown, silent, distrusted or ahead
	// OffsetMicros and Eps are as in Clock; null and -1 before the first reading.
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
	Seconds       int      `json:"seconds"`                 // CPU, MessagesPerSecond and percentiles cover this period
	CPU           *float64 `json:"cpu,omitempty"`           // average number of busy CPUs
	MemoryBytes   uint64   `json:"memoryBytes,omitempty"`   // resident memory of the process
	DiskBytes     uint64   `json:"diskBytes,omitempty"`     // total size of the files in the data folder
	DiskFreeBytes *uint64  `json:"diskFreeBytes,omitempty"` // free space on the folder's file system that this user may use
	// DiskFullSeconds is the time until the file system is full if its use continues to grow.
	DiskFullSeconds int64  `json:"diskFullSeconds,omitempty"`
	MessageBytes    uint64 `json:"messageBytes,omitempty"` // total size of the messages that have not expired
	Clients         int    `json:"clients"`                // connections, without those of the node's own HTTP server
	Subscriptions   int    `json:"subscriptions"`
	// MessagesPerSecond counts acknowledged messages of this node's clients.
	MessagesPerSecond float64      `json:"messagesPerSecond"`
	PublishMicros     *Percentiles `json:"publishMicros,omitempty"`
	SyncMicros        *Percentiles `json:"syncMicros,omitempty"` // fdatasync of the log
}

// Percentiles holds latency percentiles in microseconds.
type Percentiles struct {
	P50  int64 `json:"p50"`
	P99  int64 `json:"p99"`
	P999 int64 `json:"p999"`
}
