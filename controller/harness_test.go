package controller

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/revision"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/proc/proctest"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

// The times that the tests expect of a controller.
const (
	everyProbe  = time.Second      // between the probes of a running node
	everyResync = 10 * time.Second // between the checks of a cluster while nothing changes
	readyWait   = time.Minute      // until the controller stops waiting for a new process to become ready
)

// world is a simulated machine with a controller. It runs in a synctest bubble, where time passes
// only while all goroutines wait. Tests do not use the HTTP API; they call the controller's
// apiserver.Backend methods directly.
type world struct {
	*Controller
	t       *testing.T
	fake    *proctest.Fake
	nodes   *fakeNodes
	dir     string
	options func(*Options) // changes the options of the next controller; may be nil
	stop    func()         // stops the controller like kill -9; its nodes continue to run
}

// fakeNodes simulates the HTTP responses of nodes. A proctest.Fake simulates their processes. By
// default a node is ready while its process is running.
type fakeNodes struct {
	fake *proctest.Fake

	mu        sync.Mutex
	at        map[string]string // address of the HTTP port -> node
	dataDir   map[string]string
	unready   map[string]string // node -> why it is not ready
	hung      map[string]bool
	starting  map[string]bool                 // nodes that report no status because they have not joined yet
	dying     map[string]bool                 // nodes that reset the next connection and exit 20 ms later
	slow      time.Duration                   // how long a process takes to become ready
	observed  map[int]time.Time               // pid -> time of its first probe
	uid       map[string]string               // node -> uid of its folder
	identity  map[string]nodestatus.Identity  // address -> identity to report there in place of the real one
	keyFile   string                          // the key file that nodes read
	keys      map[int]string                  // pid -> id of the key that the process uses
	applied   uint64                          // applied index of the catalogue; default 90
	lag       map[string]uint64               // node -> entries of shard 0 that it has not applied
	stored    uint64                          // number of messages in shard 0
	leads     groupLeader                     // leader of all groups; default n1 in term 3
	gossip    map[string]map[string]string    // reporting node -> other node -> gossip state
	left      uint64                          // LeftStartNumber in all gossip states; the current start has the number 7001
	problems  map[string][]nodestatus.Problem // by node
	drained   []string                        // the reason in each Drain request
	forced    int                             // number of Drain requests with force
	loseDrain bool                            // the next Drain request times out and has no effect
	leaving   map[string]nodestatus.Process   // node -> what its status says about its process
	replaced  map[string]*nodestatus.Replacement
	load      *nodestatus.Load
	catalogue *fakeCatalogue // nil for nodes that report no layout
	storage   nodestatus.Storage
	topic     func(addr string, r nodeapi.Request, into any) (http.Header, error)
}

func (f *fakeNodes) node(addr string) (id string, pid int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	id = f.at[addr]
	pids := f.fake.Running(id)
	if len(pids) == 0 {
		return id, 0, syscall.ECONNREFUSED
	}
	if f.hung[id] {
		return id, 0, context.DeadlineExceeded
	}
	if f.dying[id] {
		time.AfterFunc(20*time.Millisecond, func() {
			f.set(func() { f.dying[id] = false })
			f.fake.Exit(id, 1)
		})
		return id, 0, syscall.ECONNRESET
	}
	return id, pids[0], nil
}

func (f *fakeNodes) Ready(_ context.Context, addr string) error {
	id, pid, err := f.node(addr)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if why := f.unready[id]; why != "" {
		return &nodeapi.NotReadyError{Why: why}
	}
	if why := f.catalogue.notReady(id); why != "" {
		return &nodeapi.NotReadyError{Why: why}
	}
	if f.observed[pid].IsZero() {
		f.observed[pid] = time.Now()
	}
	if time.Since(f.observed[pid]) < f.slow {
		return &nodeapi.NotReadyError{Why: "it reads its log"}
	}
	return nil
}

// serving returns the number of nodes that really are ready, which may differ from what the
// controller believes.
func (f *fakeNodes) serving() (count int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, id := range f.at {
		for _, pid := range f.fake.Running(id) {
			if at := f.observed[pid]; !at.IsZero() && time.Since(at) >= f.slow {
				count++
			}
		}
	}
	return count
}

func (f *fakeNodes) Status(_ context.Context, addr string) (nodestatus.Status, error) {
	id, _, err := f.node(addr)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.starting[id] && err == nil {
		return nodestatus.Status{}, &nodeapi.Error{Status: http.StatusServiceUnavailable, Message: "this node has not joined its cluster yet: try again"}
	}
	role, leader, term := "follower", cmp.Or(f.leads.node, "n1"), cmp.Or(f.leads.term, 3)
	if id == leader {
		role = "leader"
	}
	stored := f.stored
	var gossip []nodestatus.Gossip
	for node, state := range f.gossip[id] {
		gossip = append(gossip, nodestatus.Gossip{Node: node, State: state, Incarnation: 7, LeftStartNumber: f.left})
	}
	return f.catalogue.addTo(nodestatus.Status{Node: id, Cluster: "demo", Version: "test", Incarnation: 7, StartNumber: 7001, Gossip: gossip, Problems: f.problems[id], Replacement: f.replaced[id], Process: f.leaving[id], Load: f.load, Storage: f.storage, Groups: []nodestatus.Group{
		{ID: v1alpha1.GroupCatalogue, Role: role, Leader: leader, Term: term, Commit: 100, Applied: cmp.Or(f.applied, 90)},
		{ID: "0", Role: role, Leader: leader, Term: term + 1, Commit: 50 + f.lag[id], Applied: 50, Messages: &stored},
	}}), err
}

// groupLeader is the leader and term that the fake nodes report for the catalogue. For shard 0 they
// report the same leader and a term that is higher by one.
type groupLeader struct {
	node string
	term uint64
}

func (f *fakeNodes) Identity(_ context.Context, addr string) (nodestatus.Identity, error) {
	id, pid, err := f.node(addr)
	f.mu.Lock()
	defer f.mu.Unlock()
	if other, ok := f.identity[addr]; ok {
		return other, nil
	}
	if f.keys[pid] == "" {
		if k, err := clusterkey.Read(f.keyFile); err == nil {
			f.keys[pid] = k.ID()
		}
	}
	return nodestatus.Identity{Cluster: "demo", Node: id, UID: f.uid[id], Incarnation: 7, PID: pid, BootID: proctest.FakeBootID, DataDir: f.dataDir[id], KeyID: f.keys[pid]}, err
}

func (f *fakeNodes) Drain(_ context.Context, addr, reason string, force bool) error {
	_, _, err := f.node(addr)
	f.set(func() {
		if f.loseDrain {
			f.loseDrain, err = false, context.DeadlineExceeded
			return
		}
		f.drained = append(f.drained, reason)
		if force {
			f.forced++
		}
	})
	return err
}

func (f *fakeNodes) Restart(context.Context, string, string, string, bool) error {
	return errors.New("a node on this machine gets a signal instead")
}

func (f *fakeNodes) Topic(ctx context.Context, addr string, r nodeapi.Request, into any) (http.Header, error) {
	switch _, _, err := f.node(addr); {
	case errors.Is(err, context.DeadlineExceeded):
		<-ctx.Done()
		return nil, ctx.Err()
	case err != nil:
		return nil, err
	case f.topic == nil: // a cluster without topics
		return nil, nil
	}
	return f.topic(addr, r, into)
}

// set calls change with f.mu held. Tests use it to change how the nodes respond.
func (f *fakeNodes) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// slowStarts makes Start return one second after the process was created.
type slowStarts struct{ proc.Processes }

func (s slowStarts) Start(spec proc.Spec) (proc.Process, error) {
	p, err := s.Processes.Start(spec)
	time.Sleep(time.Second)
	return p, err
}

// oddName is part of the path of every test folder, so that all tests check that paths with spaces,
// glob characters and format verbs work.
const oddName = "w [1] 100%d"

// story runs f in a synctest bubble, with a newly started controller that has no clusters yet.
func story(t *testing.T, f func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.begin()
		defer func() { w.stop() }()
		f(t, w)
	})
}

// newWorld returns a machine whose controller has not been started.
func newWorld(t *testing.T) *world {
	fake := proctest.NewFake()
	w := &world{t: t, fake: fake, dir: filepath.Join(t.TempDir(), oddName), nodes: &fakeNodes{fake: fake,
		at: map[string]string{}, dataDir: map[string]string{}, unready: map[string]string{}, hung: map[string]bool{}, starting: map[string]bool{}, uid: map[string]string{}, dying: map[string]bool{}, observed: map[int]time.Time{}, identity: map[string]nodestatus.Identity{}, keys: map[int]string{}}}
	w.nodes.keyFile = filepath.Join(w.dir, clusterkey.File)
	return w
}

// begin starts a controller. It finds the processes and the state folder that any earlier
// controller of w has left behind.
func (w *world) begin() {
	w.t.Helper()
	if err := w.try(); err != nil {
		w.t.Fatal(err)
	}
}

// try is like begin, but returns the error if the controller fails to start.
func (w *world) try() error {
	w.t.Helper()
	o, err := Options{State: w.dir, Executable: "/bin/sh", Clock: timesvc.NewSystem(timesvc.Skew{}), Processes: w.fake, nodes: w.nodes, peers: fakePeers{}}.withDefaults()
	if err != nil {
		w.t.Fatal(err)
	}
	if w.options != nil {
		w.options(&o)
	}
	c, stop, err := launch(w.t, o)
	if err != nil {
		return err
	}
	w.Controller = c
	w.stop = sync.OnceFunc(func() {
		stop()
		w.fake.Close()
	})
	return nil
}

// launch runs a controller as Run does, but without the HTTP API and the lock of the state folder.
// stop ends it like kill -9, except that pending events are written.
func launch(t *testing.T, o Options) (c *Controller, stop func(), err error) {
	t.Helper()
	o.key, err = readKey(o)
	must(t, err)
	st, err := datadir.OpenStore(o.State, store.Options{Clock: o.Clock}, o.Logger)
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	c = newController(ctx, o, st, revision.Programs{Own: o.Executable})
	var wg sync.WaitGroup
	stop = func() {
		c.clients.Close()
		cancel()
		wg.Wait()
		c.wg.Wait()
		c.events.Flush()
		c.roots.Close()
		if err := st.Close(); err != nil {
			t.Error(err)
		}
	}
	if err := c.restore(); err != nil {
		stop()
		return nil, nil, err
	}
	followed, err := c.openFile()
	must(t, err)
	wg.Go(func() { c.events.Run(ctx) })
	wg.Go(func() { c.throughput.Run(ctx) })
	wg.Go(func() { c.runSave(ctx) })
	wg.Go(func() { c.reconcileAll(ctx) })
	if followed != nil {
		wg.Go(func() { followed.run(ctx) })
	}
	return c, stop, nil
}

// restartWith replaces the controller by one whose options are changed by change.
func (w *world) restartWith(change func(*Options)) {
	w.t.Helper()
	w.stop()
	w.options = change
	w.begin()
}

// isEnding reports whether the controller has decided to exit.
func (w *world) isEnding() bool {
	select {
	case <-w.endc:
		return true
	default:
		return false
	}
}

// rehash changes the hash of the settings in the stored record of each node, as if another version
// of the controller had computed it. It must not be called while a controller is running.
func (w *world) rehash() {
	w.t.Helper()
	st, err := store.Open(filepath.Join(w.dir, "controller.db"), store.Options{})
	must(w.t, err)
	for _, id := range []string{"n1", "n2", "n3"} {
		run, err := st.Run("demo", id)
		must(w.t, err)
		run.Settings = "another hash of " + run.Settings
		must(w.t, st.PutRun(run))
	}
	must(w.t, st.Close())
}

// demo returns a cluster of three nodes.
func (w *world) demo(change func(*v1alpha1.Cluster)) *v1alpha1.Cluster {
	c := v1alpha1.NewCluster()
	c.Name = "demo"
	c.Spec.Replicas = 3
	c.Spec.DataRoot = filepath.Join(w.dir, "data")
	c.Default()
	if change != nil {
		change(c)
	}
	w.nodes.set(func() {
		for _, n := range c.Spec.Nodes {
			w.nodes.at[nodeapi.Address(n, n.HTTPPort)] = n.ID
			w.nodes.dataDir[n.ID] = filepath.Join(c.Spec.DataRoot, n.ID)
		}
	})
	return c
}

// apply applies the demo cluster, modified by change unless that is nil. It returns the result and
// the warnings from the response.
func (w *world) apply(change func(*v1alpha1.Cluster)) (result string, warnings []string) {
	w.t.Helper()
	put, err := w.PutCluster(w.demo(change), false)
	if err != nil {
		w.t.Fatal(err)
	}
	return put.Result, put.Warnings
}

// delete deletes a cluster and its Node objects.
func (w *world) delete(name string, withData, dryRun bool) error {
	w.t.Helper()
	_, err := w.DeleteCluster(w.t.Context(), name, withData, dryRun)
	return err
}

// running applies the demo cluster and waits until it is ready.
func (w *world) running(change func(*v1alpha1.Cluster)) {
	w.t.Helper()
	w.apply(change)
	w.within(10*time.Second, "the cluster is ready", func() bool {
		cl, err := w.Cluster("demo")
		return err == nil && v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterReady)
	})
}

// within waits until cond is true. It fails the test if that takes longer than d of simulated time.
func (w *world) within(d time.Duration, what string, cond func() bool) {
	w.t.Helper()
	for end := time.Now().Add(d); ; time.Sleep(10 * time.Millisecond) {
		synctest.Wait()
		if cond() {
			return
		}
		if time.Now().After(end) {
			w.t.Fatalf("not within %v: %s\n%s", d, what, w.picture())
		}
	}
}

// during checks that cond remains true for d of simulated time.
func (w *world) during(d time.Duration, what string, cond func() bool) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		synctest.Wait()
		if !cond() {
			w.t.Fatalf("does not hold any more: %s\n%s", what, w.picture())
		}
	}
}

func (w *world) status(id string) v1alpha1.NodeStatus {
	w.t.Helper()
	n, err := w.Node("", id)
	if err != nil {
		w.t.Fatal(err)
	}
	return n.Status
}

func (w *world) picture() string {
	var s string
	nodes, _ := w.Nodes("")
	for _, n := range nodes.Items {
		s += n.Name + ": " + string(n.Status.Phase) + " " + n.Status.Reason + "\n"
	}
	return s
}

// pids returns the pids of the running processes of n1, n2 and n3, in that order.
func (w *world) pids() (pids []int) {
	for _, id := range []string{"n1", "n2", "n3"} {
		pids = append(pids, w.fake.Running(id)...)
	}
	return pids
}

func (w *world) starts(id string) int {
	n := 0
	for _, s := range w.fake.Started() {
		if s.Node == id {
			n++
		}
	}
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// refused checks that err is a v1alpha1.Status with the given reason, and that its message contains
// the given text.
func refused(t *testing.T, err error, reason v1alpha1.StatusReason, says string) {
	t.Helper()
	if v1alpha1.ReasonOf(err) != reason || !strings.Contains(err.Error(), says) {
		t.Fatalf("err = %v (%q), want %s with %q", err, v1alpha1.ReasonOf(err), reason, says)
	}
}

// pass lets d of simulated time pass, and then waits until all other goroutines are blocked.
func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// writeFile writes a file, and creates its folder if necessary.
func writeFile(path string, data []byte) error {
	return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644))
}
