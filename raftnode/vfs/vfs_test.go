package vfs_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

// All file systems pass the same tests.
func TestContract(t *testing.T) {
	systems := []struct {
		name string
		make func(t *testing.T) (vfs.FS, string)
	}{
		{"OS", func(t *testing.T) (vfs.FS, string) { return vfs.OS{}, t.TempDir() }},
		{"OS under a folder", func(t *testing.T) (vfs.FS, string) {
			root := openRoot(t, t.TempDir())
			return vfs.Under(root), filepath.Join(root.Name(), "n1")
		}},
		{"Mem", func(t *testing.T) (vfs.FS, string) { return vfstest.NewMem(rand.New(rand.NewPCG(1, 1))), "/data" }},
		{"Fault over Mem", func(t *testing.T) (vfs.FS, string) {
			return vfstest.NewFault(vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))), "data"
		}},
	}
	for _, s := range systems {
		t.Run(s.name, func(t *testing.T) {
			fsys, dir := s.make(t)
			if err := fsys.MkdirAll(vfs.Join(dir, "a/b")); err != nil {
				t.Fatal(err)
			}
			contract(t, fsys, vfs.Join(dir, "a/b"))
		})
	}
}

func contract(t *testing.T, fsys vfs.FS, dir string) {
	name := func(s string) string { return vfs.Join(dir, s) }
	check := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	wants := func(what string, err, target error) {
		t.Helper()
		if !errors.Is(err, target) {
			t.Fatalf("%s: error is %v, want %v", what, err, target)
		}
	}
	check("a folder that is there", fsys.MkdirAll(dir))
	_, err := fsys.Open(name("x"))
	wants("open a missing file", err, fs.ErrNotExist)
	_, err = fsys.Create(name("nowhere/x"))
	wants("create in a missing folder", err, fs.ErrNotExist)
	_, err = fsys.ReadDir(name("nowhere"))
	wants("list a missing folder", err, fs.ErrNotExist)
	wants("remove a missing file", fsys.Remove(name("x")), fs.ErrNotExist)
	wants("rename a missing file", fsys.Rename(name("x"), name("y")), fs.ErrNotExist)

	f, err := fsys.Create(name("x"))
	check("create", err)
	_, err = fsys.Create(name("x"))
	wants("create twice", err, fs.ErrExist)
	_, err = f.WriteAt([]byte("hello"), 3)
	check("write behind the end", err)
	check("sync", f.Sync())
	buf := make([]byte, 10)
	n, err := f.ReadAt(buf, 1)
	if n != 7 || err != io.EOF || string(buf[:n]) != "\x00\x00hello" {
		t.Fatalf("read over the end: %q, %v", buf[:n], err)
	}
	if n, err := f.ReadAt(buf, 100); n != 0 || err != io.EOF {
		t.Fatalf("read behind the end: %d, %v", n, err)
	}
	check("truncate down", f.Truncate(5))
	check("truncate up", f.Truncate(7))
	check("evict", f.Evict())
	got, err := fsys.ReadFile(name("x"), 7)
	check("read whole", err)
	if string(got) != "\x00\x00\x00he\x00\x00" {
		t.Fatalf("after truncations: %q", got)
	}
	if _, err := fsys.ReadFile(name("x"), 6); err == nil {
		t.Fatal("a file over the limit was read")
	}
	size, err := f.Size()
	check("size", err)
	named, err := fsys.Size(name("x"))
	check("size by name", err)
	if size != 7 || named != 7 {
		t.Fatalf("sizes %d and %d, want 7", size, named)
	}

	check("zero", f.Zero(3<<20+5))
	if size, _ := f.Size(); size != 3<<20+5 {
		t.Fatalf("zeroed file has %d bytes", size)
	}
	buf = bytes.Repeat([]byte{1}, 20)
	if _, err := f.ReadAt(buf, 0); err != nil || !bytes.Equal(buf, make([]byte, 20)) {
		t.Fatalf("zeroed file holds %x, %v", buf, err)
	}
	check("close", f.Close())
	if _, err := f.ReadAt(buf, 0); !errors.Is(err, fs.ErrClosed) {
		t.Fatalf("read of a closed file: %v", err)
	}
	direct(t, fsys, name("direct"))
	r, err := fsys.OpenRead(name("x"))
	check("open for reading", err)
	if _, err := r.WriteAt([]byte("x"), 0); err == nil {
		t.Fatal("a file open for reading was written")
	}
	check("close", r.Close())

	check("write file", fsys.WriteFile(name("w"), []byte("one")))
	check("write file again", fsys.WriteFile(name("w"), []byte("two")))
	got, err = fsys.ReadFile(name("w"), 100)
	if err != nil || string(got) != "two" {
		t.Fatalf("written file holds %q, %v", got, err)
	}
	check("rename over", fsys.Rename(name("x"), name("w")))
	check("sync folder", fsys.SyncDir(dir))
	if err := fsys.Rename(name("w"), vfs.Join(dir, "../w")); err == nil {
		t.Fatal("a rename to another folder worked")
	}
	check("write file", fsys.WriteFile(name("b"), nil))
	check("write file", fsys.WriteFile(name("a"), nil))
	check("make folder", fsys.MkdirAll(name("c")))
	names, err := fsys.ReadDir(dir)
	check("list", err)
	if want := []string{"a", "b", "c", "w"}; !slices.Equal(names, want) {
		t.Fatalf("names %q, want %q", names, want)
	}
	if err := fsys.Remove(dir); err == nil {
		t.Fatal("a folder with files was removed")
	}
	check("write in a folder", fsys.WriteFile(name("c/x"), []byte("kept")))
	check("rename folder", fsys.Rename(name("c"), name("e")))
	check("sync folder", fsys.SyncDir(dir))
	if got, err := fsys.ReadFile(name("e/x"), 4); string(got) != "kept" || err != nil {
		t.Fatalf("a file in a renamed folder contains %q, %v", got, err)
	}
	_, err = fsys.ReadDir(name("c"))
	wants("list a renamed folder", err, fs.ErrNotExist)
	check("remove file", fsys.Remove(name("e/x")))
	check("remove folder", fsys.Remove(name("e")))
	check("remove file", fsys.Remove(name("a")))
	if err := fsys.MkdirAll(name("b/d")); err == nil {
		t.Fatal("a folder was made below a file")
	}

	l, err := fsys.Lock(name("LOCK"))
	check("lock", err)
	_, err = fsys.Lock(name("LOCK"))
	wants("lock twice", err, vfs.ErrLocked)
	check("unlock", l.Close())
	l, err = fsys.Lock(name("LOCK"))
	check("lock again", err)
	check("unlock", l.Close())
	if n, err := fsys.Free(dir); err != nil || n == 0 {
		t.Fatalf("free space %d, %v", n, err)
	}
}

func openRoot(t *testing.T, dir string) *os.Root {
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	return root
}

// A file system from vfs.Under must not follow a symbolic link out of its folder, because the files
// outside may be the user's own.
func TestNoLinkLeadsOutOfAFolder(t *testing.T) {
	dir := t.TempDir()
	inside, outside := filepath.Join(dir, "inside"), filepath.Join(dir, "outside")
	for path, text := range map[string]string{filepath.Join(outside, "notes"): "mine", filepath.Join(inside, "file"): ""} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Symlink("../outside", filepath.Join(inside, "folder")), os.Symlink("../outside/notes", filepath.Join(inside, "link"))); err != nil {
		t.Fatal(err)
	}
	fsys := vfs.Under(openRoot(t, inside))
	link, folder := filepath.Join(inside, "link"), filepath.Join(inside, "folder")
	for what, do := range map[string]func() error{
		"open":        func() error { _, err := fsys.Open(link); return err },
		"read":        func() error { _, err := fsys.ReadFile(link, 100); return err },
		"lock":        func() error { _, err := fsys.Lock(link); return err },
		"size":        func() error { _, err := fsys.Size(link); return err },
		"create":      func() error { _, err := fsys.Create(filepath.Join(folder, "new")); return err },
		"write":       func() error { return fsys.WriteFile(filepath.Join(folder, "notes"), nil) },
		"mkdir":       func() error { return fsys.MkdirAll(filepath.Join(folder, "new")) },
		"list":        func() error { _, err := fsys.ReadDir(folder); return err },
		"remove":      func() error { return fsys.Remove(filepath.Join(folder, "notes")) },
		"rename":      func() error { return fsys.Rename(filepath.Join(folder, "notes"), filepath.Join(folder, "old")) },
		"sync":        func() error { return fsys.SyncDir(folder) },
		"a path with": func() error { _, err := fsys.Open(filepath.Join(outside, "notes")); return err },
	} {
		if err := do(); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if text, err := os.ReadFile(filepath.Join(outside, "notes")); string(text) != "mine" {
		t.Errorf("the file outside is %q, %v", text, err)
	}
}

// direct checks that direct reads return the same data as normal reads, at any offset and length.
func direct(t *testing.T, fsys vfs.FS, name string) {
	t.Helper()
	rng := rand.New(rand.NewPCG(1, 2))
	data := make([]byte, 40_001)
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	if err := fsys.WriteFile(name, data); err != nil {
		t.Fatal(err)
	}
	f, err := fsys.OpenDirect(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for range 200 {
		off := rng.IntN(len(data) + 5000)
		buf := make([]byte, 1+rng.IntN(9000))
		n, err := f.ReadAt(buf, int64(off))
		want := data[min(off, len(data)):min(off+len(buf), len(data))]
		if !bytes.Equal(buf[:n], want) || (n < len(buf)) != errors.Is(err, io.EOF) || n == len(buf) && err != nil {
			t.Fatalf("read %d bytes at %d: %d bytes, %v; want %d", len(buf), off, n, err, len(want))
		}
	}
	if _, err := fsys.OpenDirect(name + "x"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("open a missing file: %v", err)
	}
	if err := fsys.Remove(name); err != nil {
		t.Fatal(err)
	}
}
