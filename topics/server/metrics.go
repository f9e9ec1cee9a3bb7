package server

import (
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/timesvc/latency"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// The label "result" of a publish is either an error code or one of these values. resultOther is
// used for error codes that have no counter of their own.
const (
	resultOK        = "OK"
	resultDuplicate = "DUPLICATE"
	resultOther     = "OTHER"
)

// metrics are the counters of a server. No metric is labelled by topic, because a node may have a
// million topics. docs/monitoring.md lists all metrics.
type metrics struct {
	publishes map[string]*atomic.Uint64 // a counter for each result; the map itself never changes
	latency   latency.Histogram         // how long acknowledged publishes took
	bytes     atomic.Uint64             // size of the acknowledged messages
	sent      atomic.Uint64             // messages sent to subscribers and readers
	slow      atomic.Uint64             // subscriptions that ended because their client was too slow
}

func newMetrics() *metrics {
	m := &metrics{publishes: make(map[string]*atomic.Uint64)}
	for _, r := range []string{resultOK, resultDuplicate, string(wire.Syntax), string(wire.NoTopic), string(wire.TooLarge), string(wire.Range),
		string(wire.Gap), string(wire.Reused), string(wire.Fenced), string(wire.NoProducer), string(wire.NoQuorum), string(wire.Busy), string(wire.Timeout), string(wire.Denied), string(wire.Internal), resultOther} {
		m.publishes[r] = new(atomic.Uint64)
	}
	return m
}

// CountAcknowledged counts messages that were acknowledged together, and records their latency.
func (s *Server) CountAcknowledged(messages, bytes int, duplicate bool, took time.Duration) {
	m, result := s.metrics, resultOK
	if duplicate {
		result = resultDuplicate
	}
	m.publishes[result].Add(uint64(messages))
	m.bytes.Add(uint64(bytes))
	m.latency.ObserveMany(took, messages)
}

// CountRefused counts messages that were not acknowledged.
func (s *Server) CountRefused(messages int, code wire.Code) {
	c := s.metrics.publishes[string(code)]
	if c == nil {
		c = s.metrics.publishes[resultOther]
	}
	c.Add(uint64(messages))
}

// CountSent counts messages that the Kafka port has sent to its clients.
func (s *Server) CountSent(messages int) { s.metrics.sent.Add(uint64(messages)) }

// CountClients changes the number of clients by delta. The Kafka port calls it when one of its
// connections opens or closes.
func (s *Server) CountClients(delta int) { s.clients.Add(int64(delta)) }

// Work holds the totals that a Server has counted since it was created, and its current numbers of
// clients and subscriptions.
type Work struct {
	Published latency.Snapshot // publishes that were acknowledged, and how long they took
	Failed    uint64           // publishes that were not acknowledged
	Sent      uint64           // messages sent to subscribers and readers

	Clients       int // connections, excluding those of the node's own HTTP server
	Subscriptions int
}

// Work returns the server's current totals and numbers.
func (s *Server) Work() Work {
	w := Work{Published: s.metrics.latency.Snapshot(), Sent: s.metrics.sent.Load(), Clients: int(s.clients.Load()), Subscriptions: int(s.subscriptions.Load())}
	for result, n := range s.metrics.publishes {
		if result != resultOK && result != resultDuplicate {
			w.Failed += n.Load()
		}
	}
	return w
}

// scrape reports the state of the node.
func (s *Server) scrape(out web.Scrape) {
	for result, n := range s.metrics.publishes {
		out.Counter("wiber_publishes_total", "Publishes of this node's clients, by result: OK, DUPLICATE or an error code.", n.Load(), "result", result)
	}
	out.Histogram("wiber_publish_seconds", "Time from a publish's arrival at this node to its acknowledgement.", s.metrics.latency.Snapshot())
	out.Counter("wiber_publish_bytes_total", "Bytes of acknowledged messages: payload, key and headers.", s.metrics.bytes.Load())
	out.Counter("wiber_slow_subscriptions_total", "Subscriptions that ended because their client was too slow.", s.metrics.slow.Load())
	out.Counter("wiber_messages_sent_total", "Messages sent to subscribers and readers.", s.metrics.sent.Load())
	out.Counter("wiber_wrong_passwords_total", "Logins with a wrong name or password, on all ports.", s.opts.Guard.WrongPasswords())
	out.Gauge("wiber_clients", "Client connections.", float64(s.clients.Load()))

	b := s.backend
	status := b.Status()
	if l := status.Load; l != nil {
		if l.DiskBytes > 0 {
			out.Gauge("wiber_data_folder_bytes", "Size of the files in the node's data folder.", float64(l.DiskBytes))
		}
		out.Gauge("wiber_message_bytes", "Size of the messages that have not expired.", float64(l.MessageBytes))
		if l.DiskFullSeconds > 0 {
			out.Gauge("wiber_data_folder_full_seconds", "Time until the disk of the data folder is full at the current rate of growth; absent if unknown.", float64(l.DiskFullSeconds))
		}
		if l.DiskFreeBytes != nil {
			out.Gauge("wiber_data_folder_free_bytes", "Free space of the file system that holds the data folder, for this user.", float64(*l.DiskFreeBytes))
		}
	}
	out.Gauge("wiber_node_info", "Always 1; the labels have the node, its cluster and its version.", 1, "node", status.Node, "cluster", status.Cluster, "version", status.Version)
	out.Bool("wiber_node_ready", "1 if the node is ready, else 0.", len(b.NotReady()) == 0)
	scrapeDamage(out, status.Problems)
	scrapeStorage(out, status.Storage)
	s.scrapeGroups(out)
	for _, g := range status.Groups {
		out.Gauge("wiber_group_term", "Raft term of a group.", float64(g.Term), "group", g.ID)
		out.Gauge("wiber_group_commit_index", "Raft index up to which a group's entries are committed, as this node knows.", float64(g.Commit), "group", g.ID)
		out.Gauge("wiber_group_applied_index", "Raft index up to which this node has applied a group's entries.", float64(g.Applied), "group", g.ID)
		out.Bool("wiber_group_leader", "1 if this node leads the group, else 0.", g.Leader == status.Node && g.Leader != "", "group", g.ID)
		for _, f := range g.Followers {
			out.Gauge("wiber_group_follower_lag", "Entries not yet confirmed to be on a replica's disk; only on the group's leader.", float64(f.Lag), "group", g.ID, "follower", f.Node)
		}
	}
	for _, l := range status.Links {
		out.Bool("wiber_link_up", "1 if this node's raft connection to a peer is up, else 0.", l.Up, "peer", l.Node)
	}
	states := make(map[string]int)
	for _, g := range status.Gossip {
		states[g.State]++
	}
	for state, n := range states {
		out.Gauge("wiber_gossip_nodes", "Nodes by gossip state, as seen by this node.", float64(n), "state", state)
	}
	out.Gauge("wiber_clock_eps_microseconds", "Maximum error of this node's time; -1 if it is not synchronised.", float64(status.Clock.Eps))
	out.Gauge("wiber_clock_offset_microseconds", "How far this node's own clock is ahead of the cluster's time; 0 while unknown.", float64(status.Clock.OffsetMicros))
	if drift := status.Clock.DriftPPM; drift != nil {
		out.Gauge("wiber_clock_drift_ppm", "How much faster this node's own clock runs than the cluster's time; absent while unknown.", *drift)
	}
	out.Gauge("wiber_sessions", "Client connections, including those of this node's own HTTP server.", float64(s.sessions.Load()))
	out.Gauge("wiber_subscriptions", "Open subscriptions.", float64(s.subscriptions.Load()))
	out.Gauge("wiber_streams", "Open streams of topics over HTTP: WebSockets and server-sent events.", float64(s.streams.Len()))
	out.Gauge("wiber_unanswered_bytes", "Memory reserved for unanswered requests.", float64(s.bytes.InUse()))

	n := b.Counters()
	out.Histogram("wiber_log_sync_seconds", "Duration of each fdatasync of the log.", n.LogSyncs)
	out.Counter("wiber_log_syncs_total", "Calls of fdatasync on the log.", n.LogSyncs.Count())
	out.Counter("wiber_log_frames_total", "Frames written to the log; one contains the waiting entries of all groups.", n.LogFrames)
	out.Counter("wiber_log_bytes_total", "Bytes written to the log.", n.LogBytes)
	out.Counter("wiber_scrubbed_bytes_total", "Bytes that the search for damaged files has read.", n.ScrubbedBytes)
	for group, changes := range n.LeaderChanges {
		out.Counter("wiber_group_leader_changes_total", "Leader changes of the group that this node has seen.", changes, "group", group)
	}
	for state, waiting := range map[string]int{"sent": n.ForwardsSent, "waiting": n.ForwardsWaiting} {
		out.Gauge("wiber_forwards", "Unanswered requests of this node: sent to their leaders, or waiting.", float64(waiting), "state", state)
	}
	out.Counter("wiber_cleaner_read_bytes_total", "Bytes that this node has read to clean compacted topics.", n.CleanerReadBytes)
	out.Counter("wiber_cleaner_copied_bytes_total", "Bytes that this node has written to the log again to clean compacted topics.", n.CleanerCopiedBytes)
	out.Gauge("wiber_cleaner_overdue_seconds", "For how long the oldest unfinished pass over a partition that this node leads has been due.", n.CleanerOverdue.Seconds())
	out.Counter("wiber_raft_messages_dropped_total", "Dropped raft messages: a queue was full, or the peer was not connected.", n.MessagesDropped)
	for what, packets := range map[string]uint64{"sent": n.PacketsSent, "received": n.PacketsReceived, "untaken": n.PacketsUntaken, "strange": n.PacketsStrange, "no-room": n.PacketsNoRoom} {
		out.Counter("wiber_peer_packets_total", "UDP packets of the peer port, by outcome.", packets, "what", what)
	}
	for what, probes := range map[string]uint64{"asked": n.ProbesAsked, "answered": n.ProbesAnswered} {
		out.Counter("wiber_clock_probes_total", "Clock probes sent by this node: requests (asked) and replies (answered).", probes, "what", what)
	}
}

func scrapeStorage(out web.Scrape, s nodestatus.Storage) {
	out.Counter("wiber_freed_bytes_total", "Bytes of the files that were freed because their messages had expired, were deleted or were compacted.", s.FreedBytes)
	out.Counter("wiber_compacted_bytes_total", "Bytes that compaction has copied.", s.CompactedBytes)
	out.Counter("wiber_fetched_bytes_total", "Bytes fetched from peers to catch up or to repair files.", s.FetchedBytes)
	out.Counter("wiber_snapshots_installed_total", "Snapshots installed because a leader's log no longer had the entries that this node needed.", s.Snapshots)
	out.Counter("wiber_repaired_files_total", "Damaged files that were replaced.", s.Repairs)
}

// scrapeDamage reports the gauge wiber_damaged_files with the value 1 for each damaged file. If no
// file is damaged, it reports the gauge once, with the value 0.
func scrapeDamage(out web.Scrape, problems []nodestatus.Problem) {
	gauge := func(file string, value float64) {
		out.Gauge("wiber_damaged_files", "1 for each damaged file in the node's data folder; 0 if there is none.", value, "file", file)
	}
	none := true
	for _, p := range problems {
		if p.File != "" {
			gauge(p.File, 1)
			none = false
		}
	}
	if none {
		gauge("", 0)
	}
}
