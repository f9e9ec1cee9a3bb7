package proc

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// signals has the names of the signals that users may send to a node, without the prefix "SIG".
var signals = []string{"KILL", "TERM", "INT", "QUIT", "ABRT", "HUP", "SEGV", "STOP", "CONT"}

// ParseSignal returns the signal with a name such as KILL, SIGKILL or kill.
func ParseSignal(name string) (syscall.Signal, error) {
	short := strings.TrimPrefix(strings.ToUpper(name), "SIG")
	if !slices.Contains(signals, short) {
		return 0, fmt.Errorf("unknown signal %q; one of %s", name, strings.Join(signals, " "))
	}
	return unix.SignalNum("SIG" + short), nil
}

// SignalNames returns the names that ParseSignal accepts, without the prefix "SIG".
func SignalNames() []string { return slices.Clone(signals) }

// SignalName returns the name of a signal, for example "SIGKILL", or "signal 35" if it has none.
func SignalName(sig syscall.Signal) string {
	return cmp.Or(unix.SignalName(sig), fmt.Sprintf("signal %d", int(sig)))
}

// Ends reports whether a signal ends a process that does not handle it.
func Ends(sig syscall.Signal) bool { return sig != syscall.SIGSTOP && sig != syscall.SIGCONT }
