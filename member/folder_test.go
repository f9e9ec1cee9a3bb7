package member

import (
	cryptorand "crypto/rand"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

// savedIdentity returns the identity that would be on the disk if the power failed now.
func savedIdentity(t *testing.T, disk *vfstest.Mem) (id Identity) {
	t.Helper()
	meta, err := store.OpenMeta(disk.Crash(), nodefile.Name)
	if err == nil {
		_, err = meta.Get(identityKey, &id)
	}
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// The uid, the membership and each start number are on disk before they are used. If one of them
// cannot be written, the call must return the error, so that the node exits.
func TestD6IdentityIsOnDiskFirst(t *testing.T) {
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	fault := vfstest.NewFault(disk)
	var f *Folder
	for _, step := range []struct {
		name string
		do   func() error
		// known reports whether an identity contains the value that this step writes.
		known func(Identity) bool
	}{
		{"the uid is drawn", func() (err error) { f, err = OpenFolder(fault, ".", "n1", cryptorand.Reader); return err },
			func(id Identity) bool { return id.UID != "" }},
		{"the cluster is joined", func() error { return f.Join(onlyN1) },
			func(id Identity) bool { return id.raftID() == 1 }},
		{"the start is counted", func() error { _, err := f.CountStart(); return err },
			func(id Identity) bool { return id.Start.Count() == 1 }},
	} {
		for _, op := range []vfstest.Op{vfstest.OpSync, vfstest.OpRename} {
			fault.Add(vfstest.Rule{Op: op, Err: syscall.EIO, Count: 1})
			if err := step.do(); !errors.Is(err, syscall.EIO) {
				t.Fatalf("%s: a failed %s gives %v", step.name, op, err)
			}
			if step.known(savedIdentity(t, disk)) {
				t.Errorf("%s: it was on the disk before", step.name)
			}
		}
		if err := step.do(); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		if !step.known(f.Identity()) || !step.known(savedIdentity(t, disk)) {
			t.Errorf("%s: the node is %+v, its disk says %+v", step.name, f.Identity(), savedIdentity(t, disk))
		}
	}
}

// Restoring an older node.json, or an older folder, lowers the count of starts. Even so, the node
// must not use a start number again, because leaders ignore requests that seem to come from an
// earlier start.
func TestNoStartNumberIsUsedTwice(t *testing.T) {
	start := func(disk *vfstest.Mem) (*vfstest.Mem, Start) {
		t.Helper()
		f := startFolder(t, disk, "n1", onlyN1)
		log, err := openSmallLog(f)
		if err != nil {
			t.Fatal(err)
		}
		log.Close()
		return disk.Kill(), f.Identity().Start
	}
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	disk, first := start(disk)
	older := disk.Crash() // everything is synced, so Crash returns a complete copy
	file, err := disk.ReadFile(nodefile.Name, nodefile.MaxBytes)
	if err != nil {
		t.Fatal(err)
	}
	disk, second := start(disk)
	disk, third := start(disk)

	if err := disk.WriteFile(nodefile.Name, file); err != nil {
		t.Fatal(err)
	}
	_, restoredFile := start(disk)
	if !(first < second && second < third && third < restoredFile) || restoredFile.Count() != 4 {
		t.Errorf("starts %x, %x, %x, and with an older node.json %x", first, second, third, restoredFile)
	}
	_, restoredFolder := start(older)
	if restoredFolder == second || restoredFolder.Count() != 2 {
		t.Errorf("the second start was %x, that of an older copy of the folder is %x", second, restoredFolder)
	}
}
