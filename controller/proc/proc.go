package proc

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
)

// ErrGone means that the process has exited, is a zombie, or that another process now has its pid.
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

// String returns "pid 4711".
func (id Identity) String() string { return "pid " + strconv.Itoa(id.PID) }

// PIDNamespace identifies the pid namespace of this process. It returns "" if that is unknown.
// Containers on one machine have the same boot id, but their own pids.
func PIDNamespace() string {
	name, _ := os.Readlink("/proc/self/ns/pid")
	return name
}

// Inherited are the environment variables that a started process inherits: the time zone of its
// log, and variables of the Go runtime. Settings are passed as arguments instead.
var Inherited = []string{"TZ", "GOMEMLIMIT", "GOGC", "GOMAXPROCS", "GODEBUG", "GOTRACEBACK"}

// Spec is a process to start.
type Spec struct {
	// Node is the name of the node, for errors and for the scripts of proctest.Fake.
	Node string
	// Executable is the absolute path of the program; it is not looked up in PATH.
	Executable string
	// Args are the arguments without the program's name.
	Args []string
	// Dir is the working folder. Default: that of this process.
	Dir string
	// LogFile receives standard output and standard error. Its folder is created. An existing file
	// that is not empty is renamed first (see OpenLog).
	LogFile string
}

// Exit describes how a process ended.
type Exit struct {
	// Known is false if the process ended in an unknown way. This is possible for processes that
	// are not children of this one: Linux reports their exit until they are reaped, and since 6.15
	// also afterwards; macOS reports it only to the parent.
	Known bool
	// Code is the exit code; -1 if a signal ended the process or the code is unknown.
	Code int
	// Signal is the name of the signal that ended it, for example "SIGKILL", or empty.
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
	// Start starts a process in its own session. It continues to run when this process exits, and
	// inherits only the variables in Inherited and no open files.
	Start(Spec) (Process, error)
	// Find returns the running process with this identity, or ErrGone. It may have been started by
	// another process.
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
	// Network is "tcp" or "udp", Addr the address with host and port.
	Network, Addr string
	// InUse is set if another process is listening on the address. Otherwise this machine does not
	// have the address or may not use it.
	InUse bool
	// PID and Command identify that process, for example as "nginx" or "Wiber node n1". They are 0
	// and "" if it is unknown.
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
