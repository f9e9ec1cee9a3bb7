package key

import (
	"fmt"
	"io/fs"
)

// checkMode returns an error if other users can access a key file. There is one exception: if the
// file belongs to root and this process does not run as root, the file's group may read it. That is
// how Kubernetes gives a process access to a mounted Secret.
func checkMode(path string, mode fs.FileMode, owner, user int) error {
	if owner == 0 && user != 0 {
		if mode&0o037 != 0 {
			return fmt.Errorf("key file %s is accessible to other users (mode %04o): give it mode 0440 and a group of this user; in Kubernetes, set defaultMode: 0440 and fsGroup", path, mode)
		}
		return nil
	}
	if mode&0o077 != 0 {
		return fmt.Errorf("key file %s is accessible to other users (mode %04o): run \"chmod 600 %s\"", path, mode, shellWord(path))
	}
	return nil
}
