// Package controller starts, stops and restarts the nodes of clusters.
//
// One goroutine owns each cluster (owner.go). It passes what happens to a supervise.Cluster, which
// decides, and carries out the effects that come back (effects.go). Writes to the store and signals
// happen at once and in order. Slow effects, such as requests to nodes, run as tasks in the
// background, and their results are the next inputs. If a write fails, the owner drops its state and
// reads it from the store again, as the next controller would.
//
// Controller is the backend of the HTTP API. It checks and stores specs, and passes requests such as
// a restart to the owners. Reads use the store, or the view that an owner publishes after each step.
//
// Nodes continue to run when the controller exits. The next controller adopts them without
// restarting them. It finds their processes in the records that its predecessor stored, or by
// asking each node for its identity (adopt.go). It leaves a process alone if that process reports
// an unexpected name or data folder.
//
// A controller runs only the nodes whose host is an address of its machine (place.go). It observes
// the others over HTTP, and acts on them only when a user asks for a restart. Controllers on several
// machines exchange their copies of each Cluster (shared.go).
//
// Run starts these goroutines:
//
//	owners        one per cluster, with their tasks and one watcher per process
//	recorder      writes events in bursts, so that recording an event never blocks
//	throughput    writes the messages per second
//	reconcileAll  exchanges clusters, with one goroutine per peer
//	runSave       saves the store and the cluster files after failed writes
//
// One more polls the file of the flag -f, and a request for the log of a node on another machine
// has one that owns the connection to that node.
//
// Controller.applyMu is held for the whole change of a cluster, including the wait for its owner to
// see the change. So an owner never takes it; its tasks may. applyMu comes before the mutexes of the
// internal packages. permissions.mu comes before the mutex of an access.List and reads of the store.
//
// Package controller/apiserver has the HTTP API, and package controller/proc starts and watches
// processes. Start reading at Run and owner.run.
package controller
