package proc_test

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/proc/proctest"
)

// machine is an implementation of proc.Processes under test.
type machine struct {
	proc.Processes
	// sleeper starts a process that runs until it gets a signal. exits starts a process that exits
	// at once with code 7.
	sleeper, exits func(t *testing.T) proc.Process
	// second returns a Processes for the same machine, as another program would get it. That
	// Processes is not the parent of the processes that are already running.
	second func() proc.Processes
}

func machines(t *testing.T) map[string]machine {
	o := proc.NewOS()
	t.Cleanup(o.Close)
	shell := func(script string) func(t *testing.T) proc.Process {
		return func(t *testing.T) proc.Process {
			p, err := o.Start(proc.Spec{Node: "n1", Executable: "/bin/sh", Args: []string{"-c", script},
				LogFile: filepath.Join(t.TempDir(), "logs", "console.log")})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = p.Signal(syscall.SIGKILL); <-p.Done() })
			return p
		}
	}
	f := proctest.NewFake()
	fake := func(t *testing.T) proc.Process {
		p, err := f.Start(proc.Spec{Node: t.Name()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.Signal(syscall.SIGKILL) })
		return p
	}
	return map[string]machine{
		"OS": {o, shell("exec sleep 1000"), shell("exit 7"), func() proc.Processes {
			second := proc.NewOS()
			t.Cleanup(second.Close)
			return second
		}},
		"Fake": {f, fake, func(t *testing.T) proc.Process {
			p := fake(t)
			f.Exit(t.Name(), 7)
			return p
		}, func() proc.Processes { f.Close(); return f }},
	}
}

func TestContract(t *testing.T) {
	for name, m := range machines(t) {
		t.Run(name, func(t *testing.T) {
			t.Run("a living process is found by its whole identity only", func(t *testing.T) {
				p := m.sleeper(t)
				id := p.Identity()
				if id.PID <= 0 || id.StartTime == 0 || id.BootID == "" {
					t.Fatalf("incomplete identity %+v", id)
				}
				if got, err := m.Identify(id.PID); err != nil || got != id {
					t.Fatalf("Identify = %+v, %v; want %+v", got, err, id)
				}
				found, err := m.Find(id)
				if err != nil || found.Identity() != id {
					t.Fatalf("Find = %v, %v", found, err)
				}
				for _, other := range []proc.Identity{
					{id.PID, id.StartTime + 1, id.BootID},
					{id.PID, id.StartTime, "another boot"},
					{0, id.StartTime, id.BootID},
					{-1, id.StartTime, id.BootID},
				} {
					if _, err := m.Find(other); !errors.Is(err, proc.ErrGone) {
						t.Errorf("Find(%+v) = %v, want ErrGone", other, err)
					}
				}
			})
			t.Run("the exit code is reported and a dead process cannot be signalled", func(t *testing.T) {
				p := m.exits(t)
				<-p.Done()
				if got, want := p.Exit(), (proc.Exit{Known: true, Code: 7}); got != want {
					t.Fatalf("Exit = %+v, want %+v", got, want)
				}
				if err := p.Signal(syscall.SIGKILL); !errors.Is(err, proc.ErrGone) {
					t.Errorf("Signal = %v, want ErrGone", err)
				}
				if _, err := m.Find(p.Identity()); !errors.Is(err, proc.ErrGone) {
					t.Errorf("Find = %v, want ErrGone", err)
				}
				if _, err := m.Identify(p.Identity().PID); !errors.Is(err, proc.ErrGone) {
					t.Errorf("Identify = %v, want ErrGone", err)
				}
			})
			t.Run("a signal that ends a process is named", func(t *testing.T) {
				p := m.sleeper(t)
				if err := p.Signal(syscall.SIGKILL); err != nil {
					t.Fatal(err)
				}
				<-p.Done()
				if got, want := p.Exit(), (proc.Exit{Known: true, Code: -1, Signal: "SIGKILL"}); got != want {
					t.Fatalf("Exit = %+v, want %+v", got, want)
				}
			})
			t.Run("the exit of another program's process is detected, with its code if the system reports it", func(t *testing.T) {
				p := m.sleeper(t)
				found, err := m.second().Find(p.Identity())
				if err != nil {
					t.Fatal(err)
				}
				if err := found.Signal(syscall.SIGKILL); err != nil {
					t.Fatal(err)
				}
				<-found.Done()
				if got := found.Exit(); got != (proc.Exit{Code: -1}) && got != (proc.Exit{Known: true, Code: -1, Signal: "SIGKILL"}) {
					t.Fatalf("Exit = %+v", got)
				}
			})
		})
	}
}
