package proc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"
)

// A zombie counts as exited, although it still has a pid and the system still lists it.
func TestZombieCountsAsExited(t *testing.T) {
	cmd, err := start(Spec{Node: "n1", Executable: "/bin/sh", Args: []string{"-c", "exit 0"},
		LogFile: filepath.Join(t.TempDir(), "console.log")})
	if err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait()
	id, err := identify(cmd.Process.Pid, true) // once it exits, it remains a zombie until cmd.Wait
	if err != nil {
		t.Fatal(err)
	}
	o := NewOS()
	defer o.Close()
	eventually(t, 10*time.Second, func() bool {
		_, err := identify(id.PID, false)
		return errors.Is(err, ErrGone)
	})
	if _, err := identify(id.PID, true); err != nil {
		t.Fatalf("the zombie does not exist: %v", err)
	}
	if _, err := o.Find(id); !errors.Is(err, ErrGone) {
		t.Fatalf("Find = %v, want ErrGone", err)
	}
}

// Processes continue to run after Close, and a second instance of the type OS finds them.
func TestProcessesOutliveClose(t *testing.T) {
	first := NewOS()
	p, err := first.Start(Spec{Node: "n1", Executable: "/bin/sh", Args: []string{"-c", "exec sleep 1000"},
		LogFile: filepath.Join(t.TempDir(), "console.log")})
	if err != nil {
		t.Fatal(err)
	}
	first.Close()
	second := NewOS()
	defer second.Close()
	found, err := second.Find(p.Identity())
	if err != nil {
		t.Fatal(err)
	}
	if err := found.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-found.Done()
}

func TestProcessHasOwnSessionAndLog(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("reads its session from /proc")
	}
	o := NewOS()
	defer o.Close()
	log := filepath.Join(t.TempDir(), "n1", "logs", "console.log")
	for range 2 {
		p, err := o.Start(Spec{Node: "n1", Executable: "/bin/sh", LogFile: log,
			Args: []string{"-c", `read line; echo "out [$line]"; echo err >&2; cut -d' ' -f1,6 /proc/$$/stat`}})
		if err != nil {
			t.Fatal(err)
		}
		<-p.Done()
		got, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		pid := p.Identity().String()[len("pid "):]
		if want := "out []\nerr\n" + pid + " " + pid + "\n"; string(got) != want {
			t.Fatalf("log is %q, want %q", got, want)
		}
	}
	if _, err := os.Stat(filepath.Join(filepath.Dir(log), "console.1.log")); err != nil {
		t.Fatalf("the first incarnation's log: %v", err)
	}
}

// A new process inherits only the environment variables that are listed in Inherited. It inherits
// no open files, such as a lock held by flock(1).
func TestProcessInheritsNoSettingsOrFiles(t *testing.T) {
	t.Setenv("WIBER_CLUSTER", "five")
	t.Setenv("HTTP_PROXY", "http://127.0.0.1:1")
	t.Setenv("HOME", "/home/ann")
	for _, name := range Inherited {
		t.Setenv(name, "")
		os.Unsetenv(name)
	}
	t.Setenv("TZ", "Asia/Tokyo")
	dir := t.TempDir()
	open, err := syscall.Open(dir, syscall.O_RDONLY, 0) // without O_CLOEXEC, like a file inherited from a shell
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(open)

	o := NewOS()
	defer o.Close()
	log := filepath.Join(dir, "logs", "console.log")
	run := func(program string, args ...string) string {
		p, err := o.Start(Spec{Node: "n1", Executable: program, Args: args, Dir: dir, LogFile: log})
		if err != nil {
			t.Fatal(err)
		}
		<-p.Done()
		out, err := os.ReadFile(log)
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
	if got := run("/usr/bin/env"); got != "TZ=Asia/Tokyo\n" {
		t.Errorf("the environment is\n%s", got)
	}
	if got := run("/bin/sh", "-c", fmt.Sprintf("[ -e /dev/fd/1 ] && ! [ -e /dev/fd/%d ] && pwd -P", open)); got != dir+"\n" {
		t.Errorf("a file is open, or the folder is another one: %q", got)
	}
}

func TestStartOfMissingProgram(t *testing.T) {
	o := NewOS()
	defer o.Close()
	_, err := o.Start(Spec{Node: "n1", Executable: "/nonexistent/wiberctl", LogFile: filepath.Join(t.TempDir(), "console.log")})
	if !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("err = %v", err)
	}
}

// eventually waits until cond returns true.
func eventually(t *testing.T, deadline time.Duration, cond func() bool) {
	t.Helper()
	late := time.After(4 * deadline) // a busy machine needs longer
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !cond() {
		select {
		case <-late:
			t.Fatal("it did not happen in time")
		case <-tick.C:
		}
	}
}
