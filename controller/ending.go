package controller

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
)

// This file has the wording for how a node's process ended and when it restarts. The same wording
// is used in the node's status, its events and the last line of its log.

// userSignal is a terminating signal that was sent at a user's request.
type userSignal struct {
	pid    int
	signal syscall.Signal
}

// howEnded describes how a process ended, and whether a user requested that. The parameter asked is
// true if the node was stopped on request. The parameter by is the last signal that was sent to the
// node at a user's request; it is ignored if it went to another pid.
func howEnded(exit proc.Exit, pid int, asked bool, by userSignal) string {
	name := proc.SignalName(by.signal)
	switch {
	case asked:
		return fmt.Sprintf("stopped on request (%s)", exit)
	case by.pid != pid:
		return exit.String()
	case exit.Signal == name || !exit.Known:
		return fmt.Sprintf("killed by user request (%s)", name)
	}
	return fmt.Sprintf("%s after %s by user request", exit, name)
}

// restarting describes when a node restarts. failures is the number of the node's unexpected exits
// in a row. If a user requested the exit, the caller passes 0.
func restarting(failures int, in time.Duration) string {
	again := "restarting now"
	if whole := in.Round(time.Second); whole > 0 {
		again = "restarting in " + whole.String()
	}
	if failures > 1 {
		return fmt.Sprintf("exited unexpectedly (%d times in a row); %s", failures, again)
	}
	return again
}

// endLine returns the log line about the end of a process, in the format of the node's own lines.
// The parameter run is the node's stored state, already updated for the exit. The text in how says
// how the process ended. The text in next says when the node restarts, or why it does not. The
// parameter asked is true if the node was stopped on request. The parameter hold is the user's
// request to keep the node down, or nil.
func endLine(run *store.Run, pid int, how, next string, asked bool, hold *holding) string {
	at, nextStart := run.LastTermination.At.Time, run.NextStart
	level := slog.LevelError
	switch {
	case asked:
		level = slog.LevelInfo
	case run.Halted != "":
		how = next
	case hold != nil:
		how += "; " + hold.String()
		if hold.Until.IsZero() || hold.Until.After(nextStart) {
			nextStart = hold.Until
		}
	default:
		how += "; " + next
	}
	attrs := []any{"node", run.Node, "pid", pid}
	if !nextStart.IsZero() {
		attrs = append(attrs, "nextStart", nextStart)
	}
	return logLine(at, level, how, attrs...)
}

func logLine(at time.Time, level slog.Level, msg string, attrs ...any) string {
	record := slog.NewRecord(at, level, msg, 0)
	record.Add(attrs...)
	var line strings.Builder
	if err := slog.NewTextHandler(&line, nil).Handle(context.Background(), record); err != nil {
		panic(fmt.Sprintf("controller: write a log line to memory: %v", err))
	}
	return line.String()
}

// logEnd appends run.EndLine to the node's log, unless the log already has that line. Callers store
// run before they call logEnd. If the controller dies between these two steps, the next controller
// calls logEnd again, so the line appears exactly once.
func (c *Controller) logEnd(run *store.Run) {
	if run.EndLine != "" {
		c.appendLog(run, run.EndLine)
	}
}

// logStartFailed logs why the next process could not be started.
func (c *Controller) logStartFailed(run *store.Run, why error) {
	now := c.clock.Now()
	c.appendLog(run, logLine(now, slog.LevelError, fmt.Sprintf("start failed: %v; %s", why, restarting(0, run.NextStart.Sub(now))),
		"node", run.Node, "nextStart", run.NextStart))
}

// appendLog appends a line to the log of a node that has no process. A log that was
// deleted, or that another process has opened, is left alone.
func (c *Controller) appendLog(run *store.Run, line string) {
	err := proc.AppendLog(run.LogFile, line)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, proc.ErrLogInUse) {
		c.log.Warn("cannot append to the log of a node", "cluster", run.Cluster, "node", run.Node, "err", err)
	}
}
