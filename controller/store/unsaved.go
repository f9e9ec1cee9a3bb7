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

// When the disk accepts no writes, because it is full or read-only, the store copies its file into
// memory and works with that copy. Clusters can then still be read, stopped and deleted. Changes to
// the copy are lost if the process exits before Save has written them to the disk.

// unsavedVersions is added to the revision when the in-memory copy is created. The revision is the
// counter from which objects get their resource versions. If the copy is lost, the next process
// continues counting from the revision in the old file. The large gap keeps that process from
// reusing versions that watchers have already received from the copy.
const unsavedVersions = 1 << 32

// view runs f in a read-only transaction.
func (s *Store) view(f func(*bbolt.Tx) error) error {
	s.dbMu.RLock()
	defer s.dbMu.RUnlock()
	return s.db.View(f)
}

// commit runs f in a read-write transaction. If the disk does not accept the changes, commit
// switches to an in-memory copy of the file and runs f again there.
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

// Unsaved returns the error that keeps the latest changes from being written to the disk. It
// returns nil if all changes are on the disk.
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

// writeBack replaces the file on the disk with the in-memory copy, and opens the new file.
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

// Close saves any changes that are only in memory and closes the file. If the changes cannot be
// saved, they are lost and Close returns an error.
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
