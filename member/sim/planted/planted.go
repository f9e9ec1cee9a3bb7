// Package planted lists known bugs, which tests build into the program to prove that the simulation
// finds them.
//
// A build with the tag "planted" has the bug named by the environment variable WIBER_PLANTED_BUG.
// In all other builds Bug is an empty constant, so the compiler removes the faulty code. Each bug
// is guarded by a check like this:
//
//	if planted.Bug == planted.VoteNotPersisted {
//
// The tests of member/sim run the simulation with each bug.
package planted

// The bugs. Each comment names the package that contains the bug.
const (
	// TruncateOnCRC (raftnode/wal): recovery treats damage before the synced-through offset as the
	// end of the log.
	TruncateOnCRC = "truncate_on_crc"

	// AckBeforeFsync (raftnode): messages that must wait for an append are sent at once.
	AckBeforeFsync = "ack_before_fsync"
	// VoteNotPersisted (raftnode): the vote is left out of the hard states that are written.
	VoteNotPersisted = "vote_not_persisted"
	// ReadWithoutQuorum (raftnode): a leader answers reads without asking a majority.
	ReadWithoutQuorum = "read_without_quorum"
	// ForgedTerm (raftnode): messages with impossible terms and indexes reach raft.
	ForgedTerm = "forged_term"

	// DedupInMemory (topics): ids and producers are only in memory, so a restart forgets them.
	DedupInMemory = "dedup_in_memory"
	// ClosedUnbound (topics): a node uses a closed timestamp too early, before it has applied all
	// entries that the leader had stamped when it closed that timestamp.
	ClosedUnbound = "closed_unbound"
	// ClosedUnsynchronised (topics): a leader that does not know the time closes
	// timestamps by its own clock.
	ClosedUnsynchronised = "closed_unsynchronised"
	// TimeByStamps (topics): a shard expires ids and producers by timestamps, which jump with the
	// clocks.
	TimeByStamps = "time_by_stamps"
	// ChainWithoutMessages (topics): the chain hash does not cover the commands' checksums,
	// so replicas with different messages look equal.
	ChainWithoutMessages = "chain_without_messages"
	// UncheckedStamps (topics): the bytes in front of a record batch are read without
	// verifying their checksum.
	UncheckedStamps = "unchecked_stamps"
	// ForgottenKnown (topics): an expired id is still recognised until its slot in the table is
	// cleared, which happens at different times on different replicas.
	ForgottenKnown = "forgotten_known"
	// OlderCatalogue (topics): a shard's leader uses its copy of the catalogue even if the shard's
	// log already refers to a newer version.
	OlderCatalogue = "older_catalogue"
	// EpochsIgnored (topics): a producer can still publish after another process has
	// started a newer epoch.
	EpochsIgnored = "epochs_ignored"
	// PartitionsIgnored (topics): a shard accepts messages whose partition was chosen from
	// an earlier number of partitions.
	PartitionsIgnored = "partitions_ignored"
	// AgeByTimestamps (topics): messages expire by their timestamps alone, so a leader with a
	// wrong clock deletes new ones.
	AgeByTimestamps = "age_by_timestamps"
	// PartialCheckpoint (topics): the checkpoint that replaces a damaged one contains only the
	// latest changes.
	PartialCheckpoint = "partial_checkpoint"
	// RestoredForgotten (topics): a partition accepts a message from a backup only if all its earlier
	// messages also came from a backup. Checkpoints do not record whether they did, so after a
	// restart the partition refuses the rest of the backup.
	RestoredForgotten = "restored_forgotten"
	// StretchAcrossGap (topics): a batch is added to a stretch although its command does not
	// directly follow the stretch in the entry.
	StretchAcrossGap = "stretch_across_gap"
	// BatchersInMemory (topics): checkpoints omit Kafka's producers, so a restart forgets them.
	BatchersInMemory = "batchers_in_memory"
	// OnlyLastBatch (topics): only the last batch of a Kafka producer is recognised as a duplicate.
	OnlyLastBatch = "only_last_batch"
	// GroupTermIgnored (topics): a previous coordinator can still change a consumer group.
	GroupTermIgnored = "group_term_ignored"

	// AssignedBeforeSaved (topics/kafka): members get their assignment before the log has it.
	AssignedBeforeSaved = "assigned_before_saved"
	// MembersNotLoaded (topics/kafka): a new coordinator does not take over a group's members.
	MembersNotLoaded = "members_not_loaded"

	// ReusedAccepted (member): a different message under a known id or number is
	// acknowledged as if it were stored.
	ReusedAccepted = "reused_accepted"
	// StaleAccepted (member): a node on an older copy of its folder is accepted.
	StaleAccepted = "stale_accepted"
	// ErasedAccepted (member): a node with an erased folder joins under its previous raft id.
	ErasedAccepted = "erased_accepted"
	// ForgedStart (member): requests with a forged start number are accepted.
	ForgedStart = "forged_start"
	// NoReserve (member): no disk space is reserved, so a node cannot free any after another
	// program has filled the disk.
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
	// TransferFromApplied (member): a replica that needs a snapshot fetches only the batches after
	// its applied index, instead of all those after the last entry that it has indexed. It loses
	// the batches in between, because installing the snapshot discards their positions.
	TransferFromApplied = "transfer_from_applied"
	// SnapshotNotSaved (member): node.json does not record that a snapshot has replaced a group's log.
	SnapshotNotSaved = "snapshot_not_saved"
)
