// Package store keeps a node's identity and checkpoint manifest in node.json (Meta), and the
// state of its groups in state files (State).
//
// State files are sorted, have checksums, and are never changed. The state of a group consists of a
// base file and several delta files; each checkpoint adds one delta. If a key is in more than one
// file, the newest file wins. When there are many deltas, they are merged into a new base.
//
// Invariants, each with a test of the same name:
//
//	WholeCheckpoint: after a crash during a checkpoint, either all groups have the old
//	                 checkpoint or all have the new one (D2).
//	DamageIsNamed:   if a state file is damaged, Restore reports the file and the offset,
//	                 and does not change any file.
//
// Not here: the log (raftnode/wal) and the meaning of the state (topics). The formats are
// docs/internals/formats/state.md and docs/internals/formats/identity.md. Start reading at State.Save.
package store
