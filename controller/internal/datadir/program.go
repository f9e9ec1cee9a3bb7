package datadir

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
)

// Install copies the executable to bin/<hash> in the state folder, unless an intact copy is already
// there, and returns the path of the copy. It also removes the copies of other versions, except
// those with a name in keep. Processes that were started from removed copies keep running.
func Install(executable, state string, keep ...string) (string, error) {
	bin := filepath.Join(state, "bin")
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return "", err
	}
	old, err := os.ReadDir(bin)
	if err != nil {
		return "", err
	}
	path, ok := "", false
	if len(old) > 0 {
		path, ok = intactCopy(executable, bin)
	}
	if !ok {
		if path, err = copyProgram(executable, bin); err != nil {
			return "", err
		}
	}
	for _, e := range old {
		if other := filepath.Join(bin, e.Name()); other != path && !slices.Contains(keep, e.Name()) {
			if err := os.Remove(other); err != nil && !errors.Is(err, os.ErrNotExist) {
				return "", err
			}
		}
	}
	return path, nil
}

// intactCopy returns the path of the executable's copy in a folder, if there is an intact one.
func intactCopy(executable, bin string) (path string, ok bool) {
	name, err := hashFile(executable)
	if err != nil {
		return "", false
	}
	path = filepath.Join(bin, name)
	installed, err := hashFile(path)
	return path, err == nil && installed == name
}

// Installed returns the paths of those of the named copies that exist.
func Installed(state string, names []string) (paths []string) {
	entries, _ := os.ReadDir(filepath.Join(state, "bin")) // an unreadable folder has no usable copies
	for _, e := range entries {
		if slices.Contains(names, e.Name()) {
			paths = append(paths, filepath.Join(state, "bin", e.Name()))
		}
	}
	return paths
}

// hashFile returns the hash of a program file. Install uses the hash as the file name of the copy.
func hashFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return programName(sum.Sum(nil)), err
}

func programName(sum []byte) string { return hex.EncodeToString(sum[:8]) }

// copyProgram copies an executable to a folder.
func copyProgram(executable, bin string) (path string, err error) {
	src, err := os.Open(executable)
	if err != nil {
		return "", err
	}
	defer src.Close()
	tmp, err := os.CreateTemp(bin, ".new-*")
	if err != nil {
		return "", err
	}
	defer os.Remove(tmp.Name())
	// The first start of a cluster waits for this, so the kernel copies while a goroutine hashes.
	sum, hashed := sha256.New(), make(chan error, 1)
	go func() {
		_, err := io.Copy(sum, io.NewSectionReader(src, 0, math.MaxInt64))
		hashed <- err
	}()
	_, err = io.Copy(tmp, src)
	err = errors.Join(err, <-hashed, tmp.Chmod(0o755), tmp.Close())
	if err != nil {
		return "", err
	}
	path = filepath.Join(bin, programName(sum.Sum(nil)))
	return path, os.Rename(tmp.Name(), path)
}
