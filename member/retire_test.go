package member

import (
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics/nodefile"
)

// replacedN1 is the membership of n1 after its replacement.
func replacedN1(uid UID) *Membership {
	m := *onlyN1
	m.Nodes = []NodeIdentity{{Name: "n1", RaftID: 1<<16 + 1, UID: uid}}
	return &m
}

// usedFolder returns a disk with the folder of a node that has data.
func usedFolder(t *testing.T, seed uint64) *vfstest.Mem {
	t.Helper()
	disk := vfstest.NewMem(rand.New(rand.NewPCG(seed, 1)))
	f, err := OpenFolder(disk, ".", "n1", cryptorand.Reader)
	if err == nil {
		err = errors.Join(f.Join(onlyN1), f.meta.Update(map[string]any{segmentKey: 1}))
	}
	for _, name := range []string{"log/1.wal", "log/2.wal", "state/g0.state"} {
		err = errors.Join(err, disk.MkdirAll(strings.Split(name, "/")[0]), disk.WriteFile(name, []byte("old")))
	}
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

// rejoin carries out the steps of a replacement until the new log is created. If an earlier call
// was interrupted, rejoin continues where that call stopped.
func rejoin(disk vfs.FS) (*Folder, error) {
	f, err := OpenFolder(disk, ".", "n1", cryptorand.Reader)
	if err != nil {
		return nil, err
	}
	if f.Identity().Replacement == nil {
		if err := f.Retire("its log is damaged", time.Unix(7, 0)); err != nil {
			return nil, err
		}
	}
	if f.Identity().Retired() {
		if err := f.Join(replacedN1(f.Identity().Replacement.UID)); err != nil {
			return nil, err
		}
	}
	if err := disk.MkdirAll("log"); err != nil {
		return nil, err
	}
	return f, disk.WriteFile("log/1.wal", []byte("new"))
}

// The power fails at each step of a replacement, and the next start completes the replacement. The
// old data must be kept throughout, and must never be used under the new identity.
func TestReplacementSurvivesAnyCrash(t *testing.T) {
	for step := 1; ; step++ {
		completed := false
		for seed := range uint64(10) {
			disk := usedFolder(t, seed)
			disk.PowerOffAfter(step)
			_, err := rejoin(disk)
			if completed = err == nil; completed {
				break
			}
			if !errors.Is(err, vfstest.ErrPowerOff) {
				t.Fatalf("step %d: %v", step, err)
			}
			after := disk.Crash()
			if f, err := OpenFolder(after, ".", "n1", cryptorand.Reader); err != nil {
				t.Fatalf("step %d: %v", step, err)
			} else if old, _ := after.ReadFile("log/1.wal", 3); f.Identity().Replacement != nil && !f.Identity().Retired() && string(old) == "old" {
				t.Fatalf("step %d: the new replica has the old log", step)
			}
			f, err := rejoin(after)
			if err != nil {
				t.Fatalf("step %d, after the crash: %v", step, err)
			}
			for name, want := range map[string]string{"log/1.wal": "new", "log.replaced/1.wal": "old", "log.replaced/2.wal": "old", "state.replaced/g0.state": "old"} {
				if got, err := after.ReadFile(name, 3); string(got) != want {
					t.Fatalf("step %d: %s contains %q, %v", step, name, got, err)
				}
			}
			var newest uint64
			if found, err := f.meta.Get(segmentKey, &newest); found || err != nil || f.Identity().raftID() != 1<<16+1 {
				t.Fatalf("step %d: segment %d, %v, identity %+v", step, newest, err, f.Identity())
			}
		}
		if completed {
			break
		}
	}
}

// Once the new replica has become a voter, the old data is removed. If the power fails during the
// removal, the next start completes it.
func TestOldDataIsRemovedAfterAReplacement(t *testing.T) {
	for step := 1; ; step++ {
		disk := usedFolder(t, uint64(step))
		f, err := rejoin(disk)
		if err != nil {
			t.Fatal(err)
		}
		disk.PowerOffAfter(step)
		end := func() error {
			_, err := f.RemoveReplaced()
			return err
		}
		if err = f.EndReplacement(); err == nil {
			err = end()
		}
		completed := err == nil
		if !completed {
			disk = disk.Crash()
			if f, err = OpenFolder(disk, ".", "n1", cryptorand.Reader); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(f.EndReplacement(), end()); err != nil {
				t.Fatal(err)
			}
		}
		names, err := disk.ReadDir(".")
		if want := []string{"log", nodefile.Name}; err != nil || !slices.Equal(names, want) || f.Identity().Replacement != nil {
			t.Fatalf("step %d: files %q, want %q; %v, identity %+v", step, names, want, err, f.Identity())
		}
		if completed {
			break
		}
	}
}

// If a new replica is damaged before it becomes a voter, it is replaced in turn. The data from
// before the first replacement is kept, because it is more complete than the data of the damaged
// replica.
func TestSecondReplacementKeepsTheOldestData(t *testing.T) {
	disk := usedFolder(t, 1)
	f, err := rejoin(disk)
	if err != nil {
		t.Fatal(err)
	}
	first := f.Identity().UID
	if err := f.Retire("its log is damaged again", time.Unix(8, 0)); err != nil {
		t.Fatal(err)
	}
	if f, err = rejoin(disk); err != nil || f.Identity().UID == first {
		t.Fatalf("%v, identity %+v", err, f.Identity())
	}
	if got, err := disk.ReadFile("log.replaced/1.wal", 3); string(got) != "old" {
		t.Errorf("the old log contains %q, %v", got, err)
	}
}

// A replacement completes, but its old data is not yet removed. A second replacement then keeps the
// current data, not that leftover.
func TestNextReplacementKeepsTheNewestCompleteData(t *testing.T) {
	disk := usedFolder(t, 1)
	f, err := rejoin(disk)
	if err == nil {
		err = f.EndReplacement()
	}
	if err == nil {
		_, err = rejoin(disk)
	}
	if err != nil {
		t.Fatal(err)
	}
	if got, err := disk.ReadFile("log.replaced/1.wal", 3); string(got) != "new" {
		t.Errorf("the old log contains %q, %v", got, err)
	}
}

// A folder without a readable identity is replaced like any other.
func TestFolderWithADamagedIdentityIsRetired(t *testing.T) {
	for name, damage := range map[string]func(*vfstest.Mem) error{
		"damaged": func(d *vfstest.Mem) error { return d.Flip(nodefile.Name, 70, 3) },
		"missing": func(d *vfstest.Mem) error { return d.Remove(nodefile.Name) },
	} {
		disk := usedFolder(t, 1)
		if err := damage(disk); err != nil {
			t.Fatal(err)
		}
		_, err := OpenFolder(disk, ".", "n1", cryptorand.Reader)
		if lost := (*LostError)(nil); !errors.As(err, &lost) {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := retireFolder(disk, ".", "n1", cryptorand.Reader, err.Error(), time.Unix(7, 0)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := rejoin(disk); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := disk.ReadFile("log.replaced/1.wal", 3); string(got) != "old" {
			t.Errorf("%s: the old log contains %q, %v", name, got, err)
		}
	}
}

func TestSpaceForASecondCopy(t *testing.T) {
	disk := usedFolder(t, 1)
	f, err := OpenFolder(disk, ".", "n1", cryptorand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	lacks := func(free uint64) string {
		disk.SetFree(free)
		missing, err := f.lacksSpace()
		return fmt.Sprint(missing, err)
	}
	// The folder holds 9 bytes of data, so a copy needs 9 free bytes.
	if got := lacks(9) + ", " + lacks(5); got != "0 <nil>, 4 <nil>" {
		t.Error(got)
	}
	if f, err = rejoin(disk); err != nil {
		t.Fatal(err)
	}
	if got := lacks(0); got != "0 <nil>" {
		t.Errorf("for incomplete data, which is not kept: %s", got)
	}
}
