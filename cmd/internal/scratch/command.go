package scratch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Program is the name under which a command finds this program in its PATH.
const Program = "wiberctl"

// defaultPath is where commands are searched if PATH is not set.
const defaultPath = "/usr/local/bin:/usr/bin:/bin"

// Environ returns the environment for a command that uses the cluster. It is inherited without
// Wiber's settings, which may point to a real cluster. Each name in aliases is set to the addresses
// for Kafka clients.
func (c *Cluster) Environ(inherited, aliases []string) []string {
	f, path := folder(c.Folder), ""
	own := map[string]string{
		"WIBER_NODES":  strings.Join(c.Addresses(), ","),
		"WIBER_SERVER": c.API.Base,
		"WIBER_CONFIG": f.settings(),
	}
	for _, name := range append([]string{"KAFKA_BOOTSTRAP_SERVERS"}, aliases...) {
		own[name] = strings.Join(c.Brokers(), ",")
	}
	var env []string
	for _, variable := range inherited {
		switch name, value, _ := strings.Cut(variable, "="); {
		case name == "PATH":
			path = value
		case own[name] == "" && !strings.HasPrefix(name, "WIBER_"):
			env = append(env, variable)
		}
	}
	own["PATH"] = f.bin() + string(filepath.ListSeparator) + cmp.Or(path, defaultPath)
	for _, name := range slices.Sorted(maps.Keys(own)) {
		env = append(env, name+"="+own[name])
	}
	return env
}

// CommandError means that a command cannot be run.
type CommandError struct {
	Name string
	Err  error
}

// Error implements error.
func (e *CommandError) Error() string {
	if errors.Is(e.Err, fs.ErrNotExist) {
		return e.Name + ": command not found"
	}
	return fmt.Sprintf("%s: %v", e.Name, e.Err)
}

// ExitCode returns the exit status that a shell would have.
func (e *CommandError) ExitCode() int {
	if errors.Is(e.Err, fs.ErrNotExist) {
		return 127
	}
	return 126
}

// FindCommand returns the file that a shell would run for a command, given the PATH that is passed to
// Environ. An error is a *CommandError.
func FindCommand(name, path string) (string, error) {
	if name == Program {
		return os.Executable()
	}
	if strings.Contains(name, "/") {
		if err := checkExecutable(name); err != nil {
			return "", &CommandError{name, err}
		}
		return name, nil
	}
	reason := fs.ErrNotExist
	for _, dir := range filepath.SplitList(cmp.Or(path, defaultPath)) {
		file := cmp.Or(dir, ".") + "/" + name
		if st, err := os.Stat(file); err != nil || st.IsDir() {
			continue
		}
		if reason = checkExecutable(file); reason == nil {
			return file, nil
		}
	}
	return "", &CommandError{name, reason}
}

func checkExecutable(file string) error {
	const execute = 1 // X_OK
	if err := syscall.Access(file, execute); err != nil {
		return err
	}
	if st, err := os.Stat(file); err == nil && st.IsDir() {
		return syscall.EISDIR
	}
	return nil
}
