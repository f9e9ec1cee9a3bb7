package member

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/gossip"
	"github.com/wiber/wiber/member/internal/catalogue"
	"github.com/wiber/wiber/member/internal/embedded"
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/internal/recovery"
	"github.com/wiber/wiber/member/internal/watchdog"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/timesvc/loglimit"
	"github.com/wiber/wiber/topics/kafka"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/server"
)

// Options configure a node.
type Options struct {
	// Node is the node's id in Cluster.
	Node string
	// Cluster is the cluster's configuration. It must be validated and have its defaults filled in.
	Cluster *v1alpha1.Cluster
	// Latest returns the configuration that the node would get if it started now. The node uses it
	// only to find peers that have restarted with another peer port. It is called concurrently, and
	// must not block. Optional.
	Latest func() *v1alpha1.Cluster
	// DataRoot contains a folder for each node. Default: Cluster.Spec.DataRoot.
	DataRoot string
	// Bootstrap contains the nodes that form the cluster. Default: all nodes that are not stopped.
	Bootstrap []string
	// Join has the addresses (host:peerPort) of further nodes that an empty folder asks. If it is
	// set, the node never forms a new cluster.
	Join []string
	// AllowedHosts and AllowedOrigins are passed to access.Options as Hosts and Origins. The
	// cluster's own host names are always allowed.
	AllowedHosts, AllowedOrigins []string
	// Certificate is the TLS certificate that is presented to clients. Default: a certificate that
	// is derived from Key.
	Certificate key.Files
	// Access has the current permissions of clients. Default: only admin has permissions.
	Access *access.List
	// LivenessTimeout returns the current spec.livenessTimeout. It must not block. Default: that of Cluster.
	LivenessTimeout func() time.Duration
	// Console, if set, gets the stacks of the goroutines when the node begins to hang.
	Console io.Writer
	// Rescue runs the node alone and read-only, with every message that its log has; see readonly.go.
	Rescue bool
	// Key authenticates the nodes of the cluster.
	Key     *key.Key
	Clock   timesvc.Clock
	Logger  *slog.Logger
	Version string

	process  *process       // set by Run
	embedded *embedded.Node // set by Run; nil unless package wibertest runs the node

	cutGossip   *atomic.Bool  // for tests: drops all of the node's gossip while true
	sampleEvery time.Duration // for tests: overrides the constant sampleEvery if not 0
	referFor    time.Duration // for tests: lengthens activeClientsTime
	forceExit   bool          // for tests: when the context of Run ends, the node drains without permission to leave
}

// hosts returns the names and addresses by which clients may reach the node.
func (o Options) hosts() []string {
	hosts := slices.Clone(o.AllowedHosts)
	for _, n := range o.Cluster.Spec.Nodes {
		advertised, _ := n.KafkaAddress()
		hosts = append(hosts, n.Host, advertised)
	}
	return hosts
}

// mayReplace reports whether the node continues as a new replica if it has lost data.
func (n *node) mayReplace() bool {
	var m *Membership
	if e := n.engine.Load(); e != nil {
		m = e.Membership()
	} else if n.folder != nil {
		m = n.identity().Member
	}
	if m == nil { // only the file knows the cluster
		return !n.o.Rescue && replaceable(len(n.o.Cluster.Spec.Nodes))
	}
	self, _ := m.byName(n.o.Node)
	return !n.o.Rescue && m.canReplace(self)
}

// peerAddr returns the address of a node's peer port.
func peerAddr(n v1alpha1.NodeSpec) string { return net.JoinHostPort(n.Host, strconv.Itoa(n.PeerPort)) }

// node is the state that the goroutines of a running node share.
type node struct {
	o        Options
	clock    timesvc.Clock
	log      *slog.Logger
	self     v1alpha1.NodeSpec
	dir      string
	tick     time.Duration
	start    time.Time
	guard    *access.Guard
	folder   *Folder
	links    *links
	inbox    inbox
	settlec  chan struct{} // wakes the settle loop
	layoutc  chan struct{} // wakes the layout loop
	removedc chan error    // gets the peers' refusal when the node has been removed
	// greeted is set when the peers that ran at the start have not refused this node.
	greeted atomic.Bool

	exit     *exit
	resolver *resolver
	watchdog watchdog.Watchdog
	faults   faults

	boot struct {
		mu   sync.Mutex // guards the fields below
		b    *Bootstrap
		wait string // what the node is waiting for
		full string // why the disk cannot hold the data of a new replica; empty if it can
	}

	// These fields are set while the node starts, before it serves clients.
	ports    ports
	packets  *packetPort
	time     *clock // the cluster's time
	readOnly string // why the node is read-only; empty if it is not

	engine atomic.Pointer[Engine]
	gossip atomic.Pointer[gossip.Gossip]   // nil until gossip has started
	load   atomic.Pointer[nodestatus.Load] // nil during the first second after the start
}

// Run runs a node until ctx ends or an error occurs. When ctx ends, the node waits until the
// cluster can spare it, and then drains: it answers accepted requests and transfers leadership. If
// the returned error matches ErrNotRestartable, a restart will not help. If the node stopped
// because a restart was requested over HTTP, the error is ErrRestart.
//
// If the node's folder has lost data that the node acknowledged, and the other nodes form a
// majority, the node continues as a new replica. If it was already asked to exit, it exits instead,
// and becomes a new replica at its next start.
//
// Run returns nil when the node has been removed from its cluster.
func Run(ctx context.Context, o Options) error {
	o.process, o.embedded = newProcess(o), embedded.From(ctx)
	for {
		again, err := runOnce(ctx, o)
		if err == nil && o.process.restart.Load() && ctx.Err() == nil {
			return ErrRestart
		}
		if err == nil && o.process.resume.Swap(false) && ctx.Err() == nil {
			continue
		}
		if !again {
			return err
		}
		o.Logger.Error("the data of this node must not be used any more; rejoining the cluster as a new replica", "node", o.Node, "reason", err)
	}
}

// runOnce runs the node until it stops. again is true if the node has to restart as a new replica,
// and err is then the reason.
func runOnce(ctx context.Context, o Options) (again bool, err error) {
	n, release, err := open(o)
	if err != nil {
		return false, err
	}
	defer release()
	defer n.faults.heal()
	if err := n.awaitAddress(ctx, n.listen); errors.Is(err, errDrained) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer n.ports.close()
	err = n.run(ctx)
	if errors.Is(err, recovery.ErrRestart) {
		n.log.Warn("restarting to recover from a lost majority")
		o.process.resume.Store(!n.exit.isRequested())
		return false, nil
	}
	lost, ok := errors.AsType[*LostError](err)
	if !ok {
		return false, err
	}
	_, superseded := errors.AsType[supersededError](err)
	if !superseded && !n.mayReplace() {
		return false, lost.refusal()
	}
	if n.isRemoval(n.engine.Load(), err) {
		n.log.Info("this node was removed from the cluster; its folder is kept", "folder", n.dir)
		return false, n.folder.Retire(removedReason, n.wall())
	}
	if rerr := n.folder.Retire(lost.Reason, n.wall()); rerr != nil {
		return false, errors.Join(err, rerr)
	}
	if n.exit.isRequested() {
		n.log.Error("the data of this node must not be used any more; it rejoins the cluster as a new replica at its next start", "reason", err)
		return false, nil
	}
	return true, err
}

// newGuard returns the access guard for the node's HTTP server.
func newGuard(o Options) *access.Guard {
	guard := access.Options{
		Hosts: o.hosts(), Origins: o.AllowedOrigins, List: o.Access, Logger: loglimit.New(o.Logger.With("node", o.Node)),
		Passwords: o.Key.Password, SecondPasswords: o.Key.SecondPassword,
	}
	if o.embedded != nil {
		guard.IsLocal = embedded.IsLocal
	}
	return access.New(guard)
}

// open locks and reads the node's folder.
func open(o Options) (n *node, release func(), err error) {
	if o.process == nil {
		o.process = newProcess(o)
	}
	if o.DataRoot == "" {
		o.DataRoot = o.Cluster.Spec.DataRoot
	}
	if o, err = o.withOwnAddress(); err != nil {
		return nil, nil, err
	}
	self, _ := o.Cluster.Spec.Node(o.Node)
	path, err := filepath.Abs(o.DataRoot)
	if err != nil {
		return nil, nil, err
	}
	if err := (vfs.OS{}).MkdirAll(path); err != nil {
		return nil, nil, fmt.Errorf("create the data root: %w; make its parent folder writable, or choose another data root", err)
	}
	root, err := dataroot.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			root.Close()
		}
	}()
	if err := dataroot.AddNode(root, o.Node); err != nil {
		return nil, nil, err
	}
	n = &node{
		o: o, clock: o.Clock, log: o.Logger.With("node", o.Node), self: self, dir: filepath.Join(root.Name(), o.Node),
		tick: time.Duration(o.Cluster.Spec.ElectionTimeout) / group.ElectionTicks, guard: newGuard(o),
		inbox: newInbox(), settlec: make(chan struct{}, 1), links: newLinks(),
		layoutc: make(chan struct{}, 1), removedc: make(chan error, 1),
		exit: newExit(o), resolver: newResolver(o.Clock), faults: newFaults(o),
	}
	n.start = n.wall()
	var fsys vfs.FS = vfs.Under(root)
	if o.embedded != nil {
		fsys = o.embedded.FS(fsys)
	}
	fsys = n.watchdog.FS(n.faults.FS(fsys))
	if err := fsys.SyncDir(root.Name()); err != nil {
		return nil, nil, fmt.Errorf("data root: %w", err)
	}
	lock, err := fsys.Lock(filepath.Join(n.dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, nil, fmt.Errorf("data folder %s: %w: node %s is already running there; stop it, or use another folder", n.dir, err, o.Node)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("data folder %s: %w", n.dir, err)
	}
	release = func() {
		lock.Close()
		root.Close()
	}
	n.folder, err = OpenFolder(fsys, n.dir, o.Node, rand.Reader)
	if lost, ok := errors.AsType[*LostError](err); ok {
		if err = lost.refusal(); n.mayReplace() {
			n.folder, err = retireFolder(fsys, n.dir, o.Node, rand.Reader, lost.Reason, n.start)
		}
	}
	if err == nil {
		err = n.checkIdentity()
	}
	if err != nil {
		lock.Close()
		return nil, nil, err
	}
	return n, release, nil
}

// identity returns the identity of the node in its folder.
func (n *node) identity() Identity { return n.folder.Identity() }

// checkIdentity returns an error if the folder does not match the settings.
func (n *node) checkIdentity() error {
	m, c := n.identity().Member, n.o.Cluster
	if m == nil {
		return nil
	}
	switch {
	case m.Cluster != c.Name:
		return &RefusedError{fmt.Sprintf("folder %s belongs to cluster %q, not to %q; use another dataRoot", n.dir, m.Cluster, c.Name)}
	case m.Shards != c.Spec.Shards:
		return &RefusedError{fmt.Sprintf("folder %s was created with shards: %d, but the file has shards: %d; the number of shards cannot be changed", n.dir, m.Shards, c.Spec.Shards)}
	}
	return nil
}

// newID returns 16 random bytes in hex.
func newID() string {
	var b [16]byte
	_, _ = rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

func nodeIDs(c *v1alpha1.Cluster, withStopped bool) []string {
	var ids []string
	for _, s := range c.Spec.Nodes {
		if withStopped || !s.Stopped {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// run joins the cluster, recovers the log, and serves until the node has drained.
func (n *node) run(ctx context.Context) (err error) {
	hard, cut := context.WithCancelCause(context.WithoutCancel(ctx)) // canceling hard stops everything without draining
	defer cut(nil)
	defer context.AfterFunc(ctx, func() {
		if n.o.embedded != nil {
			cut(embedded.ErrKilled)
		} else {
			n.requestExit("the process was asked to exit", n.o.forceExit)
		}
	})()
	context.AfterFunc(hard, n.faults.stop)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cut(nil)
	start := func(run func() error) {
		wg.Go(func() {
			if err := run(); err != nil {
				cut(err)
			}
		})
	}

	wg.Go(func() { n.watchLoop(hard) })
	limited := loglimit.New(n.log) // rate-limited, for log lines that any client can cause
	peers := &peerPort{ln: n.ports.peer, key: n.o.Key, clock: n.clock, reply: n.reply, warn: limited.Warn, faults: n.faults.Hooks,
		gossip: n.gossipStream, recovery: n.serveRecovery, links: func(c net.Conn) { n.links.serve(hard, c) }}
	start(func() error { return peers.serve(hard) })
	n.packets = newPacketPort(n.ports.packets, n.clock, limited.Warn, gossip.FirstByte, timesvc.ProbeByte)
	wg.Go(func() { n.packets.serve(hard) })
	openFiles := openFilesLimit()
	most := n.limits().clients
	clients, webs, kafkas := places(openFiles, most)
	if clients < most {
		n.log.Warn("the limit of open files also limits the number of connections; raise it with ulimit -n", "open_files", openFiles, "clients", clients, "http", webs, "kafka", kafkas)
	}
	web := server.NewWeb(nodeBackend{n: n}, n.guard, n.log, webs)
	web.RouteProcess(nodeBackend{n: n}, n.clock)
	start(func() error { return web.Serve(hard, n.ports.http) })

	if n.o.Rescue {
		err = n.startRescue()
	} else if err = n.join(hard); errors.Is(err, errReopen) {
		n.o.process.resume.Store(!n.exit.isRequested())
		return nil
	} else if errors.Is(err, errDrained) {
		n.log.Info("stopped before joining the cluster", "reason", n.exit.reason)
		return nil
	} else if err == nil {
		n.resolver.set(n.peers(n.layout()))
		if n.time, err = n.startClock(); err == nil {
			wg.Go(func() { n.time.run(hard) })
			n.time.await(hard)
			err = n.startEngine()
		}
		if n.noSpace(err) {
			err = n.startOnFullDisk(err)
		}
	}
	if err != nil {
		return err
	}
	e := n.engine.Load()
	defer func() {
		if err == nil && !e.c.ReadOnly {
			if err = e.log.Idle(); errors.Is(err, wal.ErrNoSpace) {
				err = nil // harmless, because all entries are already synced
			}
		}
		if cerr := e.log.Close(); err == nil {
			err = cerr
		}
	}()
	defer wg.Wait()
	defer n.links.Close()
	defer cut(nil)

	gossiping, leave := context.WithCancelCause(hard)
	// Keep the ports open until gossip has ended. By then it has told the other nodes that this one
	// is leaving, and a controller that finds the HTTP port closed asks them about that.
	var gossiped sync.WaitGroup
	defer gossiped.Wait()
	defer leave(nil)
	if !e.c.ReadOnly {
		// Try to connect to every peer before raft starts. That way, if the peers refuse this node,
		// the node learns of it before it can vote.
		n.links.tcp.Load().Greet(hard)
		n.inbox.do(func() { n.greeted.Store(true) })
		gossiped.Go(func() { n.runGossip(gossiping, e) })
	} else if !n.o.Rescue {
		start(func() error { return n.awaitSpace(hard) })
	}

	answering, abortText := context.WithCancel(hard)
	defer abortText()
	srv, err := server.New(server.Options{
		Backend: nodeBackend{e, n}, Clock: n.clock, Logger: n.log, Guard: n.guard,
		MaxConnections: clients, SessionBytes: n.limits().session, NodeBytes: n.limits().requests, Abort: answering.Done(),
	})
	if err != nil {
		return err
	}
	wg.Go(func() { n.loadLoop(hard, e, srv) })
	drained := make(chan struct{})
	start(func() error { return n.runLoops(hard, e, func() { close(drained) }) })
	web.Join(srv)

	serving, stop := context.WithCancel(hard)
	defer stop()
	kafkaServer := kafka.New(kafka.Options{
		Backend: nodeBackend{e, n}, Shared: srv, Clock: n.clock, Logger: n.log, Guard: n.guard, MaxConnections: kafkas, Abort: hard.Done(),
		Internal:  n.ports.kafkaInternal,
		ClusterID: e.member.ClusterID, Node: int(raftnode.NodeOf(e.id)), Shards: e.layout().Shards(), Retention: n.o.Cluster.Spec.Retention,
		NoAutoCreate: !n.o.Cluster.Spec.AutoCreateTopics, InitialRebalanceDelay: n.o.Cluster.Spec.InitialRebalanceDelay.Duration(),
	})
	served, kafkaServed := make(chan struct{}), make(chan struct{})
	start(func() error {
		defer close(kafkaServed)
		return kafkaServer.Serve(serving, n.ports.kafka)
	})
	texting, stopText := context.WithCancel(serving)
	defer stopText()
	referClients := n.referral(hard, e, kafkaServer)
	start(func() error { return n.awaitRemoval(hard, func() { stopText(); abortText() }, referClients) })
	srv.SetNodes(e.member.ClusterID, e.wantedAddresses())
	if !e.c.ReadOnly {
		n.warnOfOtherNodes(e)
		wg.Go(func() { n.layoutLoop(hard, e, srv, stopText) })
	}
	start(func() error {
		defer close(served)
		err := srv.ServeTCP(texting, n.ports.client)
		if err == nil {
			<-kafkaServed
		}
		return err
	})
	addr := n.ports.client.Addr().String()
	n.log.Info("node is running", "cluster", n.o.Cluster.Name, "addr", addr, "kafka", n.ports.kafka.Addr().String(), "incarnation", n.identity().Start.Count())
	if n.o.embedded != nil {
		n.o.embedded.Serving(nodeBackend{e, n})
	}

	select {
	case <-hard.Done():
		return context.Cause(hard)
	case <-n.exit.requested:
	}
	if err := n.awaitPermission(hard, e); err != nil {
		return err
	}
	referClients()
	leave(gossip.ErrLeave)
	n.drain(e)
	stop()
	return n.awaitDrained(hard, served, drained)
}

// limits returns the memory limits of the node's parts.
func (n *node) limits() memory {
	spec := n.o.Cluster.Spec
	return divideMemory(spec.Memory, spec.Shards+1, len(spec.Nodes))
}

// firstSegmentBytes limits the size of a log segment that was not prepared in advance, such as the
// first one. It is small because a write has to wait while such a segment is created.
const firstSegmentBytes = 4 << 20

// startEngine recovers the log and the state, and creates the engine. Unless the node is read-only,
// it then opens the links to the other nodes.
func (n *node) startEngine() (err error) {
	steps := n.watchdog.Start()
	steps.Begin()
	defer steps.End()
	began := n.clock.Mono()
	readOnly, limits := n.readOnly != "", n.limits()
	segment := int64(n.o.Cluster.Spec.SegmentSize)
	log, err := n.folder.OpenLog(wal.Options{
		Mono: n.clock.Mono, ReadOnly: readOnly, TailBytes: limits.tail, IndexCacheBytes: limits.index,
		SegmentBytes: segment, FirstSegmentBytes: min(segment, firstSegmentBytes),
	})
	if err != nil {
		return refusal(err)
	}
	defer func() {
		if err != nil {
			_ = log.Close()
		}
	}()
	rec := log.Recovered()
	n.log.Info("log recovered", "segments", rec.Segments, "frames", rec.Frames, "torn_bytes", rec.TornBytes, "took", n.clock.Mono()-began)
	spec := n.o.Cluster.Spec
	e, err := NewEngine(EngineConfig{
		Folder: n.folder, Log: log, Transport: n.links,
		Reference: n.time.ref.Now, Raw: n.clock.Raw,
		Mono: n.clock.Mono, Wake: n.inbox.wake, WakeSettle: n.wakeSettle, Changed: n.layoutChanged, ClockFits: n.time.ref.Fits,
		Logger: n.log, Nodes: spec.Nodes,
		DedupIDs: uint64(spec.DedupIDs), AutoCreateTopics: spec.AutoCreateTopics, Retention: catalogue.Retention(spec.Retention), ReadOnly: readOnly,
		AutoCreatePartitions: spec.AutoCreatePartitions, ScrubInterval: spec.ScrubInterval.Duration(), Memory: spec.Memory, Rescue: n.o.Rescue,
		fullByFault: n.faults.DiskFull,
	})
	if err != nil {
		return refusal(fmt.Errorf("start from %s: %w", n.dir, err))
	}
	if !readOnly {
		if err := n.openLinks(e); err != nil {
			return err
		}
	}
	n.engine.Store(e)
	return nil
}

// wall returns the current time as it is shown to users.
func (n *node) wall() time.Time { return n.clock.Now().UTC().Truncate(time.Microsecond) }

// bootID returns an id of the machine's current boot, or "" if it is unknown.
func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
