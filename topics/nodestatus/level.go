package nodestatus

// Levels is the response of GET /v1/level.
type Levels struct {
	Level int         `json:"level"` // the cluster's feature level
	Nodes []NodeLevel `json:"nodes"`
}

// NodeLevel is the highest feature level that the program of a node supports.
type NodeLevel struct {
	Node      string `json:"node"`
	Supported int    `json:"supported"` // 0 if the node is not connected
}

// Raised is the response of POST /v1/level. Both levels are equal if nothing has changed.
type Raised struct {
	Previous int `json:"previous"`
	Level    int `json:"level"`
}
