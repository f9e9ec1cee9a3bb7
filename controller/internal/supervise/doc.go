// Package supervise decides what happens to the processes of one cluster.
//
// A Cluster is a state machine. Step records an Input, plans from the whole state with package
// plan, and returns Effects. The caller carries them out in order, and feeds their results back as
// inputs. The package has no goroutine, clock, lock, disk or network, so a test or a preview can run
// it against a model.
//
// Slow effects are tasks: the caller runs them in the background. A node has at most one task at a
// time, so a node that hangs delays no other. A look is the sequence of tasks that finds out how a
// node is: Locate, then Search, Probe or Observe. A start is a look, Prepare and Start.
//
// Invariants:
//
//	A start is saved before its process exists, and the process before any status shows it. So a
//	folder never has two processes, and no process is forgotten.
//	A result names its process, and is dropped if the node has another one. So only the recorded
//	process gets a signal.
//	A node is started or stopped only after a look that began after plan chose that action. A
//	disruptive stop also needs such a look at every ready node. So no unforced action costs the
//	cluster its quorum.
//	A node that the spec does not list runs until the layout has the requested revision and has
//	removed it. Only that revision is submitted, so an older layout never replaces a newer one.
//	Records and holds are saved before the other effects of their step. So a run that is
//	interrupted anywhere ends in the same state as one that is not.
//
// If a save fails, the caller must drop the step's remaining effects and the Cluster, and continue
// with a new Cluster as after a crash.
//
// The package does not validate or store specs. Start reading at Cluster.Step.
package supervise
