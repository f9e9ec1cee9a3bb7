// Package proctest provides Fake, a simulated machine whose processes exist only in memory.
package proctest

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/wiber/wiber/controller/proc"
)

// Fake is a simulated machine. Its processes exit when the test calls Exit or when they get a
// signal.
//
// Like a real machine, a Fake remains when a controller exits: after Close, the next controller
// finds the processes, but they are no longer its children. It still learns their exit codes, as it
// would on Linux 6.15 and newer, unless the test has called Forgetful.
//
// All methods may be called concurrently.
type Fake struct {
	mu      sync.Mutex
	nextPID int
	procs   map[int]*fakeProcess
	ports   map[string]*proc.PortError
	started []proc.Spec
	refuse  map[string]error
	stubs   map[string]bool
	forgets bool
}

// FakeBootID is the boot id of each Fake.
const FakeBootID = "fake-boot"

// NewFake returns a machine without processes.
func NewFake() *Fake {
	return &Fake{
		nextPID: 1000,
		procs:   map[int]*fakeProcess{},
		ports:   map[string]*proc.PortError{},
		refuse:  map[string]error{},
		stubs:   map[string]bool{},
	}
}

// Start implements Processes.
func (f *Fake) Start(spec proc.Spec) (proc.Process, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.refuse[spec.Node]; err != nil {
		return nil, fmt.Errorf("start %s: %w", spec.Node, err)
	}
	f.started = append(f.started, spec)
	f.nextPID++
	p := &fakeProcess{
		fake:  f,
		spec:  spec,
		id:    proc.Identity{PID: f.nextPID, StartTime: uint64(f.nextPID) * 10, BootID: FakeBootID},
		donec: make(chan struct{}),
		child: true,
	}
	f.procs[p.id.PID] = p
	return p, nil
}

// Find implements Processes.
func (f *Fake) Find(id proc.Identity) (proc.Process, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.procs[id.PID]
	if p == nil || p.id != id {
		return nil, proc.ErrGone
	}
	return p, nil
}

// Identify implements Processes.
func (f *Fake) Identify(pid int) (proc.Identity, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.procs[pid]; p != nil {
		return p.id, nil
	}
	return proc.Identity{}, proc.ErrGone
}

// CheckPort implements Processes. It returns an error for ports that were passed to TakePort.
func (f *Fake) CheckPort(network, addr string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if pe := f.ports[network+" "+addr]; pe != nil {
		return pe
	}
	return nil
}

// Close implements Processes. The processes continue to run, but no longer as children.
func (f *Fake) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.procs {
		p.child = false
	}
}

// TakePort makes CheckPort return an error for an address. pid and command identify the process
// that supposedly uses it.
func (f *Fake) TakePort(network, addr string, pid int, command string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ports[network+" "+addr] = &proc.PortError{Network: network, Addr: addr, InUse: true, PID: pid, Command: command, Err: syscall.EADDRINUSE}
}

// FreePort undoes TakePort.
func (f *Fake) FreePort(network, addr string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.ports, network+" "+addr)
}

// Refuse makes Start return err for a node; nil undoes it.
func (f *Fake) Refuse(node string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refuse[node] = err
}

// Stubborn makes the processes of a node ignore all signals except SIGKILL.
func (f *Fake) Stubborn(node string, is bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stubs[node] = is
}

// Forgetful makes the Fake report exits only to the parent, like older kernels.
func (f *Fake) Forgetful(is bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forgets = is
}

// Recycle simulates the reuse of a pid: it creates a new process of a node with the given pid. It
// returns false if the pid is in use.
func (f *Fake) Recycle(pid int, node string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.procs[pid] != nil {
		return false
	}
	f.nextPID++
	f.procs[pid] = &fakeProcess{
		fake:  f,
		spec:  proc.Spec{Node: node},
		id:    proc.Identity{PID: pid, StartTime: uint64(f.nextPID) * 10, BootID: FakeBootID},
		donec: make(chan struct{}),
	}
	return true
}

// Exit ends the process of a node with an exit code. It returns false if the node has no process.
func (f *Fake) Exit(node string, code int) bool {
	return f.end(node, proc.Exit{Known: true, Code: code})
}

func (f *Fake) end(node string, e proc.Exit) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.procs {
		if p.spec.Node == node {
			p.endLocked(e)
			return true
		}
	}
	return false
}

// Running returns the pids of a node's running processes in ascending order.
func (f *Fake) Running(node string) []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	var pids []int
	for pid, p := range f.procs {
		if p.spec.Node == node {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids
}

// Started returns the Spec of each process that Start has started, oldest first.
func (f *Fake) Started() []proc.Spec {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.started)
}

// fakeProcess is a process of a Fake. The Fake's mutex guards the fields exit and child until donec
// is closed.
type fakeProcess struct {
	fake  *Fake
	spec  proc.Spec
	id    proc.Identity
	donec chan struct{}
	exit  proc.Exit
	child bool
}

func (p *fakeProcess) Identity() proc.Identity { return p.id }
func (p *fakeProcess) Done() <-chan struct{}   { return p.donec }
func (p *fakeProcess) Exit() proc.Exit         { return p.exit }

// Signal ends the process at once, except that SIGSTOP and SIGCONT have no effect. After SIGTERM
// the exit code is 0.
func (p *fakeProcess) Signal(sig os.Signal) error {
	p.fake.mu.Lock()
	defer p.fake.mu.Unlock()
	if p.fake.procs[p.id.PID] != p {
		return proc.ErrGone
	}
	if p.fake.stubs[p.spec.Node] && sig != syscall.SIGKILL {
		return nil
	}
	switch s := sig.(syscall.Signal); s {
	case syscall.SIGSTOP, syscall.SIGCONT:
	case syscall.SIGTERM:
		p.endLocked(proc.Exit{Known: true})
	default:
		p.endLocked(proc.Exit{Known: true, Code: -1, Signal: proc.SignalName(s)})
	}
	return nil
}

func (p *fakeProcess) endLocked(e proc.Exit) {
	delete(p.fake.procs, p.id.PID)
	if !p.child && p.fake.forgets {
		e = proc.Exit{Code: -1}
	}
	p.exit = e
	close(p.donec)
}
