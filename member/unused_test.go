package member

import (
	"bytes"
	"strings"
	"testing"
)

// segmentFiles returns the number and the total size of the files of segments, including those that
// are kept for reuse.
func (m *storeModel) segmentFiles() (n int, size int64) {
	m.t.Helper()
	names, err := m.disk.ReadDir("log")
	must(m.t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".wal") || strings.HasSuffix(name, ".store") {
			one, err := m.disk.Size("log/" + name)
			must(m.t, err)
			n, size = n+1, size+one
		}
	}
	return n, size
}

// publishAlternating writes what a stalled node writes: frames that need a segment of their own,
// and between them a few small messages, which begin a segment and leave most of its file unused.
func (m *storeModel) publishAlternating() {
	for range 10 {
		m.publish("large", int(m.log.SegmentBytes()))
		must(m.t, m.log.PrepareSpare())
		m.publish("kept", 2000)
	}
}

func TestNearlyEmptySegmentsTakeLittleSpace(t *testing.T) {
	for _, restart := range []bool{false, true} {
		m := newStoreModel(t, 1)
		m.publishAlternating()
		if restart { // the files are then like those of a release that did not truncate them
			m.settleAll()
			m.single = scrubbed(t, m.disk.Kill(), new(bytes.Buffer))
		}
		m.delete("large")
		m.run(10)
		// One segment is active, and one may be dead.
		if n, size := m.segmentFiles(); size > int64(m.messageBytes())+2*m.log.SegmentBytes() {
			t.Errorf("restart %v: %d bytes in %d files for %d bytes of messages", restart, size, n, m.messageBytes())
		}
		m.single = scrubbed(t, m.disk.Crash(), new(bytes.Buffer))
		m.check()
	}
}

// A large log keeps more freed files for reuse than a small one. They must not outlast it, although
// a few messages each second keep the log from being idle.
func TestFilesKeptForReuseShrinkWithTheLog(t *testing.T) {
	m := newStoreModel(t, 1)
	for _, name := range []string{"first", "second"} {
		for range 100 {
			must(t, m.log.PrepareSpare())
			m.publish(name, int(m.log.SegmentBytes())*7/8)
		}
	}
	for _, name := range []string{"first", "second"} {
		m.delete(name)
		for range 5 {
			m.publish("trickle", 10)
			m.run(1)
		}
	}
	if n, _ := m.segmentFiles(); n-len(m.log.Segments()) != 1+4 {
		t.Errorf("%d files for %d sealed segments, want the active one and 4 for reuse besides them", n, len(m.log.Segments()))
	}
}
