//go:build unix && !linux

package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

const directFlag = 0

func syncData(f *os.File) error { return f.Sync() }

func dropCache(*os.File) error { return nil }

func allocate(*os.File, int64) error { return nil }

func freeBytes(st *unix.Statfs_t) uint64 { return uint64(st.Bavail) * uint64(st.Bsize) }

func totalBytes(st *unix.Statfs_t) uint64 { return uint64(st.Blocks) * uint64(st.Bsize) }

func copiesOnWrite(*os.File) bool { return false }

func disableCopyOnWrite(*os.File) error { return nil }
