package proc

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLogInUseSeesTheLockAndLeavesNone(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "console.log")
	if LogInUse(path) {
		t.Error("a log that does not exist is in use")
	}
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if LogInUse(path) {
		t.Error("a log without a lock is in use")
	}
	f, err := openLocked(path, os.O_WRONLY)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if !LogInUse(path) {
		t.Error("a locked log is not in use")
	}
}
