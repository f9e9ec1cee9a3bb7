package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"testing"

	"github.com/wiber/wiber/controller/proc"
)

// The console rotates a node's log while several goroutines write to it, and every line ends up in
// the log files exactly once. This holds both for a node in a terminal and for a node that a
// controller has started.
func TestConsoleRotatesWithoutLosingLines(t *testing.T) {
	for _, terminal := range []bool{true, false} {
		path := filepath.Join(t.TempDir(), "logs", "console.log")
		var out io.Writer = new(bytes.Buffer)
		if !terminal {
			file, err := proc.OpenLog(path)
			if err != nil {
				t.Fatal(err)
			}
			defer file.Close()
			out = file
		}
		c := &console{out: out, path: path, limit: 2000}
		log := slog.New(slog.NewTextHandler(c, nil))
		var wg sync.WaitGroup
		for writer := range 4 {
			wg.Go(func() {
				for i := range 50 {
					log.Info("line", "writer", writer, "i", i)
				}
			})
		}
		wg.Wait()
		if _, err := proc.OpenLog(path); !errors.Is(err, proc.ErrLogInUse) {
			t.Errorf("in a terminal %v: another process takes the log: %v", terminal, err)
		}
		c.close()
		if err := debug.SetCrashOutput(nil, debug.CrashOptions{}); err != nil {
			t.Fatal(err)
		}
		files, err := proc.LogFiles(path)
		if err != nil || len(files) < 5 {
			t.Errorf("in a terminal %v: files %v, %v", terminal, files, err)
		}
		for _, file := range files {
			if st, err := os.Stat(file); err != nil || st.Size() > 2200 {
				t.Errorf("%s: %v %v", file, st.Size(), err)
			}
		}
		r, err := proc.ReadLog(path, proc.LogOptions{Tail: -1})
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		var all strings.Builder
		for {
			lines, err := r.Next(t.Context())
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			all.Write(lines)
		}
		for writer := range 4 {
			for i := range 50 {
				if n := strings.Count(all.String(), fmt.Sprintf("writer=%d i=%d\n", writer, i)); n != 1 {
					t.Errorf("in a terminal %v: line %d of writer %d is there %d times", terminal, i, writer, n)
				}
			}
		}
	}
}

// If the log cannot be rotated, the console warns once and keeps writing to the same file. It tries
// again when the file has grown further, and succeeds if the cause of the failure is gone.
func TestConsoleWhenRotationFails(t *testing.T) {
	path := filepath.Join(t.TempDir(), "console.log")
	out, err := proc.OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	obstacle := filepath.Join(filepath.Dir(path), "console.1.log")
	if err := os.Symlink("nowhere", obstacle); err != nil {
		t.Fatal(err)
	}
	c := &console{out: out, path: path, limit: 1000}
	line := []byte(strings.Repeat("x", 599) + "\n")
	write := func(lines int) {
		t.Helper()
		for range lines {
			if _, err := c.Write(line); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(3)
	text, err := os.ReadFile(path)
	if err != nil || strings.Count(string(text), string(line)) != 3 || strings.Count(string(text), "cannot be rotated") != 1 {
		t.Errorf("%s, %v", text, err)
	}
	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	write(2)
	if files, err := proc.LogFiles(path); err != nil || len(files) != 2 {
		t.Errorf("files %v, %v", files, err)
	}
}
