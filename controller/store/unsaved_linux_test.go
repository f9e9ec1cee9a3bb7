package store

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// Unsaved returns the plain errno, without the text that bbolt adds.
func TestUnsavedReturnsTheSystemsError(t *testing.T) {
	s := open(t, filepath.Join(t.TempDir(), "controller.db"))
	breakDisk(t, s)
	put(t, s, demo("one"), Created)
	if err := os.Symlink("/dev/full", s.path+".new"); err != nil {
		t.Fatal(err)
	}
	if err := s.Save(); err == nil || err.Error() != "no space left on device" || !errors.Is(s.Unsaved(), syscall.ENOSPC) {
		t.Errorf("%v, unsaved: %v", err, s.Unsaved())
	}
}
