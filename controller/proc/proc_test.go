package proc

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestOpenLogKeepsOldLogs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "logs", "console.log")
	write := func(text string) {
		t.Helper()
		f, err := OpenLog(path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteString(text); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	write("first")
	write("") // an empty log is reused, not renamed
	write("second")
	write("third")
	// These files are not logs, so they must be ignored and kept.
	for _, name := range []string{"console.x.log", "console.07.log", "other.1.log"} {
		if err := os.WriteFile(filepath.Join(filepath.Dir(path), name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"console.log": "third", "console.1.log": "first", "console.2.log": "second"} {
		if got, err := os.ReadFile(filepath.Join(filepath.Dir(path), name)); string(got) != want {
			t.Errorf("%s holds %q (%v), want %q", name, got, err, want)
		}
	}
	for i := range 2 * KeptLogs {
		write(strconv.Itoa(i))
	}
	old, err := oldLogs(path)
	if err != nil || len(old) != KeptLogs || old[KeptLogs-1] != (oldLog{run: 2 + 2*KeptLogs}) {
		t.Errorf("kept %v, %v", old, err)
	}
	if _, err := os.Stat(filepath.Join(filepath.Dir(path), "console.07.log")); err != nil {
		t.Error(err)
	}
}

func TestParseSignal(t *testing.T) {
	for name, want := range map[string]syscall.Signal{
		"KILL": syscall.SIGKILL, "SIGTERM": syscall.SIGTERM, "stop": syscall.SIGSTOP, "sigcont": syscall.SIGCONT,
	} {
		if got, err := ParseSignal(name); got != want || err != nil {
			t.Errorf("ParseSignal(%q) = %v, %v; want %v", name, got, err, want)
		}
	}
	for _, name := range []string{"", "SIG", "NOPE", "9", "KILL "} {
		if _, err := ParseSignal(name); err == nil || !strings.Contains(err.Error(), "KILL") {
			t.Errorf("ParseSignal(%q): error %v must list the names", name, err)
		}
	}
}

// taken has one function for TCP and one for UDP. Each listens on a port that the system chooses.
var taken = map[string]func(*testing.T) (addr string, _ io.Closer){
	"tcp": func(t *testing.T) (string, io.Closer) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l.Addr().String(), l
	},
	"udp": func(t *testing.T) (string, io.Closer) {
		l, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l.LocalAddr().String(), l
	},
}

func TestPortInUse(t *testing.T) {
	o := NewOS()
	defer o.Close()
	for network, listen := range taken {
		addr, closer := listen(t)
		err := o.CheckPort(network, addr)
		pe, ok := err.(*PortError)
		if !ok || !pe.InUse {
			t.Fatalf("%s: CheckPort = %v", network, err)
		}
		_, port, _ := net.SplitHostPort(addr)
		if !strings.Contains(err.Error(), "port "+port) || strings.Contains(err.Error(), "UDP") != (network == "udp") {
			t.Errorf("%s: %q does not name the port", network, err)
		}
		if pe.PID != 0 && pe.PID != os.Getpid() {
			t.Errorf("%s: holder is pid %d, want this process %d", network, pe.PID, os.Getpid())
		}
		if err := closer.Close(); err != nil {
			t.Fatal(err)
		}
		if err := o.CheckPort(network, addr); err != nil {
			t.Errorf("%s: CheckPort of a free port = %v", network, err)
		}
		if err := o.CheckPort(network, "192.0.2.1:9101"); err == nil || err.(*PortError).InUse {
			t.Errorf("%s: CheckPort of an address of another machine = %v", network, err)
		}
	}
}

// The total size of old logs is limited, but the newest of them is always kept.
func TestOldLogsHaveMaximumSize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	for range 4 {
		f, err := OpenLog(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Truncate(KeptLogBytes/2 + 1); err != nil { // sparse: it takes no space
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	files, err := LogFiles(path)
	if err != nil || len(files) != 2 || files[0] != path || filepath.Base(files[1]) != "console.3.log" {
		t.Errorf("LogFiles = %v, %v", files, err)
	}
	if files, err := LogFiles(filepath.Join(t.TempDir(), "none", "console.log")); len(files) != 0 || err != nil {
		t.Errorf("LogFiles of a node that never ran = %v, %v", files, err)
	}
}

// The size limit for old logs also applies to the files that a single process creates by rotating
// its log.
func TestRotatedLogHasMaximumSize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	f, err := OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		if err := f.Truncate(LogBytes + 1); err != nil { // sparse: it takes no space
			t.Fatal(err)
		}
		next, err := RotateLog(path)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		f = next
	}
	f.Close()
	var names []string
	files, err := LogFiles(path)
	for _, file := range files {
		names = append(names, filepath.Base(file))
	}
	if got, want := strings.Join(names, " "), "console.log console.1.10.log console.1.9.log console.1.8.log"; err != nil || got != want {
		t.Errorf("LogFiles = %s, %v; want %s", got, err, want)
	}
}

// A process may die at any point of a rotation. Its output must still be read as one log, and the
// next process must get a separate log.
func TestProcessDiesDuringRotation(t *testing.T) {
	for name, die := range map[string]func(path string) error{
		"before it creates the new file":   os.Remove,
		"before it writes to the new file": func(string) error { return nil },
	} {
		for _, ends := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				path := logOf(t, "first\n", "a\n")
				rotate(t, path)
				write(t, path, false, "b\n")
				rotate(t, path)
				if err := die(path); err != nil {
					t.Fatal(err)
				}
				want := "a\nb\n"
				if ends {
					want += "it was killed\n"
					for range 2 {
						if err := AppendLog(path, "it was killed\n"); err != nil {
							t.Fatal(err)
						}
					}
				}
				if got := readAll(t, path, LogOptions{Tail: -1}); got != want {
					t.Errorf("before the next start: %q, want %q", got, want)
				}
				write(t, path, true, "next\n")
				for back, want := range []string{"next\n", want, "first\n"} {
					if got := readAll(t, path, LogOptions{Tail: -1, Previous: back}); got != want {
						t.Errorf("%d back: %q, want %q", back, got, want)
					}
				}
			})
		}
	}
}

// In the middle of a rotation, the old file is already renamed and the new one does not exist yet.
// Even then, a second process cannot open the log.
func TestLogIsLockedDuringRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	f, err := OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := os.Rename(path, strings.Replace(path, ".log", ".1.1.log", 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenLog(path); !errors.Is(err, ErrLogInUse) {
		t.Errorf("a second process: %v", err)
	}
}

// A log is locked before its process is started. It stays locked until that process has exited,
// even if the program that started the process exits first.
func TestLogIsLockedWhileProcessRuns(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	first := NewOS()
	p, err := first.Start(Spec{Node: "n1", Executable: "/bin/sh", Args: []string{"-c", "echo first; exec sleep 1000"}, LogFile: path})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, 10*time.Second, func() bool {
		st, err := os.Stat(path)
		return err == nil && st.Size() > 0
	})
	first.Close() // like a controller that exits before it has recorded the pid
	second := NewOS()
	defer second.Close()
	if _, err := second.Start(Spec{Node: "n1", Executable: "/bin/sh", Args: []string{"-c", "echo second"}, LogFile: path}); !errors.Is(err, ErrLogInUse) {
		t.Fatalf("a second process: %v", err)
	}
	if files, err := LogFiles(path); err != nil || len(files) != 1 {
		t.Errorf("the log was moved away: %v, %v", files, err)
	}
	found, err := second.Find(p.Identity())
	if err != nil {
		t.Fatal(err)
	}
	if err := found.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	<-found.Done()
	f, err := OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	if files, err := LogFiles(path); err != nil || len(files) != 2 {
		t.Errorf("LogFiles = %v, %v", files, err)
	}
}
