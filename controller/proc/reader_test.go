package proc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// logOf creates a folder with the logs of a node's processes, and returns the path of the current
// log. Each of the strings is the output of one process, oldest first.
func logOf(t testing.TB, incarnations ...string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "logs", "console.log")
	for _, text := range incarnations {
		write(t, path, true, text)
	}
	return path
}

// write appends text to a log. If fresh is set, it first starts a new log, as for a new process.
func write(t testing.TB, path string, fresh bool, text string) {
	t.Helper()
	var f *os.File
	var err error
	if fresh {
		f, err = OpenLog(path)
	} else {
		f, err = os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	}
	if err == nil {
		_, err = io.WriteString(f, text)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// rotate rotates a log in the same way as a running node does.
func rotate(t testing.TB, path string) {
	t.Helper()
	f, err := RotateLog(path)
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// readAll reads a log without following it.
func readAll(t testing.TB, path string, o LogOptions) string {
	t.Helper()
	r, err := ReadLog(path, o)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	var all strings.Builder
	for {
		lines, err := r.Next(t.Context())
		if errors.Is(err, io.EOF) {
			return all.String()
		}
		if err != nil {
			t.Fatal(err)
		}
		if len(lines) == 0 || lines[len(lines)-1] != '\n' {
			t.Fatalf("%q are no whole lines", lines)
		}
		all.Write(lines)
	}
}

func stamped(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, "time=2026-11-22T10:%02d:%02d.000Z level=INFO msg=%d\n", i/60, i%60, i)
	}
	return b.String()
}

func TestReadLogChoosesLines(t *testing.T) {
	at := func(minute, second int) time.Time { return time.Date(2026, 11, 22, 10, minute, second, 0, time.UTC) }
	crash := "panic: it\n\ngoroutine 1:\n"
	text := stamped(0, 3) + crash + stamped(3, 5) + "no end"
	whole := logOf(t, "first\n", "second\n", text)
	parts := logOf(t, "fir")
	rotate(t, parts)
	write(t, parts, false, "st\n")
	write(t, parts, true, "second\n")
	write(t, parts, true, text[:70])
	for _, part := range []string{text[70:150], text[150:230], text[230:]} {
		rotate(t, parts)
		write(t, parts, false, part)
	}
	for name, c := range map[string]struct {
		o    LogOptions
		want string
	}{
		"all":                  {LogOptions{Tail: -1}, stamped(0, 3) + crash + stamped(3, 5) + "no end\n"},
		"none":                 {LogOptions{Tail: 0}, ""},
		"the last, without LF": {LogOptions{Tail: 1}, "no end\n"},
		"the last two":         {LogOptions{Tail: 2}, stamped(4, 5) + "no end\n"},
		"more than there are":  {LogOptions{Tail: 99}, stamped(0, 3) + crash + stamped(3, 5) + "no end\n"},
		"since a line":         {LogOptions{Tail: -1, Since: at(0, 2)}, stamped(2, 3) + crash + stamped(3, 5) + "no end\n"},
		"since between lines":  {LogOptions{Tail: -1, Since: at(0, 3).Add(-time.Millisecond)}, stamped(3, 5) + "no end\n"},
		"since before all": {LogOptions{Tail: -1, Since: at(0, 0)}, "--- the node restarted; its previous output is in console.1.log ---\nsecond\n" +
			"--- the node restarted; its previous output is in console.2.log ---\n" + stamped(0, 3) + crash + stamped(3, 5) + "no end\n"},
		"since after all":        {LogOptions{Tail: -1, Since: at(9, 0)}, ""},
		"the fewer of both":      {LogOptions{Tail: 3, Since: at(0, 1)}, stamped(3, 5) + "no end\n"},
		"until a line":           {LogOptions{Tail: -1, Until: at(0, 2)}, stamped(0, 2)},
		"the last until a line":  {LogOptions{Tail: 1, Until: at(0, 3)}, "goroutine 1:\n"},
		"since and until":        {LogOptions{Tail: -1, Since: at(0, 1), Until: at(0, 2)}, stamped(1, 2)},
		"until before all":       {LogOptions{Tail: -1, Until: at(0, 0)}, ""},
		"the incarnation before": {LogOptions{Tail: -1, Previous: 1}, "second\n"},
		"the one before that":    {LogOptions{Tail: -1, Previous: 2}, "first\n"},
	} {
		for _, path := range []string{whole, parts} {
			if got := readAll(t, path, c.o); got != c.want {
				t.Errorf("%s of %s: got\n%swant\n%s", name, filepath.Dir(path), got, c.want)
			}
		}
	}
}

// LogRuns returns when each process was running, so that users can find the log of a given time.
func TestLogRuns(t *testing.T) {
	path := logOf(t, stamped(0, 3), "no time\n", stamped(60, 62))
	rotate(t, path)
	write(t, path, false, "no end")
	at := func(minute int) time.Time { return time.Date(2026, 11, 22, 10, minute, 0, 0, time.UTC) }
	files, err := LogFiles(path)
	if err != nil {
		t.Fatal(err)
	}
	// LogRun.Until is the modification time of a process's newest file, so set that time for each
	// process. Skip files[1], which is the older of the latest process's two files.
	for i, name := range slices.Delete(files, 1, 2) {
		if err := os.Chtimes(name, time.Time{}, at(10-i)); err != nil {
			t.Fatal(err)
		}
	}
	runs, err := LogRuns(path)
	if err != nil {
		t.Fatal(err)
	}
	want := []LogRun{{at(1), at(10), int64(len(stamped(60, 62) + "no end"))}, {time.Time{}, at(9), 8}, {at(0), at(8), int64(len(stamped(0, 3)))}}
	if !slices.EqualFunc(runs, want, func(a, b LogRun) bool { return a.From.Equal(b.From) && a.Until.Equal(b.Until) && a.Bytes == b.Bytes }) {
		t.Errorf("got %v, want %v", runs, want)
	}
	for back, want := range map[int]error{1: nil, 2: nil, 3: ErrNoOlderLog} {
		r, err := ReadLog(path, LogOptions{Previous: back})
		if !errors.Is(err, want) {
			t.Errorf("%d back: %v", back, err)
		}
		if r != nil {
			r.Close()
		}
	}
	if runs, err := LogRuns(filepath.Join(t.TempDir(), "console.log")); err != nil || len(runs) != 0 {
		t.Errorf("of a node that never ran: %v, %v", runs, err)
	}
}

// With Since, the reader returns the lines of all processes that have run since that time, with a
// marker line for each restart.
func TestSinceReadsEarlierProcesses(t *testing.T) {
	const begins = "--- the node restarted; its previous output is in console.%d.log ---\n"
	mark1, mark2 := fmt.Sprintf(begins, 1), fmt.Sprintf(begins, 2)
	path := logOf(t, stamped(0, 10)+"panic: no LF", stamped(20, 25))
	rotate(t, path)
	write(t, path, false, stamped(25, 30))
	write(t, path, true, stamped(40, 42))
	at := func(second int) time.Time { return time.Date(2026, 11, 22, 10, 0, second, 0, time.UTC) }
	for name, c := range map[string]struct {
		o    LogOptions
		want string
	}{
		"before all":                {LogOptions{Tail: -1, Since: at(0).Add(-time.Hour)}, stamped(0, 10) + "panic: no LF\n" + mark1 + stamped(20, 30) + mark2 + stamped(40, 42)},
		"in the first":              {LogOptions{Tail: -1, Since: at(8)}, stamped(8, 10) + "panic: no LF\n" + mark1 + stamped(20, 30) + mark2 + stamped(40, 42)},
		"in the second":             {LogOptions{Tail: -1, Since: at(23)}, stamped(23, 30) + mark2 + stamped(40, 42)},
		"between two":               {LogOptions{Tail: -1, Since: at(35)}, mark2 + stamped(40, 42)},
		"in the last":               {LogOptions{Tail: -1, Since: at(41)}, stamped(41, 42)},
		"the last lines of one":     {LogOptions{Tail: 2, Since: at(8)}, stamped(40, 42)},
		"the last lines of two":     {LogOptions{Tail: 9, Since: at(8)}, stamped(23, 30) + mark2 + stamped(40, 42)},
		"the last lines of all":     {LogOptions{Tail: 14, Since: at(1)}, stamped(9, 10) + "panic: no LF\n" + mark1 + stamped(20, 30) + mark2 + stamped(40, 42)},
		"more lines than there are": {LogOptions{Tail: 99, Since: at(28)}, stamped(28, 30) + mark2 + stamped(40, 42)},
		"until one ended":           {LogOptions{Tail: -1, Since: at(9), Until: at(15)}, stamped(9, 10) + "panic: no LF\n"},
		"until a line of the next":  {LogOptions{Tail: -1, Since: at(9), Until: at(22)}, stamped(9, 10) + "panic: no LF\n" + mark1 + stamped(20, 22)},
		"the last until then":       {LogOptions{Tail: 3, Since: at(8), Until: at(21)}, stamped(9, 10) + "panic: no LF\n" + mark1 + stamped(20, 21)},
		"of one incarnation only":   {LogOptions{Tail: -1, Since: at(23), Previous: 1}, stamped(23, 30)},
	} {
		if got := readAll(t, path, c.o); got != c.want {
			t.Errorf("%s: got\n%swant\n%s", name, got, c.want)
		}
	}
}

func TestReadLogOfManyBlocks(t *testing.T) {
	const lines = 5000 // enough to fill several of the blocks that the reader reads at once
	path := logOf(t, stamped(0, lines/2)+strings.Repeat("x", 3*logBlock)+"\n"+stamped(lines/2, lines))
	if got := readAll(t, path, LogOptions{Tail: lines / 2}); got != stamped(lines/2, lines) {
		t.Errorf("the last half has %d bytes", len(got))
	}
	since, _ := LineTime([]byte(stamped(17, 18)))
	if got := readAll(t, path, LogOptions{Tail: -1, Since: since}); !strings.HasPrefix(got, stamped(17, 30)) || !strings.HasSuffix(got, stamped(lines/2, lines)) {
		t.Errorf("since line 17: %d bytes, %.80s", len(got), got)
	}
	if got := strings.Count(readAll(t, path, LogOptions{Tail: -1}), "x"); got != 3*logBlock {
		t.Errorf("a line longer than a block has %d bytes", got)
	}
}

func TestReadLogErrors(t *testing.T) {
	none := logOf(t)
	if _, err := ReadLog(none, LogOptions{}); !errors.Is(err, ErrNoLog) {
		t.Errorf("no log: %v", err)
	}
	if _, err := ReadLog(logOf(t, "one\n"), LogOptions{Previous: 1}); !errors.Is(err, ErrNoPreviousLog) {
		t.Errorf("no previous log: %v", err)
	}
}

// follow reads a log with LogOptions.Follow until the test ends. It must be called in a synctest
// bubble. The returned function, expect, gives the reader time to catch up. It then compares want
// with the lines that have arrived since the previous call of expect.
func follow(t *testing.T, path string) (expect func(what, want string)) {
	r, err := ReadLog(path, LogOptions{Tail: -1, Follow: true, Clock: timesvc.NewSystem(timesvc.Skew{})})
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan string, 100)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		for {
			lines, err := r.Next(ctx)
			if err != nil {
				done <- err
				return
			}
			got <- string(lines)
		}
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) {
			t.Errorf("the end: %v", err)
		}
		r.Close()
	})
	return func(what, want string) {
		t.Helper()
		time.Sleep(2 * followEvery) // takes no real time, because of synctest
		synctest.Wait()
		var all string
		for len(got) > 0 {
			all += <-got
		}
		if all != want {
			t.Errorf("%s: got %q, want %q", what, all, want)
		}
	}
}

// Another program renames the log of a running process, as logrotate does, and may create an empty
// file in its place. After ReopenLog, the process has a locked log again, and readers get the new
// lines. If the renamed file has a name like console.1.log, it remains part of that process's log.
// Otherwise a reader that follows the log gets a notice, and a new reader sees only the new lines.
func TestRenamedLogContinues(t *testing.T) {
	const marker = "--- the log file was renamed or removed; the log continues here ---\n"
	for _, c := range []struct {
		name    string
		created bool
		// followed is what a reader that follows the log gets after the rename. whole is what a new
		// reader gets at the end.
		followed, whole string
	}{
		{"console.1.log", false, "b2\n", "b1\nb2\n"},
		{"console.1.log", true, "b2\n", "b1\nb2\n"},
		{"console.7.log", true, "b2\n", "b1\nb2\n"},
		{"console.log.1", false, marker + "b2\n", "b2\n"},
		{"console.log.1", true, marker + "b2\n", "b2\n"},
	} {
		synctest.Test(t, func(t *testing.T) {
			path := logOf(t, "a1\n")
			own, err := OpenLog(path) // a1 is now in console.1.log
			if err != nil {
				t.Fatal(err)
			}
			defer own.Close()
			write(t, path, false, "b1\n")
			expect := follow(t, path)
			expect("at first", "b1\n")
			err = os.Rename(path, filepath.Join(filepath.Dir(path), c.name))
			if c.created {
				err = errors.Join(err, os.WriteFile(path, nil, 0o644))
			}
			if err != nil {
				t.Fatal(err)
			}
			expect(c.name+": renamed", "")
			next, err := ReopenLog(own, path)
			if err != nil {
				t.Fatal(err)
			}
			defer next.Close()
			if _, err := OpenLog(path); !errors.Is(err, ErrLogInUse) {
				t.Errorf("%s: another process takes the log: %v", c.name, err)
			}
			write(t, path, false, "b2\n")
			expect(c.name+": continued", c.followed)
			if got := readAll(t, path, LogOptions{Tail: -1}); got != c.whole {
				t.Errorf("%s: a new reader sees %q", c.name, got)
			}
		})
	}
}

func TestFollowContinuesAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := logOf(t)
		expect := follow(t, path)
		expect("before the first start", "--- there is no log yet; waiting for the first start ---\n")
		write(t, path, true, "a1\na2")
		expect("a whole line and the beginning of one", "a1\n")
		write(t, path, false, " continues\n")
		expect("its end", "a2 continues\n")
		write(t, path, false, "a3 never ends")
		write(t, path, true, "b1\n")
		write(t, path, true, "c1\n")
		write(t, path, true, "")
		write(t, path, true, "d1\n")
		expect("three more incarnations", "a3 never ends\n"+
			"--- the node restarted; its previous output is in console.1.log ---\nb1\n"+
			"--- the node restarted; its previous output is in console.2.log ---\nc1\n"+
			"--- the node restarted; its previous output is in console.3.log ---\nd1\n")
		old, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer old.Close()
		rotate(t, path)
		expect("a new part, to which nothing is written", "")
		if _, err := old.WriteString("d2\nd3 "); err != nil {
			t.Fatal(err)
		}
		write(t, path, false, "continues\n")
		rotate(t, path)
		rotate(t, path)
		write(t, path, false, "d4\n")
		expect("what came before the process wrote to it, and then what is in it", "d2\nd3 continues\nd4\n")
		if err := os.Truncate(path, 0); err != nil {
			t.Fatal(err)
		}
		write(t, path, false, "e1")
		write(t, path, false, "\n")
		// The reader cannot detect this truncation, because the file is back at its old size.
		expect("the file was truncated", "")
		write(t, path, false, "e2\n")
		expect("and what comes then", "e2\n")
		if err := os.Truncate(path, 0); err != nil {
			t.Fatal(err)
		}
		expect("emptied", "--- the log was truncated and continues here ---\n")
		write(t, path, false, "f1\n")
		expect("and written again", "f1\n")
	})
}

// A client that resumes after a disconnection starts in the log of the process that was running
// when it was disconnected, even if the node has restarted several times since.
func TestResumeStartsInEarlierProcess(t *testing.T) {
	const begins = "--- the node restarted; its previous output is in console.%d.log ---\n"
	one, two, three := stamped(0, 10)+"panic: no time\n", "goroutine 1\n", stamped(20, 30)
	mark1, mark2 := fmt.Sprintf(begins, 1), fmt.Sprintf(begins, 2)
	for _, c := range []struct {
		second int
		want   string
	}{
		{5, stamped(5, 10) + "panic: no time\n" + mark1 + two + mark2 + three},
		{9, stamped(9, 10) + "panic: no time\n" + mark1 + two + mark2 + three},
		{15, mark1 + two + mark2 + three},
		// Second 20 is the time of the first line of the latest process. Reading still starts in an
		// earlier log, because the last line of an earlier process could have the same time.
		{20, mark1 + two + mark2 + three},
		{21, stamped(21, 30)},
		{40, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			path := logOf(t, one[:150])
			rotate(t, path)
			write(t, path, false, one[150:])
			write(t, path, true, two)
			write(t, path, true, three)
			at := time.Date(2026, 11, 22, 10, 0, c.second, 0, time.UTC)
			r, err := ReadLog(path, LogOptions{Tail: -1, Follow: true, Resume: at, Clock: timesvc.NewSystem(timesvc.Skew{})})
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var got strings.Builder
			for {
				lines, err := r.Next(ctx)
				if err != nil {
					break
				}
				got.Write(lines)
			}
			if got.String() != c.want {
				t.Errorf("from second %d on: got\n%swant\n%s", c.second, got.String(), c.want)
			}
		})
	}
	// If the resume time is before the oldest log, reading starts with that log.
	path := logOf(t, three)
	r, err := ReadLog(path, LogOptions{Tail: -1, Follow: true, Resume: time.Date(2026, 11, 22, 10, 0, 0, 0, time.UTC)})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if lines, err := r.Next(t.Context()); err != nil || string(lines) != three {
		t.Errorf("%q, %v", lines, err)
	}
}

func TestLineTime(t *testing.T) {
	want := time.Date(2026, 11, 22, 10, 0, 0, 123e6, time.UTC)
	for line, ok := range map[string]bool{
		"time=2026-11-22T10:00:00.123Z level=INFO": true,
		"2026-11-22T10:00:00.123Z it":              true,
		"2026-11-22T11:00:00.123+01:00":            true,
		"time=2026-11-22T10:00:00.123Zlevel":       false,
		"panic: 2026-11-22T10:00:00.123Z":          false,
		"":                                         false,
		"time=":                                    false,
		"time=2026-11-22T10:00:00.123000000000000000000000000000000000Z": false,
	} {
		if at, got := LineTime([]byte(line)); got != ok || ok && !at.Equal(want) {
			t.Errorf("%q: %v %v", line, at, got)
		}
	}
}

func TestParseLogSince(t *testing.T) {
	now := time.Date(2026, 11, 22, 10, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"5m": now.Add(-5 * time.Minute), "0s": now, "2026-11-22T09:00:00Z": now.Add(-time.Hour), "2026-11-22t09:00:00.5z": now.Add(-time.Hour + time.Second/2),
		"": {}, "-5m": {}, "yesterday": {},
	} {
		if got, err := ParseLogSince(text, now); !got.Equal(want) || (err == nil) == want.IsZero() {
			t.Errorf("%q: %v %v", text, got, err)
		}
	}
}

// FuzzLogReader compares LogReader with a simple implementation that has the whole log in memory.
func FuzzLogReader(f *testing.F) {
	f.Add([]byte(stamped(0, 5)), 2, 3, 0, 0)
	f.Add([]byte(stamped(0, 5)), 2, 3, 10, 60)
	f.Add([]byte("panic\n\n\nno end"), 1, 0, 6, 7)
	f.Add([]byte("time=2026-11-22T10:00:02.000Z x\ny\ntime=2026-11-22T10:00:01.000Z z"), -1, 2, 40, 90)
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, text []byte, tail, second, cut1, cut2 int) {
		path := filepath.Join(dir, "console.log")
		cut1 = max(0, min(cut1, len(text)))
		cut2 = max(cut1, min(cut2, len(text)))
		for name, part := range map[string][]byte{"console.1.1.log": text[:cut1], "console.1.2.log": text[cut1:cut2], "console.log": text[cut2:]} {
			if err := os.WriteFile(filepath.Join(dir, name), part, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		o := LogOptions{Tail: tail % 100}
		if second >= 0 {
			o.Since = time.Date(2026, 11, 22, 10, 0, second%60, 0, time.UTC)
		}
		var want []byte
		lines := bytes.SplitAfter(text, []byte("\n"))
		if n := len(lines); len(lines[n-1]) == 0 {
			lines = lines[:n-1]
		}
		if !o.Since.IsZero() {
			for len(lines) > 0 {
				if at, ok := LineTime(lines[0]); ok && !at.Before(o.Since) {
					break
				}
				lines = lines[1:]
			}
		}
		if o.Tail >= 0 {
			lines = lines[max(0, len(lines)-o.Tail):]
		}
		want = bytes.Join(lines, nil)
		if n := len(want); n > 0 && want[n-1] != '\n' {
			want = append(want, '\n')
		}
		if got := readAll(t, path, o); got != string(want) && len(text) < logBlock {
			t.Errorf("%+v of %q: got %q, want %q", o, text, got, want)
		}
	})
}
