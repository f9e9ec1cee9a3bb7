package proc

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
)

// ErrGone means that the process has exited. It may still be a zombie, or another process may now
// have its pid.
var ErrGone = errors.New("proc: the process has ended")

// Identity identifies a process, even after its pid was reused.
type Identity struct {
	PID int `json:"pid"`
	// StartTime is the start time of the process in a system-specific unit: clock ticks since boot
	// on Linux (field 22 of /proc/PID/stat).
	StartTime uint64 `json:"startTime"`
	// BootID is different after each boot of the machine.
	BootID string `json:"bootId"`
}

// String returns a text such as "pid 4711".
func (id Identity) String() string { return "pid " + strconv.Itoa(id.PID) }

// PIDNamespace identifies the pid namespace of this process. It returns "" if that is unknown. The
// boot id is not enough to tell where a pid is valid: containers on one machine share the boot id,
// but each has its own pids.
func PIDNamespace() string {
	name, _ := os.Readlink("/proc/self/ns/pid")
	return name
}

// Inherited lists the only environment variables that a started process inherits. TZ sets the time
// zone of its log, and the others configure the Go runtime. Wiber's own settings are passed as
// arguments instead.
var Inherited = []string{"TZ", "GOMEMLIMIT", "GOGC", "GOMAXPROCS", "GODEBUG", "GOTRACEBACK"}

// Spec is a process to start.
type Spec struct {
	// Node is the name of the node. It appears in error messages, and tests use it to refer to a
	// process of proctest.Fake.
	Node string
	// Executable is the absolute path of the program; it is not looked up in PATH.
	Executable string
	// Args are the arguments without the program's name.
	Args []string
	// Dir is the working folder. If it is empty, the caller's working folder is used.
	Dir string
	// LogFile receives standard output and standard error. Its folder is created. An existing file
	// that is not empty is renamed first (see OpenLog).
	LogFile string
	// Output, if set, receives the output instead of LogFile. The caller closes it.
	Output *os.File
}

// Exit describes how a process ended.
type Exit struct {
	// Known is false if we could not find out how the process ended. This can happen if the process
	// is not our child. macOS reports the exit status only to the parent. Linux before 6.15 reports
	// it to other processes only until the parent has reaped the child.
	Known bool
	// Code is the exit code; -1 if a signal ended the process or the code is unknown.
	Code int
	// Signal is the name of the signal that ended the process, for example "SIGKILL". Otherwise it
	// is empty.
	Signal string
}

// String returns "exit code 1", "killed by SIGKILL" or "unknown exit code".
func (e Exit) String() string {
	switch {
	case !e.Known:
		return "unknown exit code"
	case e.Signal != "":
		return "killed by " + e.Signal
	}
	return "exit code " + strconv.Itoa(e.Code)
}

// Process is a process that was running when it was returned. All methods may be called
// concurrently.
type Process interface {
	// Identity returns the identity of the process.
	Identity() Identity
	// Signal sends a signal, or returns ErrGone if the process has exited.
	Signal(os.Signal) error
	// Done returns a channel that is closed when the process has exited. After Processes.Close it
	// may never be closed.
	Done() <-chan struct{}
	// Exit returns how the process ended. It is valid after Done is closed.
	Exit() Exit
}

// Processes starts and finds processes. Tests use proctest.Fake. All methods may be called
// concurrently.
type Processes interface {
	// Start starts a process in its own session. The new process continues to run when the caller
	// exits. It inherits no open files, and only the environment variables that are listed in
	// Inherited.
	Start(Spec) (Process, error)
	// Find returns the running process with this identity, or ErrGone. The process does not have to
	// be a child of the caller.
	Find(Identity) (Process, error)
	// Identify returns the identity of the running process with a pid, or ErrGone.
	Identify(pid int) (Identity, error)
	// CheckPort returns a *PortError if it is not possible to listen on the address. The network is
	// "tcp" or "udp".
	CheckPort(network, addr string) error
	// Close stops watching all processes, without ending them, and waits for its goroutines.
	Close()
}

// PortError is the reason why it is not possible to listen on an address.
type PortError struct {
	// Network is "tcp" or "udp". Addr is the address, with host and port.
	Network, Addr string
	// InUse is set if another process is listening on the address. Otherwise this machine does not
	// have the address or may not use it.
	InUse bool
	// PID and Command identify the process that is listening on the address. Command is a name such
	// as "nginx" or "Wiber node n1". They are 0 and "" if the process is unknown.
	PID     int
	Command string
	Err     error
}

// Error implements error.
func (e *PortError) Error() string {
	_, port, err := net.SplitHostPort(e.Addr)
	if err != nil {
		port = e.Addr
	}
	what := "port"
	if e.Network == "udp" {
		what = "UDP port"
	}
	if !e.InUse {
		return fmt.Sprintf("address %s cannot be used: %v", e.Addr, e.Err)
	}
	who := "another program"
	if e.PID != 0 {
		who = fmt.Sprintf("pid %d (%s)", e.PID, e.Command)
	}
	return fmt.Sprintf("%s %s is in use by %s", what, port, who)
}

func (e *PortError) Unwrap() error { return e.Err }
