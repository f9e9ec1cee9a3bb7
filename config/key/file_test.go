package key

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMakePrivate(t *testing.T) {
	digits := strings.Repeat("01", Bytes) + "\n"
	for _, c := range []struct {
		content    string
		mode, want fs.FileMode
	}{
		{digits, 0o644, 0o600},
		{digits + digits, 0o644, 0o600},
		{digits, 0o664, 0o600},
		{digits, 0o400, 0o400},
		{digits, 0o666, 0o666},
		{"not a key", 0o644, 0o644},
	} {
		path := filepath.Join(t.TempDir(), "wiber.key")
		if err := os.WriteFile(path, []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, c.mode); err != nil {
			t.Fatal(err)
		}
		_, changed := MakePrivate(path)
		st, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := st.Mode().Perm(); got != c.want || changed != (c.mode != c.want) {
			t.Errorf("%q with mode %04o: now %04o, changed is %t", c.content, c.mode, got, changed)
		}
	}
}

func TestStateFolderRemembersItsKeyFile(t *testing.T) {
	state := t.TempDir()
	own := filepath.Join(state, File)
	for _, path := range []string{own, "/etc/a.key", "/etc/b.key", own} {
		if err := Remember(state, path); err != nil || FileOf(state) != path {
			t.Errorf("after Remember(%s): %s, %v", path, FileOf(state), err)
		}
	}
}
