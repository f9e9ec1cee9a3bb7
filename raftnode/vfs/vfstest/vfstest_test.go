package vfstest

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs"
)

func newMem(seed uint64) *Mem { return NewMem(rand.New(rand.NewPCG(seed, 1))) }

// write creates or extends a file, and syncs it if sync is set.
func write(t *testing.T, fsys vfs.FS, name, data string, off int64, sync bool) vfs.File {
	t.Helper()
	f, err := fsys.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = fsys.Create(name)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte(data), off); err != nil {
		t.Fatal(err)
	}
	if sync {
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

// The test calls Crash many times on the same Mem. Synced data always survives. Unsynced data
// survives only sometimes, possibly in part and out of order.
func TestMemCrash(t *testing.T) {
	m := newMem(2)
	if err := m.MkdirAll("d"); err != nil {
		t.Fatal(err)
	}
	write(t, m, "d/f", string(bytes.Repeat([]byte{'s'}, 8192)), 0, true)
	if err := m.SyncDir("d"); err != nil {
		t.Fatal(err)
	}
	write(t, m, "d/f", string(bytes.Repeat([]byte{'u'}, 8192)), 4096, false)
	write(t, m, "d/new", "x", 0, true)
	seen := map[string]int{}
	for range 400 {
		c := m.Crash()
		got, err := c.ReadFile("d/f", 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		if len(got) < 8192 || !bytes.Equal(got[:4096], bytes.Repeat([]byte{'s'}, 4096)) {
			t.Fatal("synced data was lost")
		}
		u := bytes.Count(got, []byte{'u'})
		first := bytes.IndexByte(got, 'u')
		switch {
		case u == 0:
			seen["none"]++
		case u == 8192:
			seen["all"]++
		case u%512 != 0:
			t.Fatalf("%d unsynced bytes came through: not whole sectors", u)
		case first > 4096:
			seen["later without earlier"]++
		default:
			seen["part"]++
		}
		if _, err := c.Size("d/new"); err == nil {
			seen["name"]++
		} else {
			seen["no name"]++
		}
	}
	for _, k := range []string{"none", "all", "part", "later without earlier", "name", "no name"} {
		if seen[k] < 10 {
			t.Errorf("%q was seen %d times in 400 crashes: %v", k, seen[k], seen)
		}
	}
	if got, _ := m.ReadFile("d/f", 1<<20); bytes.Count(got, []byte{'u'}) != 8192 {
		t.Error("a crash changed the original")
	}
}

// Two runs with the same seed leave the same files after each crash.
func TestMemRepeats(t *testing.T) {
	run := func() string {
		m := newMem(3)
		m.MkdirAll("d")
		out := ""
		for i := range 50 {
			write(t, m, "d/"+string(rune('a'+i%5)), "some data", int64(i)*300, i%7 == 0)
			c := m.Crash()
			names, _ := c.ReadDir("d")
			for _, n := range names {
				data, _ := c.ReadFile("d/"+n, 1<<20)
				out += n + string(data) + "|"
			}
		}
		return out
	}
	if first, second := run(), run(); first != second {
		t.Fatal("two runs with one seed differ")
	}
}

// The power fails at each point of a WriteFile. Afterwards the file has either the old or the new
// content. Each of the two outcomes must occur in some run.
func TestMemPowerOff(t *testing.T) {
	seen := map[string]int{}
	for k := 1; k <= 7; k++ {
		for seed := range uint64(20) {
			m := newMem(seed)
			m.MkdirAll("d")
			if err := m.WriteFile("d/f", []byte("old")); err != nil {
				t.Fatal(err)
			}
			m.PowerOffAfter(k)
			err := m.WriteFile("d/f", []byte("new"))
			if (err != nil) != m.Off() {
				t.Fatalf("k=%d: error %v, power off %v", k, err, m.Off())
			}
			if m.Off() {
				if _, err := m.Open("d/f"); !errors.Is(err, ErrPowerOff) {
					t.Fatalf("open without power: %v", err)
				}
			}
			got, rerr := m.Crash().ReadFile("d/f", 100)
			if rerr != nil {
				t.Fatalf("k=%d seed=%d: %v", k, seed, rerr)
			}
			if err == nil && string(got) != "new" {
				t.Fatalf("k=%d seed=%d: acknowledged, but the file holds %q", k, seed, got)
			}
			seen[string(got)]++
		}
	}
	if len(seen) != 2 || seen["old"] == 0 || seen["new"] == 0 {
		t.Fatalf("contents seen: %v", seen)
	}
}

// The page cache survives when the process is killed, but the process's locks do not.
func TestMemKill(t *testing.T) {
	m := newMem(4)
	f := write(t, m, "f", "unsynced", 0, false)
	if _, err := m.Lock("LOCK"); err != nil {
		t.Fatal(err)
	}
	next := m.Kill()
	if got, err := next.ReadFile("f", 100); err != nil || string(got) != "unsynced" {
		t.Fatalf("after the kill: %q, %v", got, err)
	}
	if _, err := next.Lock("LOCK"); err != nil {
		t.Fatal(err)
	}
	if err := f.Sync(); !errors.Is(err, ErrPowerOff) {
		t.Fatalf("the dead process synced: %v", err)
	}
}

// After a failed sync, a second sync succeeds although the data may never have reached the disk.
// Reads still return the data from the page cache. Only after Evict do they return what is on disk.
func TestFailedSyncLosesData(t *testing.T) {
	lost := 0
	for seed := range uint64(40) {
		m := newMem(seed)
		f := NewFault(m)
		file := write(t, f, "f", "old", 0, true)
		if err := m.SyncDir("."); err != nil {
			t.Fatal(err)
		}
		f.Add(Rule{Op: OpSync, Name: "f", Count: 1, Err: errors.New("input/output error")})
		if _, err := file.WriteAt([]byte("new"), 0); err != nil {
			t.Fatal(err)
		}
		if err := file.Sync(); err == nil {
			t.Fatal("the sync did not fail")
		}
		if err := file.Sync(); err != nil {
			t.Fatalf("the second sync failed: %v", err)
		}
		if got, _ := f.ReadFile("f", 10); string(got) != "new" {
			t.Fatalf("the page cache holds %q", got)
		}
		crashed, err := m.Crash().ReadFile("f", 10)
		if err != nil {
			t.Fatal(err)
		}
		if err := file.Evict(); err != nil {
			t.Fatal(err)
		}
		evicted, _ := f.ReadFile("f", 10)
		if !bytes.Equal(crashed, evicted) {
			t.Fatalf("the disk holds %q, after Evict it reads %q", crashed, evicted)
		}
		if string(crashed) == "old" {
			lost++
		}
	}
	if lost == 0 || lost == 40 {
		t.Fatalf("lost in %d of 40 runs", lost)
	}
}

func TestFault(t *testing.T) {
	eio := errors.New("input/output error")
	f := NewFault(newMem(5))
	file := write(t, f, "f", "0123456789", 0, true)
	f.Add(Rule{Op: OpWrite, Name: "f", After: 1, Count: 2, Err: eio, Torn: true})
	for i, want := range []error{nil, eio, eio, nil} {
		if _, err := file.WriteAt([]byte("abcd"), int64(i)*2); !errors.Is(err, want) {
			t.Fatalf("write %d: %v, want %v", i, err, want)
		}
	}
	if got, _ := f.ReadFile("f", 100); string(got) != "ababababcd" {
		t.Fatalf("after torn writes: %q", got)
	}
	slow := 0
	f.Add(Rule{Op: OpSync, Count: 1, Do: func() { slow++ }})
	if err := file.Sync(); err != nil || slow != 1 {
		t.Fatalf("a slow sync: %v, %d calls", err, slow)
	}
	f.ReadOnly()
	for what, err := range map[string]error{
		"write":  f.WriteFile("g", nil),
		"sync":   file.Sync(),
		"mkdir":  f.MkdirAll("d"),
		"remove": f.Remove("f"),
	} {
		if !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%s on a read-only disk: %v", what, err)
		}
	}
	if _, err := f.ReadFile("f", 100); err != nil {
		t.Errorf("read on a read-only disk: %v", err)
	}
	f.Clear()
	if err := f.Remove("f"); err != nil {
		t.Error(err)
	}
}

// After a power failure, a renamed folder has either its old or its new name, with all its files.
func TestMemRenamedFolder(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(40) {
		m := newMem(seed)
		m.MkdirAll("old")
		if err := errors.Join(m.WriteFile("old/f", []byte("data")), m.Rename("old", "new")); err != nil {
			t.Fatal(err)
		}
		names, err := m.Crash().ReadDir(".")
		if err != nil || len(names) != 1 {
			t.Fatalf("names %q, %v", names, err)
		}
		if got, err := m.Crash().ReadFile("new/f", 4); err == nil && string(got) != "data" {
			t.Fatalf("the file contains %q", got)
		}
		seen[names[0]]++
		if err := m.SyncDir("."); err != nil {
			t.Fatal(err)
		}
		if got, err := m.Crash().ReadFile("new/f", 4); string(got) != "data" {
			t.Fatalf("after SyncDir the file contains %q, %v", got, err)
		}
	}
	if len(seen) != 2 || seen["old"] == 0 || seen["new"] == 0 {
		t.Fatalf("names seen: %v", seen)
	}
}
