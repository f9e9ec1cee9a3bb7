package proc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// OS starts and finds processes of this machine. One goroutine per process waits for its exit, and
// ends with the process or with Close.
type OS struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	open   func(Identity) (handle, error)
}

// NewOS returns the Processes implementation for this machine. The caller must call Close.
func NewOS() *OS {
	ctx, cancel := context.WithCancel(context.Background())
	return &OS{ctx: ctx, cancel: cancel, open: openHandle}
}

// Close implements Processes.
func (o *OS) Close() {
	o.cancel()
	o.wg.Wait()
}

// Start implements Processes. The standard input of the process is empty.
func (o *OS) Start(spec Spec) (Process, error) {
	cmd, err := start(spec)
	if err != nil {
		return nil, err
	}
	// The child's pid cannot have been reused yet, because the child is not reaped before watch has
	// started its goroutine.
	id, err := identify(cmd.Process.Pid, true)
	if err == nil {
		var h handle
		if h, err = o.open(id); err == nil {
			return o.watch(id, h, cmd), nil
		}
	}
	return nil, errors.Join(fmt.Errorf("watch the new process of %s: %w", spec.Node, err), cmd.Process.Kill(), cmd.Wait())
}

// StartDetached starts a process like OS.Start, but does not watch it. It returns the pid.
func StartDetached(spec Spec) (int, error) {
	cmd, err := start(spec)
	if err != nil {
		return 0, err
	}
	pid := cmd.Process.Pid
	return pid, cmd.Process.Release()
}

func start(spec Spec) (*exec.Cmd, error) {
	log := spec.Output
	if log == nil {
		var err error
		if log, err = OpenLog(spec.LogFile); err != nil {
			return nil, fmt.Errorf("open the log %s: %w", spec.LogFile, err)
		}
		defer log.Close()
	}
	closed, err := closedFiles()
	if err != nil {
		return nil, fmt.Errorf("start the process: %w", err)
	}
	cmd := &exec.Cmd{
		Path:        spec.Executable,
		Args:        append([]string{spec.Executable}, spec.Args...),
		Env:         environment(),
		Dir:         spec.Dir,
		Stdout:      log,
		Stderr:      log,
		ExtraFiles:  closed,
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start the process: %w", err)
	}
	return cmd, nil
}

// environment returns the variables for a new process.
func environment() []string {
	env := []string{}
	for _, name := range Inherited {
		if value, ok := os.LookupEnv(name); ok {
			env = append(env, name+"="+value)
		}
	}
	return env
}

// closedFiles returns the ExtraFiles that prevent a new process from inheriting the open files of this
// one: a nil file is closed. Go sets close-on-exec only on the files that it opens itself. This process
// may also have inherited files, such as the lock file in "flock FILE wiberctl up". Their flags must
// not change, because Exec passes them on.
func closedFiles() ([]*os.File, error) {
	open, err := os.ReadDir(fdFolder)
	last := 2
	for _, e := range open {
		if fd, err := strconv.Atoi(e.Name()); err == nil && fd > last {
			if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); err == nil && flags&unix.FD_CLOEXEC == 0 {
				last = fd
			}
		}
	}
	return make([]*os.File, last-2), err
}

// Find implements Processes. See Exit.Known for what is known about the exit of the process.
func (o *OS) Find(id Identity) (Process, error) {
	if err := is(id); err != nil {
		return nil, err
	}
	h, err := o.open(id)
	if err != nil {
		return nil, err
	}
	// Compare again, now that the handle is open: if the identity is still the same, the handle
	// refers to the right process.
	if err := is(id); err != nil {
		h.close()
		return nil, err
	}
	return o.watch(id, h, nil), nil
}

// is returns ErrGone if no process with this identity is running.
func is(id Identity) error {
	now, err := identify(id.PID, false)
	if err == nil && now != id {
		return ErrGone
	}
	return err
}

// Identify implements Processes.
func (o *OS) Identify(pid int) (Identity, error) { return identify(pid, false) }

// CheckPort implements Processes by briefly listening on the address.
func (o *OS) CheckPort(network, addr string) error {
	l, err := listen(o.ctx, network, addr)
	if err == nil {
		return l.Close()
	}
	return DescribePort(network, addr, err)
}

func listen(ctx context.Context, network, addr string) (io.Closer, error) {
	if network == "udp" {
		return new(net.ListenConfig).ListenPacket(ctx, network, addr)
	}
	return new(net.ListenConfig).Listen(ctx, network, addr)
}

// DescribePort converts the error from an attempt to listen on an address to a *PortError. If the
// address is in use, the result names the process that uses it, provided that this process can be
// found.
func DescribePort(network, addr string, err error) *PortError {
	pe := &PortError{Network: network, Addr: addr, Err: err, InUse: errors.Is(err, syscall.EADDRINUSE)}
	if pe.InUse {
		pe.PID, pe.Command = holder(network, addr)
	}
	return pe
}

// watch returns a Process and starts the goroutine that waits for its exit. cmd is nil if the
// process is not a child of this one.
func (o *OS) watch(id Identity, h handle, cmd *exec.Cmd) *osProcess {
	p := &osProcess{id: id, handle: h, donec: make(chan struct{})}
	o.wg.Go(func() {
		defer h.close()
		if err := h.wait(o.ctx); err != nil {
			return // Close was called while the process was running
		}
		if cmd != nil {
			_ = cmd.Wait() // the error is also in ProcessState
			p.exit = exitOf(cmd.ProcessState)
		} else {
			p.exit = h.exit(id)
		}
		close(p.donec)
	})
	return p
}

func exitOf(st *os.ProcessState) Exit {
	if st == nil {
		return Exit{Code: -1}
	}
	return exitOfStatus(st.Sys().(syscall.WaitStatus))
}

func exitOfStatus(ws syscall.WaitStatus) Exit {
	if ws.Signaled() {
		return Exit{Known: true, Code: -1, Signal: SignalName(ws.Signal())}
	}
	return Exit{Known: true, Code: ws.ExitStatus()}
}

// osProcess is a process of this machine. The goroutine that waits for the process sets the field
// exit and then closes donec.
type osProcess struct {
	id     Identity
	handle handle
	donec  chan struct{}
	exit   Exit
}

func (p *osProcess) Identity() Identity    { return p.id }
func (p *osProcess) Done() <-chan struct{} { return p.donec }
func (p *osProcess) Exit() Exit            { return p.exit }

func (p *osProcess) Signal(sig os.Signal) error {
	s, ok := sig.(syscall.Signal)
	if !ok {
		return fmt.Errorf("proc: signal %v is not supported on this system", sig)
	}
	return p.handle.signal(s)
}
