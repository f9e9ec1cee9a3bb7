package proc

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/timesvc"
)

const (
	// logBlock is how much is read from a log at once.
	logBlock = 64 << 10
	// maxLogLine is the maximum length of a line; a longer one is split.
	maxLogLine = logBlock
	// followEvery is the interval between checks of a followed log.
	followEvery = 100 * time.Millisecond
)

// ErrNoLog, ErrNoPreviousLog and ErrNoOlderLog mean that there is no log to read.
var (
	ErrNoLog         = errors.New("there is no log: the node was never started, or its folder was removed")
	ErrNoPreviousLog = errors.New("there is no log of a previous process; omit -p (previous) to get the latest one")
	ErrNoOlderLog    = errors.New("there is no log of a process that far back")
)

// LogOptions select the lines to read.
type LogOptions struct {
	// Tail limits the result to this many lines from the end of the log. A negative value means all
	// lines.
	Tail int
	// Since skips the lines that were logged before this time. Reading starts with the process that
	// was running then and, unless Previous is set, continues with later processes. If Since is
	// zero, the log of a single process is read.
	Since time.Time
	// Until stops reading at the first line that was logged at or after this time, and excludes
	// that line. Tail counts backwards from there. Zero means no limit.
	Until time.Time
	// Previous selects an earlier process: 0 is the latest one, 1 the one before.
	Previous int
	// Follow waits for more lines at the end, and continues with later processes.
	Follow bool
	// Resume is for a client that was following the log and was interrupted. It is the time from
	// which that client continues. Earlier lines are skipped, as with Since.
	Resume time.Time
	// Clock is only required for Follow.
	Clock timesvc.Clock
}

// LogReader reads whole lines of a node's log. It keeps at most two blocks in memory. It is not
// safe for concurrent use.
//
// With LogOptions.Follow or Since, it continues with the logs of later processes. After the end of
// one process's log, it returns a line that reports the restart, and then the log of the next
// process. No process is skipped, even if the node has restarted several times. A rotation within
// the log of one process is not reported.
type LogReader struct {
	path   string
	o      LogOptions
	log    *runLog // nil while Follow waits for the first log to be created
	offset int64   // position of the next read
	end    int64   // offset at which reading stops; negative for no limit
	more   bool    // set if the log of a later process must be read after this one
	tail   int     // how many lines to return from the end of the first log; negative for all
	rest   []byte  // the beginning of a line whose end has not been read yet
	marker string  // a notice that Next must return first, for example about a restart
}

// ReadLog starts to read a node's log. path is the path that was passed to OpenLog.
func ReadLog(path string, o LogOptions) (*LogReader, error) {
	r := &LogReader{path: path, o: o, end: -1}
	var err error
	r.log, err = openRun(path, r.choose)
	if errors.Is(err, ErrNoLog) && o.Follow {
		r.marker = "--- there is no log yet; waiting for the first start ---\n"
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	if err := r.seek(); err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", r.log.last().Name(), err), r.Close())
	}
	return r, nil
}

// choose returns the files of the process to start with.
func (r *LogReader) choose(runs [][]string) ([]string, error) {
	o := &r.o
	r.tail = o.Tail
	from := o.Resume
	if o.Previous == 0 && from.IsZero() {
		from = o.Since
	}
	switch {
	case o.Previous == 1 && len(runs) < 2:
		return nil, ErrNoPreviousLog
	case o.Previous > 0 && o.Previous >= len(runs):
		return nil, ErrNoOlderLog
	case len(runs) == 0:
		return nil, ErrNoLog
	case from.IsZero():
		return runs[o.Previous], nil
	}
	runs = runs[o.Previous:]
	oldest := begunBefore(runs, from)
	for i := 0; i < oldest && r.tail >= 0; i++ {
		left, err := o.leftOf(runs[i], r.tail)
		if err != nil {
			continue // the log was just removed to make room
		}
		if left == 0 {
			return runs[i], nil
		}
		r.tail = left
	}
	return runs[oldest], nil
}

// leftOf counts the lines in the log of one process, which consists of the files in names. The
// caller wants n lines. If the log has fewer, leftOf returns how many are missing; these must come
// from earlier processes. Otherwise it returns 0.
func (o *LogOptions) leftOf(names []string, n int) (left int, err error) {
	log, err := openFiles(names)
	if err != nil {
		return 0, err
	}
	size, err := o.endOf(log)
	if err == nil {
		_, left, err = tailOffset(log, size, n)
	}
	return left, errors.Join(err, log.close())
}

// endOf returns the end offset of the lines to read from a log.
func (o *LogOptions) endOf(log *runLog) (int64, error) {
	size, err := log.size()
	if err != nil || o.Until.IsZero() {
		return size, err
	}
	return sinceOffset(log, size, o.Until)
}

// Close closes the log.
func (r *LogReader) Close() error {
	if r.log == nil {
		return nil
	}
	return r.log.close()
}

// seek sets the offsets at which reading starts and stops.
func (r *LogReader) seek() error {
	size, err := r.bound()
	if err != nil {
		return err
	}
	tail, _, err := tailOffset(r.log, size, r.tail)
	if err != nil {
		return err
	}
	// Skip the lines before Since and Resume. Search only the lines that Tail has selected, because
	// the whole log may be 80 MiB long.
	for _, at := range []time.Time{r.o.Since, r.o.Resume} {
		lines := io.NewSectionReader(r.log, tail, size-tail)
		offset, err := sinceOffset(lines, lines.Size(), at)
		if err != nil {
			return err
		}
		r.offset = max(r.offset, tail+offset)
	}
	return nil
}

// bound sets r.end to the offset at which reading of the open log stops, and sets r.more if a later
// log must be read after it. It returns the offset at which the selected lines currently end.
func (r *LogReader) bound() (end int64, err error) {
	r.end, r.more = -1, false
	if !r.o.Follow && !r.o.Since.IsZero() && r.o.Previous == 0 {
		r.more = !HasName(r.log.last(), r.path)
	}
	size, err := r.log.size()
	if err != nil {
		return 0, err
	}
	if end, err = r.o.endOf(r.log); err != nil {
		return 0, err
	}
	r.more = r.more && end == size
	if !r.o.Follow && !r.more {
		r.end = end
	}
	return end, nil
}

// LogRun describes the log of one process.
type LogRun struct {
	// From is the first timestamp in the log. It is zero if no line near the beginning has a
	// timestamp.
	From time.Time
	// Until is the time of the last write.
	Until time.Time
	Bytes int64
}

// LogRuns describes the available logs of a node's processes, newest first.
func LogRuns(path string) ([]LogRun, error) {
	files, err := listRuns(path)
	if err != nil {
		return nil, err
	}
	runs := make([]LogRun, 0, len(files))
	for _, names := range files {
		log, err := openFiles(names)
		if errors.Is(err, os.ErrNotExist) {
			continue // the log was just removed to make room
		}
		if err != nil {
			return nil, err
		}
		run := LogRun{From: log.firstTime()}
		st, err := log.last().Stat()
		if err == nil {
			run.Until = st.ModTime()
			run.Bytes, err = log.size()
		}
		if err := errors.Join(err, log.close()); err != nil {
			return nil, err
		}
		runs = append(runs, run)
	}
	return runs, nil
}

// firstTime returns the first timestamp in the log, or zero if its first block has none.
func (l *runLog) firstTime() time.Time {
	block := make([]byte, logBlock)
	n, _ := l.ReadAt(block, 0) // a read error results in the zero time
	at, _ := firstTime(block[:n])
	return at
}

// begunBefore returns the index of the newest log in runs that begins before the given time. If
// there is none, it returns the index of the oldest log. runs has the log files of each process,
// newest process first.
func begunBefore(runs [][]string, at time.Time) int {
	for i, names := range runs {
		log, err := openFiles(names)
		if err != nil {
			continue // the log was just removed to make room
		}
		first := log.firstTime()
		_ = log.close()
		if !first.IsZero() && first.Before(at) {
			return i
		}
	}
	return len(runs) - 1
}

// tailOffset returns the offset of the last n lines, and how many lines are missing if the file has
// fewer than n. It reads blocks from the end.
func tailOffset(f io.ReaderAt, size int64, n int) (offset int64, left int, err error) {
	switch {
	case n < 0:
		return 0, 0, nil
	case n == 0 || size == 0:
		return size, n, nil
	}
	block := make([]byte, logBlock)
	for end := size; end > 0; {
		begin := max(0, end-logBlock)
		part := block[:end-begin]
		if _, err := f.ReadAt(part, begin); err != nil {
			return 0, 0, err
		}
		if end == size && part[len(part)-1] == '\n' {
			part = part[:len(part)-1] // ignore the final LF, because no line follows it
		}
		for {
			i := bytes.LastIndexByte(part, '\n')
			if i < 0 {
				break
			}
			if n--; n == 0 {
				return begin + int64(i) + 1, 0, nil
			}
			part = part[:i]
		}
		end = begin
	}
	// The loop counts a line when it finds the LF before it. The first line has none, so count it
	// here.
	return 0, n - 1, nil
}

// sinceOffset returns the offset of the first line that was logged at or after since. It searches
// backwards block by block until it finds an older line, and then reads forward line by line.
func sinceOffset(f io.ReaderAt, size int64, since time.Time) (int64, error) {
	if since.IsZero() {
		return 0, nil
	}
	block := make([]byte, logBlock)
	begin := size
	for begin > 0 {
		end := begin
		begin = max(0, end-logBlock)
		part := block[:end-begin]
		if _, err := f.ReadAt(part, begin); err != nil {
			return 0, err
		}
		if begin > 0 { // the block probably starts inside a line
			i := bytes.IndexByte(part, '\n')
			part = part[i+1:]
		}
		if at, ok := firstTime(part); ok && at.Before(since) {
			break
		}
	}
	lines := bufio.NewReaderSize(io.NewSectionReader(f, begin, size-begin), logBlock)
	inside := begin > 0
	for {
		part, err := lines.ReadSlice('\n')
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) && !errors.Is(err, io.EOF) {
			return 0, err
		}
		if at, ok := LineTime(part); ok && !inside && !at.Before(since) {
			return begin, nil
		}
		begin += int64(len(part))
		inside = errors.Is(err, bufio.ErrBufferFull)
		if errors.Is(err, io.EOF) {
			return begin, nil
		}
	}
}

// firstTime returns the timestamp of the first line that has one.
func firstTime(lines []byte) (time.Time, bool) {
	for line := range bytes.SplitSeq(lines, []byte("\n")) {
		if at, ok := LineTime(line); ok {
			return at, true
		}
	}
	return time.Time{}, false
}

// LineTime parses the timestamp at the start of a log line. It accepts the format of log/slog
// (time=2026-11-22T10:00:00.123Z …), and the same format without "time=".
func LineTime(line []byte) (time.Time, bool) {
	const longest = len("2026-11-22T10:00:00.123456789+00:00")
	line = bytes.TrimPrefix(line, []byte("time="))
	word := line[:min(len(line), longest+1)]
	if i := bytes.IndexAny(word, " \r\n"); i >= 0 {
		word = word[:i]
	}
	if len(word) > longest || len(word) < len("2026-11-22T10:00:00Z") {
		return time.Time{}, false
	}
	at, err := time.Parse(time.RFC3339Nano, string(word))
	return at, err == nil
}

// Next returns at least one whole line. The result is valid until the next call. At the end of the
// log it returns io.EOF. With LogOptions.Follow it waits for more lines instead, until ctx ends. If
// the last line of a log has no LF, Next adds one.
func (r *LogReader) Next(ctx context.Context) ([]byte, error) {
	for {
		if r.marker != "" {
			line := []byte(r.marker)
			r.marker = ""
			return line, nil
		}
		lines, err := r.read()
		switch {
		case len(lines) > 0 || err != nil && !errors.Is(err, io.EOF):
			return lines, err
		case err == nil:
			continue
		case !r.o.Follow && !r.more:
			if lines := r.lastLine(); len(lines) > 0 {
				return lines, nil
			}
			return nil, io.EOF
		}
		lines, moved, err := r.move()
		switch {
		case len(lines) > 0 || err != nil:
			return lines, err
		case moved:
			continue
		case !r.o.Follow:
			r.more = false // the next process has not started yet
			continue
		}
		timer := r.o.Clock.NewTimer(followEvery)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil, ctx.Err()
		case <-timer.C():
		}
	}
}

// read reads the next block and returns its complete lines, of which there may be none. It returns
// io.EOF if there is nothing to read.
func (r *LogReader) read() ([]byte, error) {
	if r.log == nil {
		return nil, io.EOF
	}
	want := int64(logBlock)
	if r.end >= 0 {
		want = min(want, r.end-r.offset)
	}
	if want <= 0 {
		return nil, io.EOF
	}
	buf := make([]byte, int64(len(r.rest))+want)
	copy(buf, r.rest)
	n, err := r.log.ReadAt(buf[len(r.rest):], r.offset)
	if n == 0 {
		return nil, err
	}
	r.offset += int64(n)
	buf = buf[:len(r.rest)+n]
	cut := bytes.LastIndexByte(buf, '\n') + 1
	if cut == 0 && len(buf) > maxLogLine {
		r.rest = nil
		return append(buf, '\n'), nil
	}
	r.rest = slices.Clone(buf[cut:])
	return buf[:cut], nil
}

// lastLine returns the text after the last LF.
func (r *LogReader) lastLine() []byte {
	if len(r.rest) == 0 {
		return nil
	}
	line := append(r.rest, '\n')
	r.rest = nil
	return line
}

// move is called when reading has reached the end of the current file. It switches to the next
// file, if there is one. But if the current file has got more lines since the last read, move
// returns those lines and does not switch yet.
func (r *LogReader) move() (lines []byte, moved bool, err error) {
	named, err := os.Stat(r.path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, false, err
	}
	if r.log == nil {
		if err != nil {
			return nil, false, nil
		}
		r.log, err = openFiles([]string{r.path})
		return nil, err == nil, err
	}
	open, statErr := r.log.last().Stat()
	if statErr != nil {
		return nil, false, statErr
	}
	if err == nil && os.SameFile(open, named) {
		begin := r.log.begin(len(r.log.files) - 1)
		if begin+open.Size() < r.offset { // it was truncated
			r.offset, r.rest = begin, nil
			r.marker = "--- the log was truncated and continues here ---\n"
			return nil, true, nil
		}
		return nil, false, nil
	}
	// The file was renamed. The process may keep writing to it until the next file has output.
	next, marker, err := r.following(open)
	if err != nil || next == nil {
		return nil, false, err
	}
	if lines, err := r.read(); len(lines) > 0 || err == nil {
		return lines, true, next.close()
	}
	if marker != "" {
		if lines := r.lastLine(); len(lines) > 0 {
			return lines, true, next.close()
		}
	}
	err = r.log.close()
	r.log = next
	r.offset = 0
	r.marker = marker
	_, berr := r.bound()
	if r.end == 0 {
		r.marker = "" // omit the notice, because no line of the new file will be returned
	}
	return nil, true, errors.Join(err, berr)
}

// following opens the file that comes after a renamed one. marker is the line to show in between,
// for example if the node restarted. next is nil until the new file exists and has output.
func (r *LogReader) following(renamed os.FileInfo) (next *runLog, marker string, err error) {
	runs, err := listRuns(r.path)
	if err != nil {
		return nil, "", err
	}
	newer := ""
	for _, run := range runs {
		for i, name := range slices.Backward(run) {
			st, err := os.Stat(name)
			if err != nil || !os.SameFile(st, renamed) {
				newer = name
				continue
			}
			if newer == "" {
				return nil, "", nil
			}
			if i == len(run)-1 {
				marker = fmt.Sprintf("--- the node restarted; its previous output is in %s ---\n", filepath.Base(name))
			}
			return openNext(newer, marker)
		}
	}
	return openNext(r.path, "--- the log file was renamed or removed; the log continues here ---\n")
}

// openNext opens the next log file, or returns nil if that file is missing or still empty. In that
// case a rotation of the log (by the process or by another program) may be under way, and the
// process may still write to the previous file.
func openNext(name, marker string) (*runLog, string, error) {
	next, err := openFiles([]string{name})
	if errors.Is(err, os.ErrNotExist) {
		return nil, "", nil
	}
	if err != nil {
		return nil, "", err
	}
	if size, err := next.size(); err != nil || size == 0 {
		return nil, "", errors.Join(err, next.close())
	}
	return next, marker, nil
}

// ParseLogSince parses a time, or a duration before now such as 5m.
func ParseLogSince(text string, now time.Time) (time.Time, error) {
	if back, err := time.ParseDuration(text); err == nil && back >= 0 {
		return now.Add(-back), nil
	}
	if at, err := time.Parse(time.RFC3339Nano, strings.ToUpper(text)); err == nil {
		return at, nil
	}
	return time.Time{}, fmt.Errorf("%q is not a duration, such as 5m, or a time, such as 2026-11-22T10:00:00Z", text)
}
