package controller

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/util/workqueue"

	"github.com/wiber/wiber/config/access"
	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/internal/share"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/timesvc/loglimit"
	"github.com/wiber/wiber/ui"
)

const (
	// resync is the interval between passes over a cluster while nothing changes.
	resync = 10 * time.Second
	// probeEvery is the interval between probes of a running node. Here a probe is an HTTP request
	// for the node's state. A node that has just started is probed more often: the interval begins
	// at probeFirst and doubles up to probeStarting. This faster probing ends when the node is
	// ready or has run for the duration startingFor.
	probeEvery    = time.Second
	probeFirst    = 10 * time.Millisecond
	probeStarting = 200 * time.Millisecond
	startingFor   = 30 * time.Second
	// awaitReady is how long the controller waits for a newly started node to become ready before
	// it allows another node to be stopped.
	awaitReady = time.Minute
	// unknownAfter is the number of failed probes in a row after which a node is Unknown.
	unknownAfter = 3
	// exitTimeout is how long to wait for the exit of a process after it has closed its
	// connections.
	exitTimeout = 50 * time.Millisecond
	// logInUseDelay is how long to wait before retrying a start that failed because the node's log
	// file is locked. The lock means that a process of the node is already running, although the
	// controller has no record of it.
	logInUseDelay = time.Second
	// workers is the number of keys of the work queue that are reconciled at the same time. A node
	// that hangs blocks a worker for up to twice nodeapi.ProbeTimeout.
	workers = 8
	// errorMin and errorMax limit the delay before a key is retried after an error.
	errorMin = 5 * time.Millisecond
	errorMax = 30 * time.Second
	// shutdownGrace is how long an exiting controller waits for running API requests to finish.
	shutdownGrace = 5 * time.Second
)

// Controller reconciles clusters. While a worker processes the key of a node, it has exclusive
// access to the field node.machine. The other fields of the node struct are shared between workers
// and guarded by mu.
type Controller struct {
	*topicBackend

	o     Options
	store *store.Store
	// permissions are safe for concurrent use.
	permissions permissions
	// All events must be recorded through this recorder.
	events *recorder.Recorder
	procs  proc.Processes
	clock  timesvc.Clock
	log    *slog.Logger
	queue  workqueue.TypedRateLimitingInterface[key]
	exe    string
	endc   chan struct{} // closed when the controller should exit
	end    func()
	wg     sync.WaitGroup // goroutines that wait for processes to exit; they return when ctx ends
	ctx    context.Context

	passes     passes
	clients    *nodeapi.Clients // connections to the clusters, for API requests that publish or read messages
	roots      *datadir.Roots
	files      *datadir.ClusterFiles
	folders    *datadir.Folders
	share      *share.Exchanger
	outvoted   share.Outvoted
	throughput *recorder.Throughput
	topics     *nodeapi.Lists

	applyMu sync.Mutex // held while a cluster is created, changed or deleted
	makeMu  sync.Mutex // held during makeNodes
	holdMu  sync.Mutex // locked while a user's request to keep a node down is stored or removed

	mu      sync.Mutex
	nodes   map[key]*node
	reports reports
	// kept lists the paths that a purge did not remove, so that the DELETE request can report them.
	// The map key is the uid of the cluster.
	kept     map[string][]string
	down     string        // why all nodes must stop; empty except during a shutdown
	changedc chan struct{} // closed and replaced to wake requests when a node's status changes
}

// key is an item of the work queue. It identifies a node, or a whole cluster if the field node is
// empty.
type key struct{ cluster, node string }

func (k key) String() string {
	if k.node == "" {
		return "cluster/" + k.cluster
	}
	return "node/" + k.cluster + "/" + k.node
}

// Run runs a controller until ctx ends or a request shuts it down, and returns when all of its
// goroutines have ended. The nodes continue to run afterwards, unless the shutdown request has
// stopped them.
func Run(ctx context.Context, o Options) error {
	o, err := o.withDefaults()
	if err != nil {
		return err
	}
	defer o.Processes.Close()
	page, err := ui.New(ui.Options{Dir: o.UIDir, ReadOnly: o.ReadOnly, IsLimited: func(r *http.Request) bool { return !access.ClientOf(r).IsAdmin() }})
	if err != nil {
		return err
	}
	if err := CheckState(o.State); err != nil {
		return fmt.Errorf("controller: %w", err)
	}
	lock, err := datadir.LockState(ctx, o.Clock, o.State, datadir.Holder{PID: os.Getpid(), Listen: o.Listen}, datadir.ExitedIn(o.Processes))
	if err != nil {
		return err
	}
	defer lock.Close()
	secure := new(tls.Config) // completed below, before the first connection is accepted
	listener, err := listen(ctx, o.Listen, secure)
	if err != nil {
		return err
	}
	defer listener.Close()
	// Clients may also use the host in o.Listen. That host may be a name, so add it to the list
	// before the next line replaces o.Listen with the IP address.
	hosts := append(slices.Clone(o.AllowedHosts), o.Listen)
	o.Listen = listener.Addr().String()
	st, err := datadir.OpenStore(o.State, o.Clock, o.Logger)
	if err != nil {
		return err
	}
	defer func() {
		if err := st.Close(); err != nil {
			o.Logger.Error("cannot close the controller's state", "err", err)
		}
	}()
	if o.key, err = readKey(o); err != nil {
		return err
	}
	o.login = access.LoginAs(access.Admin, o.key.Password)
	if o.nodes == nil {
		o.nodes = nodeapi.NewHTTP(o.login, o.key.ClientTLS())
	}
	if o.peers == nil {
		o.peers = share.NewHTTP(o.login, o.key.ClientTLS())
	}
	exe, err := datadir.Install(o.Executable, o.State)
	if err != nil {
		o.Logger.Warn("cannot copy the program into the state folder; nodes run the original file", "path", o.Executable, "err", err)
		exe = o.Executable
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := newController(ctx, o, st, exe)
	defer c.roots.Close()
	if err := c.restore(); err != nil {
		return err
	}
	st.Watch(c.storeChanged)
	followed, err := c.openFile()
	if err != nil {
		return err
	}
	c.permissions.list.Refresh = c.refreshAccess
	allowed := access.Options{Hosts: hosts, HasHost: c.hasHost, Origins: o.AllowedOrigins, List: &c.permissions.list, Logger: loglimit.New(o.Logger)}
	if !o.ReadOnly { // a read-only controller requires no password, so that its web page can be shared
		allowed.Passwords, allowed.SecondPasswords = o.key.Password, o.key.SecondPassword
	}
	guard := access.New(allowed)
	certificates, err := o.key.ServerTLS(clusterkey.ServerOptions{Hosts: hosts, HasHost: c.hasHost, Own: o.Certificate, Logger: o.Logger})
	if err != nil {
		return fmt.Errorf("controller: %w", err)
	}
	secure.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return certificates, nil }
	server := apiserver.New(apiserver.Options{Backend: c, Guard: guard, Login: o.login, TLS: o.key.ClientTLS(), ReadOnly: o.ReadOnly, Page: page, Clock: o.Clock, Logger: o.Logger})

	var wg sync.WaitGroup
	serveErr := make(chan error, 1)
	wg.Go(func() { serveErr <- server.Serve(listener) })
	wg.Go(func() { c.events.Run(ctx) })
	wg.Go(func() { c.throughput.Run(ctx) })
	wg.Go(func() { c.runSave(ctx) })
	wg.Go(func() { c.reconcileAll(ctx) })
	if followed != nil {
		wg.Go(func() { followed.run(ctx) })
	}
	c.log.Info("controller started", "addr", listener.Addr().String(), "pid", os.Getpid(), "state", o.State, "version", o.Version)
	if o.Listening != nil {
		o.Listening(listener.Addr().String())
	}

	select {
	case <-ctx.Done():
	case <-c.endc:
	case err = <-serveErr:
	}
	grace, stop := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
	defer stop()
	if serr := server.Shutdown(grace); serr != nil {
		c.log.Warn("open requests were canceled", "err", serr)
		_ = server.Close()
	}
	c.clients.Close()
	cancel()
	c.queue.ShutDown()
	wg.Wait()
	c.wg.Wait()
	c.events.Flush()
	c.throughput.Save(true)
	c.log.Info("controller stopped", "pid", os.Getpid())
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// hasHost reports whether a node of any cluster has this host name.
func (c *Controller) hasHost(name string) bool {
	clusters, err := c.pickClusters("")
	return err == nil && slices.ContainsFunc(clusters, func(cl v1alpha1.Cluster) bool {
		return slices.ContainsFunc(cl.Spec.Nodes, func(n v1alpha1.NodeSpec) bool { return strings.EqualFold(n.Host, name) })
	})
}

// readKey reads the key that the nodes share. If the key file is missing, readKey creates it, but
// only at the default path in the state folder.
func readKey(o Options) (k *clusterkey.Key, err error) {
	if o.KeyFile == filepath.Join(o.State, clusterkey.File) {
		k, _, err = clusterkey.ReadOrCreate(o.KeyFile)
	} else {
		k, err = clusterkey.Read(o.KeyFile)
	}
	if err != nil {
		return nil, fmt.Errorf("controller: %w", err)
	}
	if err := clusterkey.Remember(o.State, o.KeyFile); err != nil {
		o.Logger.Warn("cannot record the key file in the state folder; commands need WIBER_KEY_FILE", "err", err)
	}
	return k, nil
}

// listen opens the API's port. If the port is in use, the error names the process that uses it.
func listen(ctx context.Context, addr string, config *tls.Config) (net.Listener, error) {
	l, err := access.Listen(ctx, addr, config)
	if err == nil {
		return l, nil
	}
	pe := proc.DescribePort("tcp", addr, err)
	if !pe.InUse {
		return nil, fmt.Errorf("controller: %w; choose another address with --listen", pe)
	}
	return nil, fmt.Errorf("controller: %w; stop it, or choose another address with --listen or another port with GATEWAY_PORT", pe)
}

func newController(ctx context.Context, o Options, st *store.Store, exe string) *Controller {
	endc := make(chan struct{})
	c := &Controller{
		o:          o,
		store:      st,
		events:     recorder.New(st, o.Clock, o.Logger),
		throughput: recorder.NewThroughput(st, o.Clock, o.Logger),
		procs:      o.Processes,
		clock:      o.Clock,
		log:        o.Logger,
		queue: workqueue.NewTypedRateLimitingQueue(
			workqueue.NewTypedItemExponentialFailureRateLimiter[key](errorMin, errorMax)),
		exe:      exe,
		clients:  nodeapi.NewClients(o.Clock, o.login, o.key),
		endc:     endc,
		end:      sync.OnceFunc(func() { close(endc) }),
		ctx:      ctx,
		nodes:    map[key]*node{},
		reports:  newReports(),
		kept:     map[string][]string{},
		roots:    datadir.NewRoots(o.Clock, datadir.Holder{PID: os.Getpid(), Listen: o.Listen, State: o.State}, o.Processes),
		changedc: make(chan struct{}),
	}
	c.files = datadir.NewClusterFiles(o.State, st, c.events, o.Logger)
	c.folders = datadir.NewFolders(st, clusterView{c}, c.events, o.Logger)
	c.share = share.New(share.Options{
		Listen: o.Listen, State: o.State, Machine: clusterView{c}, ApplyMu: &c.applyMu, Outvoted: &c.outvoted,
		Client: o.peers, Store: st, Folders: c.folders, Events: c.events, Clock: o.Clock, Logger: o.Logger,
	})
	router := nodeapi.NewRouter(o.nodes, clusterView{c})
	c.topics = nodeapi.NewLists(router, o.Clock)
	c.topicBackend = nodeapi.NewBackend(router, c.topics, c.clients, c.events)
	return c
}

// reconcileAll runs the workers, and exchanges copies of the clusters with other controllers. It
// returns when ctx has ended and the queue is shut down. The workers start only after the first
// exchange, so that a machine that was down does not start its nodes with outdated settings.
func (c *Controller) reconcileAll(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	c.share.Round(ctx)
	for range workers {
		wg.Go(c.runWorker)
	}
	c.share.Run(ctx)
}

// runWorker reconciles keys until the queue is shut down.
func (c *Controller) runWorker() {
	for {
		k, shutdown := c.queue.Get()
		if shutdown {
			return
		}
		began := c.clock.Mono()
		again, err := c.reconcile(c.ctx, k)
		c.passes.count(k, c.clock.Mono()-began, err)
		switch {
		case c.ctx.Err() != nil:
		case err != nil:
			c.log.Error("reconcile", "key", k.String(), "err", err)
			c.queue.AddRateLimited(k)
		default:
			c.queue.Forget(k)
			if again > 0 {
				c.queue.AddAfter(k, again)
			}
		}
		c.queue.Done(k)
	}
}

// reconcile performs one pass over a key. again is the time until the next pass, or 0 if no pass is
// needed until something changes.
func (c *Controller) reconcile(ctx context.Context, k key) (again time.Duration, err error) {
	c.refreshAccess()
	cl, err := c.cluster(k.cluster)
	if v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if k.node == "" {
		return c.reconcileCluster(cl)
	}
	return c.reconcileNode(ctx, k, cl)
}

// restore runs before the API and the workers start. It adopts running processes, and updates the
// status that an earlier controller wrote.
func (c *Controller) restore() error {
	if err := c.events.Load(); err != nil {
		return err
	}
	if err := c.folders.FollowCopy(c.o.State); err != nil {
		return fmt.Errorf("controller: the state folder was copied or moved from another place: %w", err)
	}
	if err := c.files.Recover(); err != nil {
		return err
	}
	if err := c.defaultClusters(); err != nil {
		return err
	}
	clusters, err := c.pickClusters("")
	if err != nil {
		return err
	}
	nodes, _, err := store.List[v1alpha1.Node](c.store, v1alpha1.KindNode, "")
	if err != nil {
		return err
	}
	c.reports.remember(nodes)
	for _, cl := range clusters {
		var held *datadir.HeldError
		if err := c.takeOwnRoot(&cl); errors.As(err, &held) {
			return fmt.Errorf("controller: cluster %s: %w; stop that one, delete the cluster there, or choose another state folder with --state", cl.Name, err)
		} else if err != nil {
			c.log.Warn("cannot lock a data root; retrying before a node is started", "cluster", cl.Name, "err", err)
		}
		if cl.Annotations[datadir.PurgeAnnotation] != "" && cl.DeletionTimestamp == nil {
			if _, _, err := c.purgeApplied(&cl); err != nil {
				c.log.Error("cannot remove the data of a cluster; retrying when the controller restarts", "cluster", cl.Name, "err", err)
			}
		}
		if err := c.throughput.Load(cl.Name); err != nil {
			return err
		}
		c.files.TryWrite(cl.Name)
		if err := c.makeNodes(&cl); err != nil {
			return err
		}
		for _, id := range ids(&cl) {
			n := c.node(key{cl.Name, id})
			if err := c.load(n); err != nil {
				return err
			}
			if err := c.writeStatus(n); err != nil {
				return err
			}
		}
		again, err := c.reconcile(c.ctx, key{cluster: cl.Name})
		if err != nil {
			return err
		}
		c.queue.AddAfter(key{cluster: cl.Name}, again)
	}
	return nil
}

// storeChanged is called when an object in the store has changed, even if the controller has only
// updated its status. It queues a pass over the cluster that the object belongs to.
func (c *Controller) storeChanged(k store.Key) {
	switch k.Kind {
	case v1alpha1.KindCluster:
		c.permissions.current.Store(false)
		c.queue.Add(key{cluster: k.Name})
	case v1alpha1.KindNode:
		c.queue.Add(key{cluster: k.Namespace})
	}
}

// cluster returns the named cluster. If there is no such cluster, the error is a *v1alpha1.Status
// with the reason NotFound.
func (c *Controller) cluster(name string) (*v1alpha1.Cluster, error) {
	cl := new(v1alpha1.Cluster)
	err := c.store.Get(store.Key{Kind: v1alpha1.KindCluster, Name: name}, cl)
	if errors.Is(err, store.ErrNotFound) {
		return nil, v1alpha1.NotFound(v1alpha1.KindCluster, name)
	}
	return cl, err
}

// notifyLocked wakes requests that wait for a change.
func (c *Controller) notifyLocked() {
	close(c.changedc)
	c.changedc = make(chan struct{})
}

// wait blocks until one of three things happens: done returns true or an error, ctx ends, or the
// controller exits. done is called with mu held.
func (c *Controller) wait(ctx context.Context, done func() (bool, error)) error {
	for {
		c.mu.Lock()
		ok, err := done()
		changed := c.changedc
		c.mu.Unlock()
		if ok || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-c.ctx.Done():
			return v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "the controller is shutting down")
		}
	}
}

// stateLocked returns the observed state of a cluster.
func (c *Controller) stateLocked(cl *v1alpha1.Cluster) plan.State {
	state := plan.State{Now: c.clock.Mono(), Down: c.down}
	if cl.DeletionTimestamp != nil && state.Down == "" {
		state.Down = "the cluster is being deleted"
	}
	settings := cl.Spec.SettingsHash()
	for _, n := range c.nodesLocked(cl.Name) {
		observed := n.observed
		observed.Outdated = observed.Alive && n.settings != settings
		state.Nodes = append(state.Nodes, observed)
	}
	return state
}

// nodesLocked returns the nodes of a cluster, or of all clusters if the name is empty, sorted by
// key.
func (c *Controller) nodesLocked(cluster string) []*node {
	var nodes []*node
	for _, n := range c.nodes {
		if cluster == "" || n.key.cluster == cluster {
			nodes = append(nodes, n)
		}
	}
	slices.SortFunc(nodes, func(a, b *node) int { return strings.Compare(a.key.String(), b.key.String()) })
	return nodes
}

// nodeLocked returns the shared state of a node, and creates it if necessary.
func (c *Controller) nodeLocked(k key) *node {
	n := c.nodes[k]
	if n == nil {
		n = &node{key: k, observed: plan.Node{ID: k.node}}
		c.nodes[k] = n
	}
	return n
}

func (c *Controller) node(k key) *node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodeLocked(k)
}

func jitter() float64 { return 2*rand.Float64() - 1 }
