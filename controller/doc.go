// Package controller starts, stops and restarts the nodes of clusters.
//
// It compares the desired state (the Cluster objects in its store) with the observed state
// (processes, and the HTTP responses of nodes), and carries out the actions that controller/plan
// returns. Each pass reads the current state. A notification of a change, such as the exit of a
// process, therefore only makes the next pass start earlier.
//
// A work queue has these keys, each processed by one worker at a time:
//
//	cluster/demo   creates the Node objects, summarises their status, and wakes nodes
//	               that need an action
//	node/demo/n1   observes the process, decides, acts on this node, and writes its
//	               status
//
// All decisions are made under one lock. Each is based on the last observed state of all nodes and
// updates that state immediately, so two workers cannot each stop a node while counting on the
// other node to stay up.
//
// Nodes continue to run when the controller exits. The next controller adopts them without a
// restart, using its stored records or the identity that each node reports (adopt.go). It leaves a
// process alone if that process reports a different name or data folder.
//
// Events are recorded with Controller.normal and Controller.warning.
//
// Lock order: Controller.applyMu, Controller.holdMu, Controller.mu. applyMu is held while the spec
// of a cluster changes, which includes validating it, updating the Node objects and releasing
// holds. holdMu is held while a hold changes in memory and in the store. mu guards the state that
// workers share; the only I/O done under it is reading the store. fileMu is held while a cluster
// file for nodes is written; no other lock is taken under it.
//
// Package controller/apiserver has the HTTP API, controller/proc the processes. Start reading at
// Run and Controller.reconcileNode.
package controller
