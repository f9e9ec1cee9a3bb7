package proc

import (
	"errors"
	"syscall"
)

// Exec replaces this process with a program. args includes the program's name. Like a shell, it runs
// a file of unknown format as a shell script. It returns only after an error.
func Exec(file string, args, env []string) error {
	err := syscall.Exec(file, args, env)
	if errors.Is(err, syscall.ENOEXEC) {
		err = syscall.Exec("/bin/sh", append([]string{"sh", file}, args[1:]...), env)
	}
	return err
}
