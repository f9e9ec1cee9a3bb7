package dataroot

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// Release 21388d6d kept a node's identity in meta.db. No later version runs in such a folder:
// "wiberctl migrate" copies its topics to a new cluster.

const (
	// MetaDB is the name of the file with the identity of a node of release 21388d6d.
	MetaDB = "meta.db"
	// KeptLog is the name that a log of release 21388d6d gets if a later node has moved it aside.
	KeptLog = "log.21388d6d"
)

// MetaDBError means that a node's folder was written by release 21388d6d.
type MetaDBError struct{ Folder string }

func (e *MetaDBError) Error() string {
	return fmt.Sprintf("the folder %s has the data of a node of release 21388d6d, which this version does not run; nothing was changed; stop that cluster and copy its topics to a new one: %s",
		e.Folder, MigrateCommand(filepath.Dir(e.Folder)))
}

// ExitCode returns the exit status of a node that must not be restarted (v1alpha1.ExitNoRestart).
func (e *MetaDBError) ExitCode() int { return 78 }

// MigrateCommand returns the shell command that moves a data root of release 21388d6d aside and
// creates a new cluster with its topics in its place.
func MigrateCommand(root string) string {
	return fmt.Sprintf("mv %[1]s %[2]s && wiberctl migrate %[2]s --data-root %[1]s", Quote(root), Quote(root+".old"))
}

// Quote returns a path as one word for a shell.
func Quote(path string) string {
	if strings.Trim(path, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-") == "" {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

// CheckNode returns a *MetaDBError if a node's folder was written by release 21388d6d. It only
// reads.
//
// The log decides, because either file with an identity can be misleading. Release 0ee8579d writes
// node.json before it deletes the old log, and leaves meta.db in the folder afterwards.
func CheckNode(dir string) error {
	old, known := isMetaDBLog(filepath.Join(dir, "log"))
	if !known {
		old = (exists(dir, MetaDB) || exists(dir, MetaDB+".purged")) && !exists(dir, "node.json")
	}
	if old {
		return &MetaDBError{dir}
	}
	return nil
}

// IsMetaDBLog reports whether a folder contains a log of release 21388d6d.
func IsMetaDBLog(dir string) bool {
	old, _ := isMetaDBLog(dir)
	return old
}

// isMetaDBLog looks at the first intact segment header. known is false if there is none.
func isMetaDBLog(dir string) (old, known bool) {
	entries, _ := os.ReadDir(dir) // whoever uses the folder reports why it cannot be read
	for _, e := range entries {
		if !e.Type().IsRegular() || !strings.HasSuffix(e.Name(), ".wal") {
			continue
		}
		f, err := os.Open(filepath.Join(dir, e.Name()))
		if err != nil {
			continue
		}
		var header [4096]byte
		_, err = io.ReadFull(f, header[:])
		f.Close()
		le, sum := binary.LittleEndian, crc32.Checksum(header[:4092], crc32.MakeTable(crc32.Castagnoli))
		if err == nil && string(header[:8]) == "WIBERWAL" && le.Uint32(header[4092:]) == sum {
			// Later versions store the size of the segment at offset 64.
			return le.Uint32(header[8:]) == 1 && le.Uint64(header[64:]) == 0, true
		}
	}
	return false, false
}

func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}
