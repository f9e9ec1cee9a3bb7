package proc

import (
	"context"
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/wiber/wiber/timesvc"
)

// handle refers to one process.
type handle interface {
	// signal sends a signal to the process, or returns ErrGone.
	signal(syscall.Signal) error
	// wait returns nil when the process has exited, even if it is still a zombie. If ctx ends first,
	// wait returns ctx.Err().
	wait(ctx context.Context) error
	// exit returns how a process has ended that is not a child of this one.
	exit(Identity) Exit
	close()
}

// pollEvery is how often polled.wait checks whether a process has exited.
const pollEvery = 200 * time.Millisecond

// polled is the handle for systems without a pidfd, the file descriptor through which Linux reports
// an exit. Before it sends a signal, it checks that the pid still belongs to the process. A small
// risk remains: the pid could be reused between the check and the signal.
type polled struct{ id Identity }

func (polled) close() {}

func (h polled) signal(sig syscall.Signal) error {
	if err := is(h.id); err != nil {
		return err
	}
	err := unix.Kill(h.id.PID, sig)
	if errors.Is(err, unix.ESRCH) {
		return ErrGone
	}
	return err
}

func (h polled) wait(ctx context.Context) error {
	ticker := timesvc.NewSystem(timesvc.Skew{}).NewTicker(pollEvery)
	defer ticker.Stop()
	for {
		if errors.Is(is(h.id), ErrGone) {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C():
		}
	}
}
