package sim

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics/wire"
)

// scrubInterval is the time in which a node checks all of its files for damage.
const scrubInterval = 4 * time.Second

// rot is a flipped bit in an immutable file of a running node. The node must detect the damage.
type rot struct {
	file string // the path, relative to the node's folder
	undo func()
	// content is the file's content after the flip. A rebuilt index file has the same name.
	content []byte
}

// isIn reports whether a file has the flipped bit.
func (r *rot) isIn(disk *vfstest.Mem, path string) bool {
	content, _ := disk.ReadFile(path, 1<<30)
	return bytes.Equal(content, r.content)
}

// rot flips a bit in a random file that a running node has finished writing. The bit is flipped
// back when the node has found the damage, or when the node's process ends.
func (m nemesis) rot(n *node) {
	if !n.up || n.paused || n.engine == nil || n.altered != nil || n.rotten != nil || n.wounded != nil || n.disk.Off() {
		return
	}
	files := n.engine.ScrubFiles()
	var names []string
	for _, f := range files {
		names = append(names, f.Name)
	}
	// First decide whether to damage a checkpoint's state file or another kind of file. State files
	// outnumber the others, and would otherwise be picked most of the time.
	state := m.chance(0.3)
	files = slices.DeleteFunc(files, func(f member.ScrubFile) bool {
		if m.reclaims && strings.HasSuffix(f.Name, ".idx") {
			// Skip index files in runs that free segments. In such a run, a node never again uses
			// an index file that it has found damaged, so flipping the bit back would not undo the
			// fault. nemesis.wound covers this case.
			return true
		}
		// Damage a segment only if it has an index file. All entries of such a segment are applied,
		// so the node needs them only to serve readers and other nodes.
		segment, ok := strings.CutSuffix(f.Name, ".wal")
		return ok && !slices.Contains(names, segment+".idx") || state != strings.HasSuffix(f.Name, ".state")
	})
	if len(files) == 0 {
		return
	}
	f := files[m.rnd.IntN(len(files))]
	path, off, bit := vfs.Join(nodeDir, f.Name), m.rnd.Int64N(f.Bytes), uint(m.rnd.IntN(8))
	if err := n.disk.Flip(path, off, bit); err != nil {
		m.checks.fail("flip: %v", err)
	}
	n.rotten = &rot{file: f.Name, undo: n.disk.FlipBack(path, off, bit)}
	n.rotten.content, _ = n.disk.ReadFile(path, 1<<30)
	m.countReplacing("flipped bits in files of running nodes", 1)
	n.after(time.Second, func() { m.foundRot(n, 20) })
}

// foundRot checks that a node finds the damaged file within the given number of seconds. The check
// also passes if the node has replaced or removed the file by then.
func (m nemesis) foundRot(n *node, seconds int) {
	switch {
	case n.rotten == nil:
		return
	case !slices.Contains(n.engine.DamagedFiles(), n.rotten.file) &&
		!slices.ContainsFunc(n.engine.ScrubFiles(), func(f member.ScrubFile) bool { return f.Name == n.rotten.file }):
		if strings.HasSuffix(n.rotten.file, ".state") {
			m.count("replaced state files")
		}
		n.rotten = nil
		return
	case slices.Contains(n.engine.DamagedFiles(), n.rotten.file), !n.rotten.isIn(n.disk, vfs.Join(nodeDir, n.rotten.file)):
		m.count("damaged files found")
		n.cure()
		return
	}
	if seconds == 0 {
		m.checks.fail("%s has not found that %s is damaged", n.name, n.rotten.file)
	}
	n.after(time.Second, func() { m.foundRot(n, seconds-1) })
}

// cure flips back the bit that nemesis.rot has flipped, if any.
func (n *node) cure() {
	if r := n.rotten; r != nil {
		r.undo()
		n.cured, n.rotten = append(n.cured, r.file), nil
	}
}

// scrub runs the node's scrub, and checks that it reports only files that really are damaged.
func (n *node) scrub() {
	pause, err := n.engine.Scrub()
	if err != nil {
		n.fatal("scrub", err)
		return
	}
	for _, name := range n.engine.DamagedFiles() {
		if !slices.Contains(n.cured, name) && (n.rotten == nil || name != n.rotten.file) && (n.wounded == nil || name != n.wounded.file) {
			n.w.checks.fail("%s reports that %s is damaged, and it is not", n.name, name)
		}
	}
	n.after(max(pause, time.Millisecond), n.scrub)
}

// unreadable reports whether err is a read error that an injected fault explains: the node has a
// damaged file, or has just lost power.
func (n *node) unreadable(err error) bool {
	var e *wire.Error
	return errors.Is(err, vfstest.ErrPowerOff) || errors.As(err, &e) && e.Code == wire.Internal &&
		(n.rotten != nil || n.wounded != nil || n.starved && strings.Contains(e.Text, "is catching up"))
}
