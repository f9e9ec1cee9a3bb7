// Package controller starts, stops and restarts the nodes of clusters.
//
// It compares the desired state (the Cluster objects in its store) with the observed state
// (processes, and the HTTP responses of nodes), and carries out the actions that controller/plan
// returns. Each pass reads the current state, so events only start the next pass earlier.
//
// A work queue has these keys, each processed by one worker at a time:
//
//	cluster/demo   creates the Node objects, summarises their status, and wakes nodes
//	               that need an action
//	node/demo/n1   observes the process, decides, acts on this node, and writes its
//	               status
//
// Decisions are made under one lock from the last observed state of all nodes, and change that
// state at once. So two workers cannot each stop a node while counting on the other node to stay up.
//
// Nodes continue to run when the controller exits. The next controller adopts them without a
// restart, by their records or by their responses (adopt.go), and then treats them like its own. It
// does not touch a process that reports another name or data folder.
//
// Events are recorded with Controller.normal and Controller.warning.
//
// Lock order: Controller.applyMu, Controller.holdMu, Controller.mu. applyMu is held while the spec
// of a cluster changes, including the checks, the Node objects and the end of holds. holdMu is held
// while a hold changes in memory and in the store. mu guards the state that workers share; the only
// I/O under it are reads of the store. fileMu is held while a cluster file for nodes is written; no
// other lock is taken under it.
//
// Package controller/apiserver has the HTTP API, controller/proc the processes. Start reading at
// Run and Controller.reconcileNode.
package controller
