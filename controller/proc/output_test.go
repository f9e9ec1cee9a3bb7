package proc

import (
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestHasReader(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	near, far := socketPair(t)
	for name, f := range map[string]*os.File{"file": file, "null": null, "pipe": w, "socket": near} {
		if !HasReader(f) {
			t.Errorf("%s: no reader", name)
		}
		if _, _, ok := TerminalSize(f); ok {
			t.Errorf("%s: a terminal", name)
		}
	}
	r.Close()
	far.Close()
	for name, f := range map[string]*os.File{"pipe": w, "socket": near} {
		if HasReader(f) {
			t.Errorf("%s: a reader, after the other end was closed", name)
		}
	}
}

// socketPair returns both ends of a connection.
func socketPair(t *testing.T) (near *os.File, far net.Conn) {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("unix", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if near, err = conn.(*net.UnixConn).File(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return near, far
}

// Only the owner may read the log. Any user who can read it could also lock it, which would keep
// the node from starting.
func TestOthersCannotLockTheLog(t *testing.T) {
	log, err := OpenLog(filepath.Join(t.TempDir(), "console.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if st, err := log.Stat(); err != nil || st.Mode().Perm() != 0o600 {
		t.Fatal(st.Mode(), err)
	}
}
