package controller

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/proc/proctest"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// writes replaces the content of a node's log with text, as if the node's process had written it.
func (w *world) writes(id, text string) (path string) {
	w.t.Helper()
	path = datadir.LogFile(filepath.Join(w.dir, "data"), id)
	must(w.t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(w.t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// The last line of a node's log describes how its process ended and what happens next.
func TestLogDescribesExit(t *testing.T) {
	t.Parallel()
	kill := func(sig syscall.Signal) func(w *world) {
		return func(w *world) { must(w.t, w.Kill(w.t.Context(), "", "n2", sig)) }
	}
	exit := func(code int) func(w *world) { return func(w *world) { w.fake.Exit("n2", code) } }
	for name, c := range map[string]struct {
		policy v1alpha1.RestartPolicy
		end    func(w *world)
		want   string
	}{
		"crash":               {end: exit(1), want: `level=ERROR msg="exit code 1; restarting in 1s" node=n2 pid=P nextStart=T`},
		"killed by a person":  {end: kill(syscall.SIGKILL), want: `level=ERROR msg="killed by user request (SIGKILL); restarting in 1s" node=n2 pid=P nextStart=T`},
		"drained by a person": {end: kill(syscall.SIGTERM), want: `level=ERROR msg="exit code 0 after SIGTERM by user request; restarting in 1s" node=n2 pid=P nextStart=T`},
		"killed by the system": {end: func(w *world) {
			p, err := w.fake.Find(proc.Identity{PID: w.status("n2").PID, StartTime: uint64(w.status("n2").PID) * 10, BootID: proctest.FakeBootID})
			must(w.t, err)
			must(w.t, p.Signal(syscall.SIGKILL))
		}, want: `level=ERROR msg="killed by SIGKILL; restarting in 1s" node=n2 pid=P nextStart=T`},
		"held":            {end: func(w *world) { w.hold("n2", 0) }, want: `level=ERROR msg="killed by user request (SIGKILL); held down by user request until it is restarted or started" node=n2 pid=P`},
		"held for a time": {end: func(w *world) { w.hold("n2", 30*time.Second) }, want: `level=ERROR msg="killed by user request (SIGKILL); held down for 30s by user request" node=n2 pid=P nextStart=T`},
		"halted":          {end: exit(v1alpha1.ExitNoRestart), want: `level=ERROR msg="exit code 78: restarting cannot help until the cause is fixed; see the end of its log" node=n2 pid=P`},
		"never restarted": {policy: v1alpha1.RestartNever, end: exit(2), want: `level=ERROR msg="exit code 2; not restarted because restartPolicy is Never" node=n2 pid=P`},
		"stopped":         {end: func(w *world) { must(w.t, w.Stop(w.t.Context(), "", "n2", false)) }, want: `level=INFO msg="stopped on request (exit code 0)" node=n2 pid=P`},
		"adopted, and the system does not tell": {end: func(w *world) {
			w.fake.Forgetful(true)
			w.stop()
			w.begin()
			w.fake.Exit("n2", 1)
		}, want: `level=ERROR msg="unknown exit code; restarting in 1s" node=n2 pid=P nextStart=T`},
		"without a controller, never restarted": {policy: v1alpha1.RestartNever, end: func(w *world) {
			w.stop()
			w.fake.Exit("n2", 1)
			w.begin()
		}, want: `level=ERROR msg="exited while no controller was running; not restarted because restartPolicy is Never" node=n2 pid=P`},
		"without a controller": {end: func(w *world) {
			w.stop()
			w.fake.Exit("n2", 1)
			w.begin()
		}, want: `level=ERROR msg="exited while no controller was running; restarting now" node=n2 pid=P`},
	} {
		t.Run(name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.running(func(cl *v1alpha1.Cluster) {
					if c.policy != "" {
						cl.Spec.RestartPolicy = c.policy
					}
				})
				const own = "error: no line end"
				path := w.writes("n2", own)
				c.end(w)
				w.within(5*time.Second, "its end is seen", func() bool { return w.status("n2").LastTermination != nil })
				log, err := os.ReadFile(path)
				must(t, err)
				got := regexp.MustCompile(`pid=\d+`).ReplaceAllString(string(log), "pid=P")
				got = regexp.MustCompile(`\d{4}-\d\d-\d\dT[0-9:.]+(Z|[+-][0-9:]+)`).ReplaceAllString(got, "T")
				if want := own + "\ntime=T " + c.want + "\n"; got != want {
					t.Errorf("got\n%s\nwant\n%s", got, want)
				}
			})
		})
	}
}

// The status, the events and the log use the same words for an exit. Even if a user kills a node
// several times in a row, the events must not say that it "exited unexpectedly".
func TestStatusEventsAndLogUseSameWords(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		path := w.writes("n2", "")
		for range 2 {
			w.within(10*time.Second, "it runs", func() bool { return w.status("n2").Phase == v1alpha1.NodeRunning })
			must(t, w.Kill(t.Context(), "", "n2", syscall.SIGKILL))
		}
		const how = "killed by user request (SIGKILL)"
		if st := w.status("n2"); st.Phase != v1alpha1.NodeRestarting || st.Reason != how || st.LastTermination.Reason != how {
			t.Errorf("status: %s, %q, last termination %q", st.Phase, st.Reason, st.LastTermination.Reason)
		}
		log, err := os.ReadFile(path)
		must(t, err)
		if !strings.Contains(string(log), `msg="`+how+`; restarting in 1s" `) {
			t.Errorf("%s", log)
		}
		w.within(10*time.Second, "it runs", func() bool { return w.status("n2").Phase == v1alpha1.NodeRunning })
		events := w.eventLines(v1alpha1.KindNode, "n2")
		follows(t, events, "Warning BackOff×2 restarting in 1s", "Normal Starting×2 2 of 3 nodes running; previous run: "+how)
		if strings.Contains(strings.Join(events, "\n"), "unexpectedly") {
			t.Errorf("%s", strings.Join(events, "\n"))
		}
	})
}

func TestLogCountsExits(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		path := w.writes("n2", "")
		for range 3 {
			w.within(10*time.Second, "it runs", func() bool { return len(w.fake.Running("n2")) == 1 })
			w.fake.Exit("n2", 1)
			w.pass(0)
		}
		log, err := os.ReadFile(path)
		must(t, err)
		if !strings.Contains(string(log), `msg="exit code 1; exited unexpectedly (3 times in a row); restarting in 4s" `) {
			t.Errorf("%s", log)
		}
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"), "Warning BackOff×1 exited unexpectedly (3 times in a row); restarting in 4s")
	})
}

// The node's log says why a start failed. Further attempts that fail for the same reason add no
// more lines, even after a restart of the controller.
func TestLogHasReasonForFailedStart(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		path := w.writes("n2", "")
		w.fake.Refuse("n2", errors.New("out of memory"))
		w.fake.Exit("n2", 1)
		w.pass(time.Minute)
		w.stop()
		w.begin()
		w.fake.Refuse("n2", nil)
		w.within(2*time.Minute, "it runs", func() bool { return len(w.fake.Running("n2")) == 1 })
		log, err := os.ReadFile(path)
		must(t, err)
		if !regexp.MustCompile(`^.* msg="exit code 1; restarting in .*\n.* level=ERROR msg="start failed: start n2: out of memory; restarting in \S+" node=n2 nextStart=.*\n$`).Match(log) {
			t.Errorf("%s", log)
		}
	})
}

// The log ends up with exactly one line about the exit, whether the controller is killed before or
// after writing that line.
func TestExitIsLoggedOnce(t *testing.T) {
	t.Parallel()
	for _, written := range []bool{true, false} {
		story(t, func(t *testing.T, w *world) {
			w.running(nil)
			path := w.writes("n2", "it runs\n")
			w.fake.Exit("n2", v1alpha1.ExitNoRestart)
			w.within(time.Second, "its end is seen", func() bool { return w.status("n2").LastTermination != nil })
			want, err := os.ReadFile(path)
			must(t, err)
			if !written {
				w.writes("n2", "it runs\n")
			}
			for range 2 {
				w.stop()
				w.begin()
				w.pass(time.Second)
			}
			if got, err := os.ReadFile(path); err != nil || string(got) != string(want) || strings.Count(string(got), "\n") != 2 {
				t.Errorf("got\n%s\nwant\n%s(%v)", got, want, err)
			}
		})
	}
}
