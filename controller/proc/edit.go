package proc

import (
	"io"
	"os/exec"
)

// Edit opens a file in the user's editor and returns when the editor exits. The editor is a shell
// command, to which the path is added as an argument.
func Edit(editor, path string, stdin io.Reader, stdout, stderr io.Writer) error {
	cmd := exec.Command("sh", "-c", editor+` "$@"`, editor, path)
	cmd.Stdin = stdin
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	return cmd.Run()
}
