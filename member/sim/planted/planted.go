// Package planted lists deliberate bugs. Tests build them into the program to prove that the
// simulation or "wiberctl verify" finds them.
//
// A build with the tag "planted" has the bug named by the environment variable WIBER_PLANTED_BUG.
// In all other builds Bug is an empty constant, so the compiler removes the faulty code. Each bug
// is guarded by a check like this:
//
//	if planted.Bug == planted.VoteNotPersisted {
//
// The tests of member/sim run the simulation with each bug of the first list.
package planted

// The bugs. Each comment names the package that contains the bug.
const (
	// TruncateOnCRC (raftnode/wal): recovery treats damage before the synced-through offset as the
	// end of the log.
	TruncateOnCRC = "truncate_on_crc"

	// AckBeforeFsync (raftnode): raft messages that must wait until the log is synced are sent at
	// once.
	AckBeforeFsync = "ack_before_fsync"
	// VoteNotPersisted (raftnode): the vote is left out of the hard states that are written.
	VoteNotPersisted = "vote_not_persisted"
	// ReadWithoutQuorum (raftnode): a leader answers reads without asking a majority.
	ReadWithoutQuorum = "read_without_quorum"
	// ForgedTerm (raftnode): messages with impossible terms and indexes reach raft.
	ForgedTerm = "forged_term"
	// QuiescedEarly (raftnode): a leader lists a group in its shared heartbeats although a follower
	// lacks entries.
	QuiescedEarly = "quiesced_early"
	// ShrinkOntoDead (raftnode): a leader changes the voters although a majority of the new voters
	// does not respond.
	ShrinkOntoDead = "shrink_onto_dead"

	// DedupInMemory (topics): ids and producers are only in memory, so a restart forgets them.
	DedupInMemory = "dedup_in_memory"
	// ClosedUnbound (topics): a node uses a closed timestamp as soon as it receives it. It should
	// first apply all entries that the leader had stamped before closing that timestamp.
	ClosedUnbound = "closed_unbound"
	// ClosedUnsynchronised (topics): a leader whose clock is not synchronised still closes
	// timestamps, using that clock.
	ClosedUnsynchronised = "closed_unsynchronised"
	// TimeByStamps (topics): a shard uses timestamps instead of its elapsed time to decide when to
	// forget ids and producers, so it forgets them early if the clocks jump.
	TimeByStamps = "time_by_stamps"
	// ChainWithoutMessages (topics): the chain hash does not cover the commands' checksums,
	// so replicas with different messages look equal.
	ChainWithoutMessages = "chain_without_messages"
	// UncheckedStamps (topics): the bytes in front of a record batch, which include its stamp, are
	// read without verifying their checksum.
	UncheckedStamps = "unchecked_stamps"
	// ForgottenKnown (topics): an expired id is still recognised until its slot in the table is
	// cleared, which happens at different times on different replicas.
	ForgottenKnown = "forgotten_known"
	// OlderCatalogue (topics): a shard's leader uses its copy of the catalogue even if the shard's
	// log already refers to a newer version of the catalogue.
	OlderCatalogue = "older_catalogue"
	// EpochsIgnored (topics): a producer can still publish after another process has
	// started a newer epoch.
	EpochsIgnored = "epochs_ignored"
	// PartitionsIgnored (topics): a shard accepts messages whose partition was computed from an
	// outdated number of partitions.
	PartitionsIgnored = "partitions_ignored"
	// AgeByTimestamps (topics): messages expire by their timestamps alone, so a leader with a wrong
	// clock deletes recent messages.
	AgeByTimestamps = "age_by_timestamps"
	// PartialCheckpoint (topics): the checkpoint that replaces a damaged one contains only the
	// latest changes.
	PartialCheckpoint = "partial_checkpoint"
	// RestoredForgotten (topics): checkpoints do not record that all messages of a partition came
	// from a backup. Only such a partition accepts further messages from a backup, so after a
	// restart the partition refuses the rest of the backup.
	RestoredForgotten = "restored_forgotten"
	// StretchAcrossGap (topics): a batch is added to a stretch although other commands lie between
	// the two in the entry.
	StretchAcrossGap = "stretch_across_gap"
	// BatchersInMemory (topics): checkpoints omit Kafka's producers, so a restart forgets them.
	BatchersInMemory = "batchers_in_memory"
	// OnlyLastBatch (topics): only the last batch of a Kafka producer is recognised as a duplicate.
	OnlyLastBatch = "only_last_batch"
	// GroupTermIgnored (topics): a previous coordinator can still change a consumer group.
	GroupTermIgnored = "group_term_ignored"
	// LevelIgnored (topics): a leader writes the newest entry format, whatever the feature level is.
	LevelIgnored = "level_ignored"
	// CopyAtOldCursor (topics): a copy is accepted although it does not begin at the cursor of the
	// current pass.
	CopyAtOldCursor = "copy_at_old_cursor"
	// PreviousPassFreed (topics): all copies of the previous pass count as dead as soon as the next
	// pass begins.
	PreviousPassFreed = "previous_pass_freed"
	// CursorNotSaved (topics): checkpoints omit the cursor of a pass, so a restart forgets it.
	CursorNotSaved = "cursor_not_saved"
	// StaleCut (topics): a cut is applied although its offsets were copied after it was computed.
	StaleCut = "stale_cut"

	// WindowNotChecked (member/internal/clean): the cleaner does not look for newer messages beyond
	// its window, so a replaced value can outlive the tombstone of its key.
	WindowNotChecked = "window_not_checked"
	// TombstoneDroppedAtOnce (member/internal/clean): a tombstone is dropped by the first pass that
	// reaches it.
	TombstoneDroppedAtOnce = "tombstone_dropped_at_once"
	// LastBatchCleaned (member/internal/clean): a pass also rewrites the partition's last batch, so
	// a partition can end in a gap.
	LastBatchCleaned = "last_batch_cleaned"

	// AssignedBeforeSaved (topics/kafka): the members of a consumer group get their assignment
	// before it is stored in the log.
	AssignedBeforeSaved = "assigned_before_saved"
	// MembersNotLoaded (topics/kafka): a new coordinator does not load the members of a consumer
	// group from the log.
	MembersNotLoaded = "members_not_loaded"

	// ReusedAccepted (member): a message that reuses the id or sequence number of a different
	// message is acknowledged as if it were stored.
	ReusedAccepted = "reused_accepted"
	// StaleAccepted (member): a node that was started from an outdated copy of its folder is
	// accepted into the cluster.
	StaleAccepted = "stale_accepted"
	// ErasedAccepted (member): a node with an erased folder joins under its previous raft id.
	ErasedAccepted = "erased_accepted"
	// ReadyWhenVoting (member): a new replica is ready as soon as it votes in all groups, although
	// majorities still depend on its old replica.
	ReadyWhenVoting = "ready_when_voting"
	// ForgedStart (member): requests with a forged start number are accepted.
	ForgedStart = "forged_start"
	// NoReserve (member): no disk space is reserved, so a node lacks the room that it needs to free
	// segments after another program has filled the disk.
	NoReserve = "no_reserve"
	// MovedIDs (member): after a topic gains partitions, a message's id is not looked up in the
	// partition that its key mapped to before.
	MovedIDs = "moved_ids"
	// FreedWhileLive (raftnode/wal): all of a partition's batches in a segment count as dead as
	// soon as the first one is dead.
	FreedWhileLive = "freed_while_live"
	// FreedBeforeCheckpoint (member): segments are freed although a restart would still need them.
	FreedBeforeCheckpoint = "freed_before_checkpoint"
	// MergedWithoutCopy (member): compaction frees small store segments without copying their batches.
	MergedWithoutCopy = "merged_without_copy"
	// TransferFromApplied (member): a replica that needs a snapshot fetches too few batches. It
	// should start after the last entry that it has indexed, but starts after the last entry that
	// it has applied. The batches between these two entries are lost, because installing the
	// snapshot discards their positions.
	TransferFromApplied = "transfer_from_applied"
	// SnapshotNotSaved (member): node.json does not record that a snapshot has replaced a group's log.
	SnapshotNotSaved = "snapshot_not_saved"
	// MovedBeforeSettled (member): a move is reported as complete before the group has committed an
	// entry in its new configuration, so the old replicas go while a restart would still need them.
	MovedBeforeSettled = "moved_before_settled"
	// StaleTarget (member): a leader follows the target in its copy of the catalogue, which may be
	// older than the target in the group's log.
	StaleTarget = "stale_target"
	// WrongFounders (member): a node that joins later starts its groups with the current nodes as
	// voters instead of the founding ones.
	WrongFounders = "wrong_founders"
	// TailNotRewritten (member): the uncommitted entries of a group without a leader stay in their
	// segment, which stops all checkpoints of the node.
	TailNotRewritten = "tail_not_rewritten"
	// LostNodeAccepted (member): a node that a recovery has given up is accepted when it returns.
	LostNodeAccepted = "lost_node_accepted"
)

// The bugs that only "wiberctl verify" has to find. Some are in code that the simulation does not run.
const (
	// TimeoutAsRefusal (member): a request that times out after it was sent to the leader is reported
	// as not written.
	TimeoutAsRefusal = "timeout_as_refusal"
	// FollowsIgnored (topics): a Kafka batch is stored although it does not follow its producer's
	// previous batch.
	FollowsIgnored = "follows_ignored"
	// FollowerSkipsBatch (member): a follower leaves a batch out when it reads a partition.
	FollowerSkipsBatch = "follower_skips_batch"
	// ResumeSkipsOne (topics/client): a subscription resumes one message too late.
	ResumeSkipsOne = "resume_skips_one"
	// CommitBeforeSaved (topics/kafka): a commit of offsets is acknowledged before it is in the log.
	CommitBeforeSaved = "commit_before_saved"
	// NoRedial (raftnode/transport): a link that was up is not dialled again after it breaks.
	NoRedial = "no_redial"
)
