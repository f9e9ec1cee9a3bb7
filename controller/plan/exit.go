package plan

import (
	"fmt"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Exit describes how a process exited.
type Exit struct {
	// Requested is set if a controller asked the process to exit.
	Requested bool
	// Killed is set if a user sent the process a terminating signal. The node is then restarted as
	// after a crash, but the exit does not count as a failure.
	Killed bool
	// Known is false if the exit code is unknown.
	Known bool
	// Code is the exit code. It is nonzero if a signal ended the process.
	Code int
	// Reason describes the exit, for example as "exit code 1" or "killed by SIGKILL".
	Reason string
	// Ran is how long the process was running.
	Ran time.Duration
}

// Outcome says whether and when a node is restarted after its process has exited.
type Outcome struct {
	// Failures is the number of unexpected exits in a row.
	Failures int
	// Delay is the time until the next start.
	Delay time.Duration
	// Halted is the reason why the node is not restarted. It is empty if the node is not halted.
	Halted string
}

// After decides what happens after the exit e. failures is the number of unexpected exits in a row
// before e. jitter is a number between -1 and 1, which shortens or lengthens the delay by up to a
// tenth.
//
// The delay starts at backoff.initial and doubles with each further failure, up to backoff.max. The
// number of restarts is not limited. If the process ran for at least twice backoff.max, the earlier
// failures are forgotten.
func After(spec *v1alpha1.ClusterSpec, failures int, e Exit, jitter float64) Outcome {
	if e.Requested {
		return Outcome{}
	}
	if e.Ran >= 2*spec.Backoff.Max.Duration() {
		failures = 0
	}
	if !e.Killed {
		failures++
	}
	return Outcome{
		Failures: failures,
		Delay:    Delay(spec.Backoff, failures, jitter),
		Halted:   halted(spec.RestartPolicy, e),
	}
}

func halted(policy v1alpha1.RestartPolicy, e Exit) string {
	switch {
	case e.Known && e.Code == v1alpha1.ExitNoRestart:
		return fmt.Sprintf("exit code %d: restarting cannot help until the cause is fixed; see the end of its log", v1alpha1.ExitNoRestart)
	case policy == v1alpha1.RestartNever:
		return e.Reason + "; not restarted because restartPolicy is Never"
	case policy == v1alpha1.RestartOnFailure && e.Known && e.Code == 0:
		return e.Reason + "; not restarted because restartPolicy is OnFailure"
	}
	return ""
}

// Delay returns the restart delay after the given number of consecutive failures. If failures is 0,
// the delay is the same as after one failure.
func Delay(b v1alpha1.Backoff, failures int, jitter float64) time.Duration {
	d, most := b.Initial.Duration(), b.Max.Duration()
	for i := 1; i < failures && d < most; i++ {
		d *= 2
	}
	d = min(d, most)
	return d + time.Duration(float64(d)/10*max(-1, min(1, jitter)))
}
