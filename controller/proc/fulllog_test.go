package proc

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// On btrfs even a rename fails if the quota is used up. A node must start all the same.
func TestLogIsContinuedIfThereIsNoSpaceToRenameIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.ENOSPC, syscall.EDQUOT} {
		if err := os.WriteFile(path, []byte("old\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := openLog(path, func(string) error { return &os.LinkError{Op: "rename", Err: errno} })
		if (err != nil) != (errno == syscall.EIO) {
			t.Fatalf("%v: %v", errno, err)
		} else if err != nil {
			continue
		}
		_, _ = f.WriteString("new\n")
		f.Close()
		if got, err := os.ReadFile(path); string(got) != "old\nnew\n" {
			t.Errorf("%v: %q, %v", errno, got, err)
		}
	}
}
