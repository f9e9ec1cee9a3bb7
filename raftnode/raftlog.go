package raftnode

import (
	"context"
	"fmt"
	"log/slog"
)

// raftLogger adapts slog to raft.Logger. Raft's info messages are logged at debug level, because
// raft writes one for every vote. That hides nothing important, because the Host's caller logs the
// state changes that it gets in Output.States. Fatal and Panic both panic with the group and the
// reason.
type raftLogger struct {
	log   *slog.Logger // nil: no output
	group GroupID
}

func (l raftLogger) say(level slog.Level, text func() string) {
	if l.log == nil || !l.log.Enabled(context.Background(), level) {
		return
	}
	l.log.Log(context.Background(), level, "raft", l.group.Attr(), "reason", text())
}

func (l raftLogger) stop(text string) {
	panic("raftnode: group " + l.group.String() + ": raft stopped: " + text)
}

func line(v []any) func() string { return func() string { return fmt.Sprint(v...) } }

func linef(format string, v []any) func() string {
	return func() string { return fmt.Sprintf(format, v...) }
}

func (l raftLogger) Debug(v ...any)                   { l.say(slog.LevelDebug, line(v)) }
func (l raftLogger) Debugf(format string, v ...any)   { l.say(slog.LevelDebug, linef(format, v)) }
func (l raftLogger) Info(v ...any)                    { l.say(slog.LevelDebug, line(v)) }
func (l raftLogger) Infof(format string, v ...any)    { l.say(slog.LevelDebug, linef(format, v)) }
func (l raftLogger) Warning(v ...any)                 { l.say(slog.LevelWarn, line(v)) }
func (l raftLogger) Warningf(format string, v ...any) { l.say(slog.LevelWarn, linef(format, v)) }
func (l raftLogger) Error(v ...any)                   { l.say(slog.LevelError, line(v)) }
func (l raftLogger) Errorf(format string, v ...any)   { l.say(slog.LevelError, linef(format, v)) }
func (l raftLogger) Fatal(v ...any)                   { l.stop(fmt.Sprint(v...)) }
func (l raftLogger) Fatalf(format string, v ...any)   { l.stop(fmt.Sprintf(format, v...)) }
func (l raftLogger) Panic(v ...any)                   { l.stop(fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any)   { l.stop(fmt.Sprintf(format, v...)) }
