//go:build long

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// TestPowerCutLosesNoAcknowledgedMessage is run by "make power-cut". All nodes and the controller
// share an ext4 file system. While segments are being freed, reused and compacted, the test
// simulates a power cut, in which the file system loses all data that was not synced. Each node
// must then recover from its own files, without a repair from other nodes.
func TestPowerCutLosesNoAcknowledgedMessage(t *testing.T) {
	c := newCluster(t, smallSegments)
	disk := c.mountImage()
	c.start()
	kept, expiring := longLived(), shortLived()
	expiring.retention.Messages *= 4
	c.startFeeds(kept, expiring)
	effective := 0
	for i := range setting("WIBER_E2E_CUTS", 10) {
		c.awaitTurnover(c.names...)
		c.awaitBytes(expiring, rand.IntN(4<<20))
		work := c.storage("n1")
		size, _ := c.diskUse("n1")
		unsynced := c.write(fmt.Sprint(".data/unsynced", i), "lost")
		disk.cutPower()
		c.endAll()
		disk.remount()
		if data, _ := os.ReadFile(unsynced); string(data) != "lost" {
			effective++
		}
		c.start()
		c.checkFeeds(kept, expiring)
		c.checkNoEvents(v1alpha1.EventReplacing, v1alpha1.EventDataDamaged, v1alpha1.EventDataRepaired)
		fmt.Printf("cut %d: acked=%d; n1 used %d MiB, had freed %d MiB and compacted %d KiB; all nodes have all messages\n",
			i+1, kept.acked.Load()+expiring.acked.Load(), size>>20, work.FreedBytes>>20, work.CompactedBytes>>10)
	}
	c.finishFeeds(kept, expiring)
	if effective == 0 {
		t.Error("the run proves nothing: no cut lost a file that was not synced")
	}
}

// diskImage is an ext4 file system on a loop device.
type diskImage struct {
	t         testing.TB
	file, dir string
}

// mountImage creates a disk image and mounts it at .data, the folder that holds the data of the
// nodes and the controller.
func (c *cluster) mountImage() *diskImage {
	t, dir := c.t, filepath.Join(c.dir, ".data")
	d := &diskImage{t: t, file: filepath.Join(t.TempDir(), "ext4.img"), dir: dir}
	d.run("mkfs.ext4", "-q", d.file, "1G")
	d.run("mkdir", dir)
	d.run("mount", "-o", "loop", d.file, dir)
	t.Cleanup(func() {
		defer unix.Unmount(dir, unix.MNT_DETACH)
		c.endAll()
		if t.Failed() {
			c.showLogs()
		}
	})
	return d
}

// cutPower shuts the file system down without flushing its data or its journal. The Linux file
// system test suite, xfstests, simulates a power cut in the same way.
func (d *diskImage) cutPower() {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	root, err := os.Open(d.dir)
	if err != nil {
		d.t.Fatal(err)
	}
	defer root.Close()
	if err := unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush); err != nil {
		d.t.Fatalf("shut down %s: %v", d.dir, err)
	}
}

func (d *diskImage) remount() {
	eventually(d.t, 10*time.Second, "the image is unmounted", func() error { return unix.Unmount(d.dir, 0) })
	d.run("mount", "-o", "loop", d.file, d.dir)
}

func (d *diskImage) run(program string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s: %v (the test needs root and a loop device)\n%s", program, err, out)
	}
}
