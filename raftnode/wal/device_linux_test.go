package wal

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// An append of 200 bytes must cause only a few kilobytes of disk writes. A new segment is filled
// with zeros in large writes. If those pages stayed in the page cache, the kernel would count each
// small append as a megabyte of I/O (see vfs.File.Zero).
func TestSmallAppendStaysSmall(t *testing.T) {
	w := mustOpen(t, Options{Dir: t.TempDir()})
	before := writeBytes(t)
	const n = 200
	for i := uint64(1); i <= n; i++ {
		mustAppend(t, w, Record{Group: 1, Entries: run(1, 1, i, i, 200)})
	}
	if each := (writeBytes(t) - before) / n; each > 32<<10 {
		t.Errorf("an append of 200 bytes writes %d bytes", each)
	} else {
		t.Logf("an append of 200 bytes writes %d bytes", each)
	}
}

// writeBytes returns the number of bytes that this process has written to disk.
func writeBytes(t *testing.T) int64 {
	data, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skip(err)
	}
	_, rest, _ := strings.Cut(string(data), "\nwrite_bytes:")
	n := int64(0)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		t.Skip(err)
	}
	return n
}
