package controller

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// site is a network of machines. The first machine has the address 10.0.0.1 and runs node n1, the
// second has 10.0.0.2 and runs n2, and so on. The controllers do not exchange their copies of a
// cluster, so tests apply it on each machine.
type site struct {
	nodeapi.Client // always nil; embedded so that site need not implement unused methods
	t              *testing.T
	machines       []*world

	mu       sync.Mutex
	at       map[string]*world // machines, by IP address or host name
	lost     map[*world]bool   // machines that do not answer
	settings map[string]string // startID of a process -> hash of its settings
	hosts    map[string]string // startID of a process -> host on which it listens
	starts   []string          // nodes, in the order of their starts
	pidOne   bool              // all nodes report the pid 1, as in containers
	// waiting is the text that all nodes report in Process.Waiting. While it is not empty, a node
	// restarts only if the request is forced.
	waiting string
}

// machineStory runs f with the given number of machines, each with a running controller.
func machineStory(t *testing.T, machines int, f func(t *testing.T, s *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, at: map[string]*world{}, lost: map[*world]bool{}, settings: map[string]string{}, hosts: map[string]string{}}
		for i := range machines {
			w := newWorld(t)
			w.nodes.slow = 500 * time.Millisecond
			w.options = func(o *Options) {
				o.nodes = s
				o.Processes = siteProcesses{w.fake, s, w}
				o.ownAddress = func(_ context.Context, host string) (string, error) { return s.ownAddress(w, host) }
			}
			s.machines = append(s.machines, w)
			s.at[machineAddress(i)] = w
			w.begin()
			defer func() { w.stop() }()
		}
		f(t, s)
	})
}

func machineAddress(i int) string { return fmt.Sprintf("10.0.0.%d", i+1) }

// spread returns a function that puts each node of a cluster on its own machine, and then calls
// change unless that is nil.
func spread(change func(*v1alpha1.Cluster)) func(*v1alpha1.Cluster) {
	return func(c *v1alpha1.Cluster) {
		for i := range c.Spec.Nodes {
			c.Spec.Nodes[i].Host = machineAddress(i)
		}
		if change != nil {
			change(c)
		}
	}
}

func (s *site) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

// started returns the nodes that were started since the last call.
func (s *site) started() (ids []string) {
	s.set(func() { ids, s.starts = s.starts, nil })
	return ids
}

// apply applies the cluster on every machine.
func (s *site) apply(change func(*v1alpha1.Cluster)) {
	for _, w := range s.machines {
		w.apply(spread(change))
	}
}

// settle waits until every controller reports that the cluster is ready with its current spec.
func (s *site) settle() {
	s.t.Helper()
	for _, w := range s.machines {
		w.within(30*time.Second, "the cluster is ready", w.isReady)
	}
}

func (w *world) isReady() bool {
	cl, err := w.Cluster("demo")
	return err == nil && cl.Status.ObservedGeneration == cl.Generation && v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterReady)
}

// serving returns the number of ready nodes on all machines.
func (s *site) serving() (count int) {
	for _, w := range s.machines {
		count += w.nodes.serving()
	}
	return count
}

// runByHand starts a node on a machine as a kubelet would, without a controller.
func (s *site) runByHand(w *world, cl *v1alpha1.Cluster, id string) {
	p, err := w.fake.Start(proc.Spec{Node: id})
	must(s.t, err)
	s.record(w, id, p, cl)
}

func (s *site) record(w *world, id string, p proc.Process, cl *v1alpha1.Cluster) {
	spec, _ := cl.Spec.Node(id)
	start := startID(w, p.Identity().PID)
	s.set(func() {
		s.settings[start], s.hosts[start] = cl.Spec.SettingsHash(), spec.Host
		s.starts = append(s.starts, id)
	})
}

func startID(w *world, pid int) string { return fmt.Sprint(w.dir, pid) }

// siteProcesses records the settings with which a machine starts its nodes.
type siteProcesses struct {
	proc.Processes
	s *site
	w *world
}

func (p siteProcesses) Start(spec proc.Spec) (proc.Process, error) {
	cl, err := datadir.ReadCluster(spec.Args[slices.Index(spec.Args, "--config")+1])
	if err != nil {
		return nil, err
	}
	started, err := p.Processes.Start(spec)
	if err == nil {
		p.s.record(p.w, spec.Node, started, cl)
	}
	return started, err
}

func (s *site) ownAddress(w *world, host string) (string, error) {
	there, err := s.machine(host + ":1")
	if errors.As(err, new(*net.DNSError)) {
		return "", err
	}
	if there != w {
		return "", nil
	}
	if net.ParseIP(host) == nil {
		return machineAddress(slices.Index(s.machines, w)), nil
	}
	return host, nil
}

// machine returns the machine at an address. It returns an error if there is no such machine or the
// machine cannot be reached.
func (s *site) machine(addr string) (*world, error) {
	host, _, _ := net.SplitHostPort(addr)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch w := s.at[host]; {
	case w == nil && net.ParseIP(host) == nil:
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	case w == nil || s.lost[w]:
		return w, os.NewSyscallError("connect", syscall.EHOSTUNREACH)
	default:
		return w, nil
	}
}

// listener is like machine, but also fails if the node's process listens on another address.
func (s *site) listener(addr string) (*world, error) {
	w, err := s.machine(addr)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(addr)
	_, pid, _ := w.nodes.node(addr)
	s.mu.Lock()
	defer s.mu.Unlock()
	listens := s.hosts[startID(w, pid)]
	if byName := listens != "" && net.ParseIP(listens) == nil; listens != host && !byName {
		return nil, syscall.ECONNREFUSED
	}
	return w, nil
}

func (s *site) Ready(ctx context.Context, addr string) error {
	w, err := s.listener(addr)
	if err != nil {
		return err
	}
	return w.nodes.Ready(ctx, addr)
}

func (s *site) Identity(ctx context.Context, addr string) (nodestatus.Identity, error) {
	w, err := s.listener(addr)
	if err != nil {
		return nodestatus.Identity{}, err
	}
	id, err := w.nodes.Identity(ctx, addr)
	id.PID = s.reportedPID(id.PID)
	return id, err
}

func (s *site) reportedPID(pid int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pidOne {
		return 1
	}
	return pid
}

func (s *site) Status(ctx context.Context, addr string) (st nodestatus.Status, err error) {
	w, err := s.listener(addr)
	if err != nil {
		return st, err
	}
	_, pid, err := w.nodes.node(addr)
	if err != nil {
		return st, err
	}
	st, err = w.nodes.Status(ctx, addr)
	st.Process = nodestatus.Process{Start: startID(w, pid), PID: s.reportedPID(pid)}
	s.set(func() { st.Process.Settings, st.Process.Waiting = s.settings[st.Process.Start], s.waiting })
	return st, err
}

func (s *site) Drain(context.Context, string, string, bool) error { return nil }

func (s *site) Restart(_ context.Context, addr, start, _ string, force bool) error {
	w, err := s.listener(addr)
	if err != nil {
		return err
	}
	id, pid, err := w.nodes.node(addr)
	if err != nil || start != startID(w, pid) {
		return errors.Join(err, errors.New("another start"))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if force || s.waiting == "" {
		w.fake.Exit(id, v1alpha1.ExitRestart)
	}
	return nil
}
