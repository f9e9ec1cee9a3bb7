//go:build !linux

package store

import (
	"errors"
	"os"
)

// memoryFile returns an empty file that disappears when the process exits. This system has no files
// in memory, so it is in the folder for temporary files, which may be on another disk.
func memoryFile() (*os.File, error) {
	f, err := os.CreateTemp("", "wiber-controller-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
