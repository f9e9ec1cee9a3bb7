package proc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// LogBytes is the size at which the log of a running process is rotated. KeptLogs limits the number
// of old log files, and KeptLogBytes limits their total size. The newest old file is always kept,
// whatever its size.
const (
	LogBytes     = 16 << 20
	KeptLogs     = 20
	KeptLogBytes = 64 << 20
)

// ErrLogInUse means that another process is still running with this log as its output.
var ErrLogInUse = errors.New("a previous process is still writing to it")

// OpenLog opens a new, empty log for a new process and creates its folder. An existing log that is
// not empty is renamed: console.log to console.1.log, the next process's log to console.2.log, and
// so on. If a process has rotated its log (see RotateLog), the earlier parts have a second number.
// The second process's files, oldest first, are then console.2.1.log, console.2.2.log and
// console.2.log. If the disk has no space even for the rename, the existing log is continued.
//
// The file is locked (flock) as long as it is open, either in the caller or as the output of the
// new process. While that process is running, another call of OpenLog fails with ErrLogInUse and
// changes nothing. This matters if a controller exits after it has started a node but before it has
// recorded the pid: the lock keeps the next controller from starting the node a second time.
func OpenLog(path string) (*os.File, error) { return openLog(path, setAside) }

func openLog(path string, setAside func(path string) error) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	f, err := openLocked(path, os.O_CREATE|os.O_WRONLY)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	switch {
	case err != nil:
	case st.Size() > 0:
		err = setAside(path)
	default:
		err = endRun(path)
		if err == nil && HasName(f, path) {
			return f, nil
		}
	}
	if (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) && HasName(f, path) {
		return f, nil
	}
	if cerr := f.Close(); err != nil || cerr != nil {
		return nil, errors.Join(err, cerr)
	}
	return openLocked(path, os.O_CREATE|os.O_WRONLY)
}

// RotateLog renames the log of this process to its next numbered part, and opens a new log that is
// locked as in OpenLog. An empty log is reused. The caller must keep the old file open until it has
// switched its output to the new one. On error the rename is undone.
//
// If the process dies after the rename but before it writes to the new log, console.log is missing
// or empty. The next OpenLog makes the newest part the final one (console.2.3.log becomes
// console.2.log).
func RotateLog(path string) (*os.File, error) {
	old, err := makeRoom(path)
	if err != nil {
		return nil, err
	}
	back := func() error { return nil }
	if st, err := os.Stat(path); err == nil && st.Size() > 0 {
		part := nextPart(old).file(path)
		if err := os.Rename(path, part); err != nil {
			return nil, err
		}
		back = func() error { return os.Rename(part, path) }
	}
	f, err := openLocked(path, os.O_CREATE|os.O_WRONLY)
	if err != nil {
		return nil, errors.Join(err, back())
	}
	return f, nil
}

// ReopenLog opens a new log at path after another program, such as logrotate, has renamed or
// removed the current one. old is the current log, which is still open. If the other program gave
// that file a name like console.1.log, readers would take it for the log of an exited process. In
// that case ReopenLog renames the file to the name that RotateLog would have given it.
func ReopenLog(old *os.File, path string) (*os.File, error) {
	st, err := old.Stat()
	if err != nil {
		return nil, err
	}
	others, err := oldLogs(path)
	if err != nil {
		return nil, err
	}
	isOld := func(l oldLog) bool {
		named, err := os.Stat(l.file(path))
		return err == nil && os.SameFile(st, named)
	}
	if i := slices.IndexFunc(others, isOld); i >= 0 && others[i].last() {
		name := others[i].file(path)
		if err := os.Rename(name, nextPart(slices.Delete(others, i, i+1)).file(path)); err != nil {
			return nil, err
		}
	}
	return openLocked(path, os.O_CREATE|os.O_WRONLY)
}

// Redirect makes the file descriptor of "from" refer to the file "to". If "from" is standard error,
// the crash reports of the Go runtime are redirected too.
func Redirect(from, to *os.File) error {
	if err := unix.Dup2(int(to.Fd()), int(from.Fd())); err != nil {
		return fmt.Errorf("redirect %s to %s: %w", from.Name(), to.Name(), err)
	}
	return nil
}

// AppendLog appends a line to the log of a process that has exited. The line must end with a
// newline. Nothing is appended if the line is already near the end of the log. AppendLog does not
// create a log, and fails with ErrLogInUse while a process writes to it. If the write fails
// partway, the bytes that it wrote are removed.
func AppendLog(path, line string) error {
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) {
		old, err := oldLogs(path)
		if err != nil {
			return err
		}
		if n := len(old); n > 0 && !old[n-1].last() {
			path = old[n-1].file(path) // the process died in RotateLog, so use its newest part
		}
	}
	f, err := openLocked(path, os.O_RDWR)
	if err != nil {
		return err
	}
	return errors.Join(appendLine(f, line), f.Close())
}

func appendLine(f *os.File, line string) error {
	st, err := f.Stat()
	if err != nil {
		return err
	}
	size := st.Size()
	end := make([]byte, min(size, logBlock))
	if _, err := f.ReadAt(end, size-int64(len(end))); err != nil {
		return err
	}
	if bytes.Contains(end, []byte(line)) {
		return nil
	}
	if len(end) > 0 && end[len(end)-1] != '\n' {
		line = "\n" + line
	}
	if _, err := f.WriteString(line); err != nil {
		return errors.Join(err, f.Truncate(size))
	}
	return nil
}

func openLocked(path string, flags int) (*os.File, error) {
	f, err := os.OpenFile(path, flags|os.O_APPEND|syscall.O_NOFOLLOW, 0o600)
	if errors.Is(err, syscall.ELOOP) {
		return nil, fmt.Errorf("open %s: it is a symbolic link; remove it to let Wiber create a new file", path)
	}
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	// The log is in use if another process holds the lock. It is also in use if we got the lock but
	// the file no longer has this name: that means that a running process has just rotated the log.
	if errors.Is(err, syscall.EWOULDBLOCK) || err == nil && !HasName(f, path) {
		err = ErrLogInUse
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return f, nil
}

// HasName reports whether an open file still has this name.
func HasName(f *os.File, path string) bool {
	open, err := f.Stat()
	if err != nil {
		return false
	}
	named, err := os.Stat(path)
	return err == nil && os.SameFile(open, named)
}

// LogFiles returns the files of a node's log, newest first. path is the path that was passed to
// OpenLog. The file with that name, if it exists, is the newest.
func LogFiles(path string) ([]string, error) {
	runs, err := listRuns(path)
	var files []string
	for _, run := range runs {
		for _, file := range slices.Backward(run) {
			files = append(files, file)
		}
	}
	return files, err
}

// listRuns returns the files of a log, grouped by the process that wrote them. The newest process
// comes first. Within each group, the oldest file comes first.
func listRuns(path string) ([][]string, error) {
	old, err := oldLogs(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	var runs [][]string
	ended := true
	add := func(file string) {
		if ended {
			runs = append(runs, nil)
		}
		runs[len(runs)-1] = append(runs[len(runs)-1], file)
	}
	for i, p := range old {
		ended = i == 0 || p.run != old[i-1].run
		add(p.file(path))
	}
	if _, err := os.Stat(path); err == nil {
		ended = len(old) == 0 || old[len(old)-1].last()
		add(path)
	}
	slices.Reverse(runs)
	return runs, nil
}

// setAside renames the log of a process that has exited.
func setAside(path string) error {
	old, err := makeRoom(path)
	if err != nil {
		return err
	}
	return os.Rename(path, oldLog{run: nextPart(old).run}.file(path))
}

// endRun cleans up after a process that died during a rotation. It renames the newest part of that
// process's log to the name of a final part (console.2.3.log becomes console.2.log). It fails with
// ErrLogInUse if the process is still running.
func endRun(path string) error {
	old, err := oldLogs(path)
	if err != nil || len(old) == 0 || old[len(old)-1].last() {
		return err
	}
	newest := old[len(old)-1]
	part, err := openLocked(newest.file(path), os.O_WRONLY)
	if err != nil {
		return err
	}
	return errors.Join(os.Rename(newest.file(path), oldLog{run: newest.run}.file(path)), part.Close())
}

// makeRoom is called before the current log is renamed. It removes the oldest files, so that the
// rest stay within KeptLogs and KeptLogBytes. It returns the renamed logs that existed before the
// removal, so that the caller does not reuse their numbers.
func makeRoom(path string) (old []oldLog, err error) {
	if old, err = oldLogs(path); err != nil {
		return nil, err
	}
	files, err := LogFiles(path)
	if err != nil {
		return nil, err
	}
	var bytes int64
	for i, file := range files {
		st, err := os.Stat(file)
		if err != nil {
			return nil, err
		}
		bytes += st.Size()
		if i > 0 && (i >= KeptLogs || bytes > KeptLogBytes) {
			if err := os.Remove(file); err != nil {
				return nil, err
			}
		}
	}
	return old, nil
}

// oldLog is a renamed log. The field run says which process wrote it: 1 for the first process, 2
// for the second, and so on. The field part is the number of a rotated part, counted from 1, or 0
// for the final part of that process's log.
type oldLog struct{ run, part int }

func (l oldLog) last() bool { return l.part == 0 }

// file returns the file's name: console.3.log, or console.3.1.log for a first part.
func (l oldLog) file(path string) string {
	ext := filepath.Ext(path)
	stem := strings.TrimSuffix(path, ext)
	if l.last() {
		return fmt.Sprintf("%s.%d%s", stem, l.run, ext)
	}
	return fmt.Sprintf("%s.%d.%d%s", stem, l.run, l.part, ext)
}

// nextPart returns the name that the current log gets when it is rotated.
func nextPart(old []oldLog) oldLog {
	if len(old) == 0 {
		return oldLog{1, 1}
	}
	newest := old[len(old)-1]
	if newest.last() {
		return oldLog{newest.run + 1, 1}
	}
	return oldLog{newest.run, newest.part + 1}
}

// oldLogs returns the renamed logs, oldest first.
func oldLogs(path string) ([]oldLog, error) {
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	ext := filepath.Ext(path)
	stem := strings.TrimSuffix(filepath.Base(path), ext) + "."
	var old []oldLog
	for _, e := range entries {
		numbers, ok := strings.CutPrefix(e.Name(), stem)
		if !ok {
			continue
		}
		run, part, parts := strings.Cut(strings.TrimSuffix(numbers, ext), ".")
		l := oldLog{run: number(run)}
		if parts {
			l.part = number(part)
		}
		if l.run > 0 && filepath.Base(l.file(path)) == e.Name() {
			old = append(old, l)
		}
	}
	slices.SortFunc(old, func(a, b oldLog) int {
		return cmp.Or(cmp.Compare(a.run, b.run), cmp.Compare(uint(a.part)-1, uint(b.part)-1))
	})
	return old, nil
}

// number parses a positive number. It returns 0 for any other text.
func number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		return 0
	}
	return max(n, 0)
}
