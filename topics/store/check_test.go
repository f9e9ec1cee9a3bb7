package store

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

// checkAll checks all state files in steps of random size, and returns the errors.
func checkAll(t *testing.T, st *State, rng *rand.Rand) (found []*CorruptError) {
	t.Helper()
	for _, file := range st.Files() {
		for at := int64(0); at < file.Size; {
			next, err := st.Check(file, at, 1+rng.Int64N(file.Size))
			var c *CorruptError
			if errors.As(err, &c) {
				found = append(found, c)
				break
			}
			if err != nil || next <= at || next > file.Size {
				t.Fatalf("%s: at %d of %d, next %d, %v", file.Name, at, file.Size, next, err)
			}
			at = next
		}
	}
	return found
}

func TestCheckFindsFlippedBits(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 8))
	disk := vfstest.NewMem(rng)
	s := newShard(t)
	st := open(t, disk)
	for range 2 {
		s.publish(rng, 2000) // enough for a state file with several blocks
		if err := st.Save([]GroupState{{Group: 12, State: s.broker.Checkpoint()}}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if found := checkAll(t, st, rng); found != nil || len(st.Files()) != 2 {
		t.Fatalf("undamaged: %v, files: %v", found, st.Files())
	}
	for _, f := range st.Files() {
		path := "node/state/" + f.Name
		for i := range int64(400) {
			off, bit := rng.Int64N(f.Size), uint(rng.IntN(8))
			if i < headerBytes+blockHead {
				off = i
			} else if i < headerBytes+blockHead+endBytes {
				off = f.Size - 1 - (i - headerBytes - blockHead)
			}
			if err := disk.Flip(path, off, bit); err != nil {
				t.Fatal(err)
			}
			if found := checkAll(t, st, rng); len(found) != 1 || found[0].File != path || found[0].Group != 12 || found[0].Offset > off {
				t.Errorf("bit %d of byte %d of %s: %v", bit, off, f.Name, found)
			}
			if err := disk.Flip(path, off, bit); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := disk.Remove("node/state/" + st.Files()[1].Name); err != nil {
		t.Fatal(err)
	}
	if found := checkAll(t, st, rng); len(found) != 1 {
		t.Errorf("a missing file: %v", found)
	}
}
