package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"
)

// While the disk accepts no writes, because it is full or read-only, the store continues in a copy
// of the file in memory, so that clusters can still be read, stopped and deleted. These changes are
// lost if the process exits before Save has written them.

// unsavedVersions is added to the revision when the copy is created. A later process that sees only
// the old file then cannot reuse versions that watchers received from the copy.
const unsavedVersions = 1 << 32

// view runs f in a read-only transaction.
func (s *Store) view(f func(*bbolt.Tx) error) error {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	return s.db.View(f)
}

// commit runs f in a read-write transaction. If the disk does not accept the changes, it runs f
// again in a copy in memory.
func (s *Store) commit(f func(*bbolt.Tx) error) error {
	var refused error // f's own error, which is not a disk error
	try := func() error {
		s.dbMu.RLock()
		defer s.dbMu.RUnlock()
		return s.db.Update(func(tx *bbolt.Tx) error {
			refused = f(tx)
			return refused
		})
	}
	err := try()
	if err == nil || refused != nil || errors.Is(err, bbolterrors.ErrDatabaseNotOpen) {
		return err
	}
	if merr := s.continueInMemory(err); merr != nil {
		return fmt.Errorf("store: write %s: %w", s.path, errors.Join(err, merr))
	}
	return try()
}

// continueInMemory switches to an in-memory copy of the file. cause is the error of the failed
// write.
func (s *Store) continueInMemory(cause error) error {
	s.dbMu.Lock()
	defer s.dbMu.Unlock()
	if s.unsaved != nil {
		return nil // another writer has already switched
	}
	file, err := memoryFile()
	if err != nil {
		return err
	}
	err = s.db.View(func(tx *bbolt.Tx) error {
		_, err := tx.WriteTo(file)
		return err
	})
	if err != nil {
		return errors.Join(err, file.Close())
	}
	memory, err := bbolt.Open(file.Name(), 0o600, &bbolt.Options{OpenFile: func(string, int, os.FileMode) (*os.File, error) { return file, nil }})
	if err != nil {
		return err
	}
	err = memory.Update(func(tx *bbolt.Tx) error { return setRevision(tx, revision(tx)+unsavedVersions) })
	if err != nil {
		return errors.Join(err, memory.Close())
	}
	s.file = s.db
	s.db = memory
	s.unsaved = reason(cause)
	return nil
}

// reason recovers the errno of a failed write from bbolt's error, which contains it only as text.
func reason(err error) error {
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EIO, syscall.EACCES} {
		if strings.Contains(err.Error(), errno.Error()) {
			return errno
		}
	}
	return err
}

// Unsaved returns why the latest changes are only in memory, or nil if they are on disk.
func (s *Store) Unsaved() error {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	return s.unsaved
}

// Save writes changes that are only in memory to the disk, and returns an error if that is not
// possible.
func (s *Store) Save() error {
	if s.Unsaved() == nil {
		return nil // fast path: do not wait for open transactions
	}
	s.dbMu.Lock()
	defer s.dbMu.Unlock()
	return s.saveLocked()
}

func (s *Store) saveLocked() error {
	if s.unsaved == nil {
		return nil
	}
	disk, err := s.writeBack()
	if err != nil {
		s.unsaved = reason(err)
		return s.unsaved
	}
	err = errors.Join(s.db.Close(), s.file.Close())
	s.file = nil
	s.db = disk
	s.unsaved = nil
	return err
}

// writeBack replaces the file by the copy in memory and opens it.
func (s *Store) writeBack() (*bbolt.DB, error) {
	next := s.path + ".new"
	file, err := os.OpenFile(next, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer os.Remove(next)
	err = s.db.View(func(tx *bbolt.Tx) error {
		_, err := tx.WriteTo(file)
		return err
	})
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return nil, err
	}
	if err := os.Rename(next, s.path); err != nil {
		return nil, err
	}
	dir, err := os.Open(filepath.Dir(s.path))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
		return nil, err
	}
	return bbolt.Open(s.path, 0o600, &bbolt.Options{Timeout: time.Second})
}

// Close closes the file. It returns an error if changes that were only in memory are lost.
func (s *Store) Close() error {
	s.dbMu.Lock()
	defer s.dbMu.Unlock()
	err := s.saveLocked()
	if err != nil {
		err = fmt.Errorf("store: cannot save the latest changes: %w", err)
	}
	if s.file != nil {
		err = errors.Join(err, s.file.Close())
	}
	return errors.Join(err, s.db.Close())
}
