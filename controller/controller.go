package controller

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/config/access"
	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/internal/revision"
	"github.com/wiber/wiber/controller/internal/share"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/timesvc/loglimit"
	"github.com/wiber/wiber/ui"
)

// shutdownGrace is how long an exiting controller waits for running API requests to finish.
const shutdownGrace = 5 * time.Second

// Controller is the backend of the API. It checks and stores what users apply, and passes their
// requests to the owner of each cluster. It is safe for concurrent use.
type Controller struct {
	*topicBackend
	faultBackend

	o           Options
	store       *store.Store
	permissions permissions
	// All events must be recorded through this recorder.
	events   *recorder.Recorder
	procs    proc.Processes
	clock    timesvc.Clock
	log      *slog.Logger
	programs revision.Programs
	beginc   chan struct{} // closed when the owners may start and stop nodes
	endc     chan struct{} // closed when the controller should exit
	end      func()
	down     atomic.Bool    // set during a shutdown, which stops all nodes
	wg       sync.WaitGroup // owners, their tasks, and watchers of processes; they return when ctx ends
	ctx      context.Context

	owners     owners
	passes     passes
	clients    *nodeapi.Clients // connections to the clusters, for API requests that publish or read messages
	roots      *datadir.Roots
	files      *datadir.ClusterFiles
	folders    *datadir.Folders
	share      *share.Exchanger
	outvoted   share.Outvoted
	throughput *recorder.Throughput
	topics     *nodeapi.Lists

	// applyMu is held while a cluster is created, changed or deleted, because the checks of ports
	// and data roots span all clusters.
	applyMu sync.Mutex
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
	page, err := ui.New(ui.Options{
		Dir: o.UIDir, ReadOnly: o.ReadOnly, ScaleElsewhere: scaleElsewhere(o.File),
		IsLimited: func(r *http.Request) bool { return !access.ClientOf(r).IsAdmin() },
	})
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
	st, err := datadir.OpenStore(o.State, store.Options{Clock: o.Clock, NoSync: o.Temporary}, o.Logger)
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
	programs, err := installPrograms(o, st)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := newController(ctx, o, st, programs)
	defer c.roots.Close()
	defer c.wg.Wait()
	defer cancel() // the owners end before their data roots are unlocked
	if err := c.restore(); err != nil {
		return err
	}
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
		return slices.ContainsFunc(cl.AllNodes(), func(n v1alpha1.NodeSpec) bool { return strings.EqualFold(n.Host, name) })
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

func newController(ctx context.Context, o Options, st *store.Store, programs revision.Programs) *Controller {
	endc := make(chan struct{})
	c := &Controller{
		o:          o,
		store:      st,
		events:     recorder.New(st, o.Clock, o.Logger),
		throughput: recorder.NewThroughput(st, o.Clock, o.Logger),
		procs:      o.Processes,
		clock:      o.Clock,
		log:        o.Logger,
		beginc:     make(chan struct{}),
		programs:   programs,
		clients:    nodeapi.NewClients(o.Clock, o.login, o.key),
		endc:       endc,
		end:        sync.OnceFunc(func() { close(endc) }),
		ctx:        ctx,
		roots:      datadir.NewRoots(o.Clock, datadir.Holder{PID: os.Getpid(), Listen: o.Listen, State: o.State}, o.Processes),
	}
	c.files = datadir.NewClusterFiles(o.State, st, c.events, o.Logger)
	c.folders = datadir.NewFolders(st, clusterView{c}, c.events, o.Logger)
	c.share = share.New(share.Options{
		Listen: o.Listen, State: o.State, Machine: clusterView{c}, ApplyMu: &c.applyMu, Outvoted: &c.outvoted,
		Client: o.peers, Store: st, Folders: c.folders, Events: c.events, Clock: o.Clock, Logger: o.Logger,
	})
	c.faultBackend = faultBackend{c, faults.NewBoard(o.Clock)}
	router := nodeapi.NewRouter(o.nodes, clusterView{c})
	c.topics = nodeapi.NewLists(router, o.Clock)
	c.topicBackend = nodeapi.NewBackend(router, c.topics, c.clients, c.events)
	st.Watch(c.storeChanged)
	return c
}

// reconcileAll exchanges copies of the clusters with other controllers until ctx ends. The owners
// begin to act only after the first exchange, so that a machine that was down does not start its
// nodes with outdated settings.
func (c *Controller) reconcileAll(ctx context.Context) {
	c.share.Round(ctx)
	close(c.beginc)
	c.share.Run(ctx)
}

// restore runs before the API starts. It starts the owners, which adopt running processes and update
// the status that an earlier controller wrote.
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
		if err := c.owners.ensure(c, cl.Name).sync(); err != nil {
			return err
		}
	}
	return nil
}

// storeChanged is called when an object in the store has changed, even if only in its status.
func (c *Controller) storeChanged(k store.Key) {
	if k.Kind == v1alpha1.KindCluster {
		c.permissions.current.Store(false)
		c.owners.changed(k.Name)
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
