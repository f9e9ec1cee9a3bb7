//go:build !linux

package store

import (
	"errors"
	"os"
)

// memoryFile returns an empty file that disappears when the process exits. The store uses it when
// its own disk accepts no writes. This system cannot create a file in memory, so the file is
// created in the folder for temporary files. With luck, that folder is on another disk.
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
