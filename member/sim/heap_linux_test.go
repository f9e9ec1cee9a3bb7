package sim

import (
	"runtime"
	"syscall"
)

// Ask for huge pages for the addresses that the heap will use. The simulation reads and writes
// memory all over its heap, which makes it about 15% slower with small pages. Most systems give
// huge pages only on request, and Go does not request them.
func init() {
	_ = syscall.Madvise(make([]byte, 1<<30), syscall.MADV_HUGEPAGE) // only a hint; touches no memory
	runtime.GC()
}
