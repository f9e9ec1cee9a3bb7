package member

import (
	"cmp"
	"errors"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/storage"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics/nodestatus"
)

// startKeeper creates the Keeper and the groups, and restores the groups from their checkpoints.
func (e *Engine) startKeeper() (err error) {
	c, f := &e.c, e.c.Folder
	e.keeper, err = storage.New(storage.Config{
		ID: e.id, Start: e.session.Start, Layout: e.layout,
		FS: f.fs, Dir: f.dir, Meta: f.meta, Log: c.Log,
		Send: func(to uint64, m transport.Message) { c.Transport.Send(to, m) },
		Mono: c.Mono, WakeSettle: c.WakeSettle, FullByFault: c.fullByFault,
		Level: e.Level, AllowLevel: e.levels.allow, QueueBytes: func() int { return e.limits().leader },
		Logger: c.Logger, Limited: e.limited,
		MemoryBytes: int64(cmp.Or(c.Memory, v1alpha1.DefaultMemory)), ScrubInterval: c.ScrubInterval, ReadOnly: c.ReadOnly,
	})
	for err == nil {
		if err := e.makeGroups(); err != nil {
			return err
		}
		var replicas []storage.Replica
		for _, g := range e.groups.All() {
			replicas = append(replicas, g)
		}
		if err = e.keeper.Restore(replicas); err == nil {
			return nil
		}
		err = e.keeper.SetAside(err)
	}
	if lost, ok := errors.AsType[*storage.LostError](err); ok {
		return &LostError{lost.Reason}
	}
	return err
}

// Append writes records to the log, and syncs it. After wal.ErrNoSpace it must be called again later
// with the same records. After any other error the process must exit.
func (e *Engine) Append(recs []wal.Record) error { return e.keeper.Append(recs) }

// Settle does one step of the settle loop, and returns false if there was nothing to do. Work that
// fails because the disk is full is retried by a later call. After an error the process must exit.
func (e *Engine) Settle() (bool, error) { return e.keeper.Settle() }

// Reclaim decides which segments to free, compact or repair; Settle then does the work. The settle
// loop calls Reclaim about once a second. After an error the process must exit.
func (e *Engine) Reclaim() error { return e.keeper.Reclaim() }

// Scrub does one step of the scrub, if it is due, and returns how long to wait before calling Scrub
// again. After an error the process must exit.
func (e *Engine) Scrub() (pause time.Duration, err error) { return e.keeper.Scrub() }

// ScrubFile is a file that the scrub checks.
type ScrubFile struct {
	Name  string // path in the node's folder
	Bytes int64  // size of the part that is in use
}

// ScrubFiles returns the files that Scrub checks, in the order of a pass.
func (e *Engine) ScrubFiles() (files []ScrubFile) {
	for _, f := range e.keeper.ScrubFiles() {
		files = append(files, ScrubFile{f.Name, f.Bytes})
	}
	return files
}

// DamagedFiles returns the damaged files that are still in use, by their paths in the node's folder.
func (e *Engine) DamagedFiles() []string { return e.keeper.DamagedFiles() }

// Storage returns what this process has freed, copied and repaired.
func (e *Engine) Storage() nodestatus.Storage { return e.keeper.Counters() }
