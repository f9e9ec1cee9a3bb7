package scratch

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/controller/proc"
)

// namePrefix begins the name of a temporary folder, and temporaryName matches the whole name.
const namePrefix = "wiber-run-"

var temporaryName = regexp.MustCompile("^" + namePrefix + "[A-Z2-7]{26}$")

// folder is the path of a cluster's folder. The controller and each node hold a shared lock on it.
type folder string

func (f folder) state() string     { return filepath.Join(string(f), "controller") }
func (f folder) data() string      { return filepath.Join(string(f), "data") }
func (f folder) log() string       { return filepath.Join(string(f), "controller.log") }
func (f folder) settings() string  { return filepath.Join(string(f), "settings.yaml") }
func (f folder) bin() string       { return filepath.Join(string(f), "bin") }
func (f folder) ownerFile() string { return filepath.Join(string(f), "run-owner.json") }

// createFolder creates and locks a folder: path itself if keep is set, and otherwise a new one in it.
func createFolder(path string, keep bool) (folder, *os.File, error) {
	if keep {
		return createKept(path)
	}
	for {
		name := filepath.Join(path, namePrefix+rand.Text()[:26])
		if err := os.Mkdir(name, 0o700); err != nil {
			return "", nil, fmt.Errorf("create a temporary folder: %w", err)
		}
		// Until the folder is locked, the sweep of another cluster may remove it.
		lock, err := lockFolder(name)
		switch {
		case err == nil:
			return folder(name), lock, nil
		case !errors.Is(err, fs.ErrNotExist):
			return "", nil, errors.Join(err, os.Remove(name))
		}
	}
}

func createKept(path string) (folder, *os.File, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return "", nil, err
	}
	lock, err := lockFolder(path)
	if err != nil {
		return "", nil, err
	}
	if _, err := lock.Readdirnames(1); err != io.EOF {
		lock.Close()
		return "", nil, fmt.Errorf("%s is not empty; remove it, or choose another folder for --keep", path)
	}
	return folder(path), lock, nil
}

// lockFolder takes a shared lock. The error is fs.ErrNotExist if the folder has been removed.
func lockFolder(path string) (*os.File, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err = syscall.Flock(int(dir.Fd()), syscall.LOCK_SH); err == nil && !proc.HasName(dir, path) {
		err = fs.ErrNotExist
	}
	if err != nil {
		dir.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return dir, nil
}

// fill writes the files that the nodes and the owner's command need. It fails if another controller
// was faster.
func (f folder) fill(r request, address string) error {
	if err := os.Mkdir(f.bin(), 0o700); err != nil {
		return err
	}
	settings := map[string]string{config.Server: "http://" + address, config.Listen: address, config.State: f.state()}
	return errors.Join(
		os.Symlink(r.Executable, filepath.Join(f.bin(), Program)),
		writeJSON(f.ownerFile(), r.Owner),
		writeJSON(f.settings(), settings))
}

func writeJSON(path string, v any) error {
	encoded, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(encoded, '\n'), 0o600)
}

func (f folder) owner() (id proc.Identity, err error) {
	encoded, err := os.ReadFile(f.ownerFile())
	if err == nil {
		err = json.Unmarshal(encoded, &id)
	}
	return id, err
}

// CheckState returns an error if a state folder belongs to a cluster whose owner is still running. An
// ordinary controller must not use it, because that would outlive the owner.
func CheckState(state string) error {
	f := folder(filepath.Dir(state))
	if state != f.state() {
		return nil
	}
	owner, err := f.owner()
	if err != nil {
		return nil
	}
	processes := proc.NewOS()
	defer processes.Close()
	if id, err := processes.Identify(owner.PID); err != nil || id != owner {
		return nil
	}
	return fmt.Errorf(`the state folder %s belongs to "wiberctl run" (%s), whose controller cannot be restarted`, state, owner)
}

// sweep removes the temporary folders in parent that belong to a user and that no process has
// locked. Errors are ignored, because the next sweep retries.
func sweep(parent string, uid int) {
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if e.IsDir() && temporaryName.MatchString(e.Name()) {
			removeIfStale(filepath.Join(parent, e.Name()), uid)
		}
	}
}

func removeIfStale(path string, uid int) {
	dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return
	}
	defer dir.Close()
	st, err := dir.Stat()
	if err != nil || int(st.Sys().(*syscall.Stat_t).Uid) != uid {
		return
	}
	if syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil && proc.HasName(dir, path) {
		_ = os.RemoveAll(path)
	}
}
