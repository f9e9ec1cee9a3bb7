// Package dataroot opens the data root, which is the folder that contains the nodes' folders. It
// prevents other users of the machine from making a node or controller use files in another place,
// for example with a symbolic link.
//
// The data root must belong to the user of this process or to the root user. The root user is
// allowed because it owns mount points and can change every file anyway. The folder must not be
// world-writable. It may be group-writable: only its owner or the root user can have set that
// permission, so we assume that they trust the group. Files are opened through an os.Root, which
// rejects symbolic links that lead out of the folder but allows disks that are mounted inside the
// folder.
//
// The content of the nodes' folders is defined in package topics/nodefile. Start reading at Open.
package dataroot

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

const perm = 0o755

// Open opens a data root, and creates the folder if it is missing. Symbolic links in path are
// resolved once, during this call. The Name method of the result returns the resolved path.
func Open(path string) (*os.Root, error) {
	if err := os.MkdirAll(path, perm); err != nil {
		return nil, fmt.Errorf("create the data root: %w; make it writable, or choose another data root", err)
	}
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, fmt.Errorf("open the data root: %w; choose another data root", err)
	}
	root, err := os.OpenRoot(resolved)
	if err != nil {
		return nil, fmt.Errorf("open the data root: %w; choose another data root", err)
	}
	if err := trusted(root, ".", resolved); err != nil {
		return nil, errors.Join(fmt.Errorf("the data root %w", err), root.Close())
	}
	return root, nil
}

// Resolve resolves the symbolic links in the existing part of a path.
func Resolve(path string) string {
	resolved, err := filepath.EvalSymlinks(path)
	if err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path && errors.Is(err, os.ErrNotExist) {
		return filepath.Join(Resolve(parent), filepath.Base(path))
	}
	return path
}

// AddNode creates a node's folder and its logs folder if they are missing, and checks them as
// Open checks the data root. It refuses a folder that CheckNode refuses.
func AddNode(root *os.Root, node string) error {
	if err := CheckNode(filepath.Join(root.Name(), node)); err != nil {
		return err
	}
	for _, name := range []string{node, filepath.Join(node, "logs")} {
		path := filepath.Join(root.Name(), name)
		err := root.Mkdir(name, perm)
		if err != nil && !errors.Is(err, os.ErrExist) {
			return fmt.Errorf("create the folder %s: %w", path, cause(err))
		}
		if err := trusted(root, name, path); err != nil {
			return fmt.Errorf("the folder %w", err)
		}
	}
	return nil
}

// trusted returns an error if other users can change a folder.
func trusted(root *os.Root, name, path string) error {
	st, err := root.Stat(name)
	if err != nil {
		return fmt.Errorf("%s cannot be used: %w; if it is a link to another disk, mount the disk there instead", path, cause(err))
	}
	return checkFolder(path, st)
}

// Check applies Open's ownership and permission checks to any other folder, such as the state
// folder of a controller. A missing folder is not an error, because the caller creates it.
func Check(path string) error {
	st, err := os.Stat(path)
	if err != nil {
		return nil
	}
	return checkFolder(path, st)
}

func checkFolder(path string, st os.FileInfo) error {
	if !st.IsDir() {
		return fmt.Errorf("%s is a file; choose another folder", path)
	}
	owner := int(st.Sys().(*syscall.Stat_t).Uid)
	return check(path, st.Mode(), owner, os.Geteuid())
}

func check(path string, mode os.FileMode, owner, user int) error {
	if owner != user && owner != 0 {
		return fmt.Errorf("%s belongs to another user (uid %d, and this process has uid %d), who could change what is in it: run as that user, change its owner, or choose another folder", path, owner, user)
	}
	if mode.Perm()&0o002 != 0 {
		return fmt.Errorf("%s can be changed by every user of this machine (mode %04o): run \"chmod o-w\" on it, or choose a folder in it", path, mode.Perm())
	}
	return nil
}

// cause strips the path from an error returned by an os.Root. That path is relative to the data
// root, and callers report the full path instead.
func cause(err error) error {
	var p *os.PathError
	if errors.As(err, &p) {
		return p.Err
	}
	return err
}
