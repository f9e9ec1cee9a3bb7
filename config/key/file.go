package key

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// linkFile is the name of a symbolic link in a controller's state folder. The link points to the
// controller's key file. It exists only if the key file is not at the default path.
const linkFile = "key-file"

// FileOf returns the path of the key file for the controller with the given state folder. That is
// the path last passed to Remember. The default is the file named File in the state folder.
func FileOf(state string) string {
	if path, err := os.Readlink(filepath.Join(state, linkFile)); err == nil {
		return path
	}
	return filepath.Join(state, File)
}

// Remember makes FileOf(state) return path, so that later commands need no --key-file. Both state
// and path must be absolute.
func Remember(state, path string) error {
	if FileOf(state) == path {
		return nil
	}
	link := filepath.Join(state, linkFile)
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if path == filepath.Join(state, File) {
		return nil
	}
	return os.Symlink(path, link)
}

// rootLink is the name of a symbolic link in a data root. It points to the key file of the nodes
// that were started there by hand, without --key-file.
const rootLink = "nodes.key"

// Link records in a data root that its nodes use the key file at the absolute path. If the data root
// already has such a link, the error is fs.ErrExist.
func Link(root, path string) error { return os.Symlink(path, filepath.Join(root, rootLink)) }

// LinkedFile returns the path that was passed to Link, or "" if the data root has no link.
func LinkedFile(root string) string {
	path, _ := os.Readlink(filepath.Join(root, rootLink))
	return path
}

// Unlink removes the link of a data root, if it has one. The key file stays.
func Unlink(root string) error {
	if LinkedFile(root) == "" {
		return nil
	}
	return os.Remove(filepath.Join(root, rootLink))
}

// MakePrivate sets the mode of a key file to 0600 if the file belongs to this user and other users
// can read it. For example, "openssl rand -hex 32 >FILE" creates such a file. If MakePrivate
// changes the mode, it returns the previous mode and true. Otherwise the file stays as it is, and
// Read decides whether to accept it.
func MakePrivate(path string) (was fs.FileMode, changed bool) {
	f, err := os.Open(path)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil || !st.Mode().IsRegular() || int(st.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return 0, false
	}
	was = st.Mode().Perm()
	if was&0o077 == 0 || was&0o002 != 0 { // a world-writable file is not repaired, because another user may have replaced the key
		return 0, false
	}
	// Check that the file contains a key, so that a mistake in --key-file does not change the mode
	// of an unrelated file.
	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes))
	if err == nil {
		_, err = parseLines(text)
	}
	return was, err == nil && f.Chmod(0o600) == nil
}
