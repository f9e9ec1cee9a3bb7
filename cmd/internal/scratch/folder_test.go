package scratch

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSweepRemovesOnlyStaleFolders(t *testing.T) {
	parent, outside := t.TempDir(), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	used, lock, err := createFolder(parent, false)
	must(err)
	defer lock.Close()
	stale, lock, err := createFolder(parent, false)
	must(err)
	must(lock.Close())
	similar, link := filepath.Join(parent, namePrefix+"notes"), filepath.Join(parent, namePrefix+strings.Repeat("A", 26))
	file := filepath.Join(outside, "file")
	must(os.Mkdir(similar, 0o700))
	must(os.WriteFile(file, nil, 0o600))
	must(os.Symlink(outside, link))
	must(os.Symlink(outside, stale.data()))

	sweep(parent, os.Geteuid()+1)
	if _, err := os.Stat(string(stale)); err != nil {
		t.Errorf("the folder of another user was removed: %v", err)
	}
	sweep(parent, os.Geteuid())
	removeIfStale(link, os.Geteuid()) // as if it had become a link after the listing
	if _, err := os.Stat(string(stale)); err == nil {
		t.Error("the stale folder was not removed")
	}
	for _, path := range []string{string(used), similar, link, file} {
		if _, err := os.Lstat(path); err != nil {
			t.Error(err)
		}
	}
}
