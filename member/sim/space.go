package sim

import (
	"fmt"
	"math"
	"time"

	"github.com/wiber/wiber/raftnode/wal"
)

// awaitSpace checks that all nodes free the space of deleted and expired messages after a run.
func awaitSpace(w *world) {
	for end := w.now + restWithin; w.checks.violation == nil; {
		var err error
		for _, n := range w.wanted() {
			if err == nil {
				err = n.excessSpace()
			}
		}
		if err == nil {
			return
		}
		if w.now > end {
			w.checks.fail("space is not freed %v after the run: %v", restWithin, err)
		}
		w.until(w.now+200*time.Millisecond, func() bool { return false })
	}
}

// excessSpace returns an error if the files of a node's sealed segments are larger than its messages
// justify. A quarter of the segments or one whole segment may be dead, and a file may be a
// sixteenth longer than its segment. Two more segments allow for errors in the node's estimate of
// partly expired ones.
func (n *node) excessSpace() error {
	if n.engine == nil {
		return fmt.Errorf("%s is down", n.name)
	}
	if sealed := n.log.Sealed(); len(sealed) > 0 {
		return fmt.Errorf("%s has not indexed segment %d", n.name, sealed[0].Number)
	}
	var live, files int64
	for _, t := range n.engine.Topics("", math.MaxInt32) {
		for p := range t.Partitions {
			e, _ := n.engine.Extent(t.Stream(p))
			live += int64(e.Bytes)
		}
	}
	segments := n.log.Segments()
	for _, s := range segments {
		size, _ := n.disk.Size(logDir + "/" + s.Names()[0])
		if files += size; s.IsStore() {
			live += wal.StoreOverhead
		}
	}
	if allowed := (live*4/3 + 3*n.log.SegmentBytes()) * 17 / 16; files > allowed {
		return fmt.Errorf("%s has %d bytes in %d segments for %d live bytes", n.name, files, len(segments), live)
	}
	return nil
}
