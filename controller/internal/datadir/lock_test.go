package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/timesvc"
)

// If a controller is killed while it starts a node, the forked child keeps the controller's lock
// until the child calls exec. So a new controller that finds the lock taken must wait if the
// previous controller has exited. It must fail if the previous controller is still running.
func TestLockWaitsForExitedController(t *testing.T) {
	dir, clock := t.TempDir(), timesvc.NewSystem(timesvc.Skew{})
	alive := func(int) bool { return false }
	first, err := LockState(t.Context(), clock, dir, Holder{PID: 4711, Listen: "127.0.0.1:1"}, alive)
	must(t, err)
	if _, err := LockState(t.Context(), clock, dir, Holder{PID: 4712}, alive); err == nil || !strings.Contains(err.Error(), "pid 4711 on 127.0.0.1:1") {
		t.Errorf("the lock of a running controller: %v", err)
	}
	asked := 0
	second, err := LockState(t.Context(), clock, dir, Holder{PID: 4712}, func(pid int) bool {
		if asked++; asked == 3 {
			must(t, first.Close())
		}
		return pid == 4711
	})
	must(t, err)
	if asked != 3 {
		t.Errorf("looked %d times", asked)
	}
	must(t, errors.Join(second.Close(), os.RemoveAll(dir)))
}

// If the state folder already has an intact copy of the program, Install must not write the copy
// again, because the disk may be full.
func TestInstalledProgramIsReused(t *testing.T) {
	state, program := t.TempDir(), filepath.Join(t.TempDir(), "program")
	must(t, os.WriteFile(program, []byte("one"), 0o755))
	first, err := Install(program, state)
	must(t, err)
	before, err := os.Stat(first)
	must(t, err)
	second, err := Install(program, state)
	must(t, err)
	after, err := os.Stat(second)
	must(t, err)
	if !os.SameFile(before, after) {
		t.Error("the copy was written again")
	}
	// A damaged copy is replaced, and copies of other programs are removed.
	must(t, os.WriteFile(first, []byte("on"), 0o755))
	_, err = Install(program, state)
	must(t, err)
	if b, err := os.ReadFile(first); err != nil || string(b) != "one" {
		t.Errorf("%q, %v", b, err)
	}
	must(t, os.WriteFile(program, []byte("two"), 0o755))
	other, err := Install(program, state)
	must(t, err)
	if _, err := os.Stat(first); other == first || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s, then %s: %v", first, other, err)
	}
}

// Other users must not be able to read the lock file. Read access is enough to lock a file, so they
// could keep the controller from starting.
func TestOthersCannotLockTheState(t *testing.T) {
	f, err := lock(t.Context(), timesvc.NewSystem(timesvc.Skew{}), filepath.Join(t.TempDir(), "lock"), Holder{}, func(int) bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if st, err := f.Stat(); err != nil || st.Mode().Perm() != 0o600 {
		t.Fatal(st.Mode(), err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
