package nodestatus

// Storage counts what a node has done to free disk space and to get data from its peers, since
// its process started.
type Storage struct {
	FreedBytes     uint64 `json:"freedBytes"`     // total size of the files that were freed
	CompactedBytes uint64 `json:"compactedBytes"` // bytes copied by compaction
	FetchedBytes   uint64 `json:"fetchedBytes"`   // bytes fetched from peers
	Snapshots      uint64 `json:"snapshots"`      // snapshots that were installed
	Repairs        uint64 `json:"repairs"`        // damaged files that were replaced
	// Repaired lists the last 16 repaired files, oldest first. The paths are relative to the node's
	// folder.
	Repaired []string `json:"repaired,omitempty"`
}
