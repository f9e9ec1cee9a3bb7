// Package controller starts, stops and restarts the nodes of clusters.
//
// The controller compares the desired state (the Cluster objects in its store) with the observed
// state (processes, and the HTTP responses of nodes), and carries out the actions that
// controller/plan returns. One such comparison is called a pass. Each pass reads the current state
// itself, so it does not depend on notifications. A notification, for example that a process has
// exited, only makes the next pass start earlier.
//
// A work queue holds the keys that need a pass. A key is processed by only one worker at a time.
// There are two kinds of key, and a pass over them does the following:
//
//	cluster/demo   creates the Node objects, summarises their status, and wakes nodes
//	               that need an action
//	node/demo/n1   observes the process, decides, acts on this node, and writes its
//	               status
//
// All decisions are made under one lock. Each decision is based on the last observed state of all
// nodes, and is recorded in that state immediately. So two workers cannot each stop a node while
// counting on the other node to stay up.
//
// Nodes continue to run when the controller exits. The next controller adopts them without
// restarting them. It finds their processes in the records that its predecessor stored, or by
// asking each node for its identity (adopt.go). It leaves a process alone if that process reports
// an unexpected name or data folder.
//
// A controller runs only the nodes whose host is an address of its machine (place.go). It observes
// the others over HTTP, and acts on them only when a user asks for a restart (elsewhere.go).
// Controllers on several machines exchange their copies of each Cluster (shared.go).
//
// Run starts these goroutines:
//
//	8 workers      each owns the state of the node whose key it processes
//	watchers       one per process: wait for its exit
//	recorder       writes events in bursts, so that recording an event never blocks
//	share          exchanges clusters, with one goroutine per peer and no lock held
//	runSave        saves the store after failed writes
//	throughput     writes the messages per second
//
// One more polls the file of the flag -f, and a request for the log of a node on another machine
// has one that owns the connection to that node.
//
// Events are recorded with Controller.events.
//
// Lock order: Controller.applyMu, Controller.holdMu, Controller.mu. applyMu is held for the whole
// change of a cluster's spec, which includes validating the spec, updating the Node objects and
// releasing holds. (A hold is a user's request to keep a node down.) holdMu is locked while a hold
// changes in memory and in the store. mu guards the state that workers share; the only I/O done
// under mu is reading the store. makeMu is taken after applyMu and before mu.
//
// The mutexes of the internal packages come after these, except that datadir.Folders takes mu
// during a purge. permissions.mu comes before the mutex of an access.List and reads of the store.
//
// Package controller/apiserver has the HTTP API, and package controller/proc starts and watches
// processes. The packages in controller/internal record events (recorder), send requests to nodes
// (nodeapi), manage files (datadir) and exchange clusters (share).
//
// Start reading at Run and Controller.reconcileNode.
package controller
