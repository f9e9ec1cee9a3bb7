package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/timesvc"
)

// readerEvery is how often to check whether a process is still reading standard output.
const readerEvery = 100 * time.Millisecond

// errUnread means that standard output can no longer be written or has no reader. When that
// happens, the context from readContext is canceled with this error as the cause.
var errUnread = errors.New("standard output is closed")

// output wraps standard output. Write never returns an error, so that a command completes its work
// even if its output is not read. After the first error, further output is discarded, and Main
// reports the error at the end. If a command does nothing but print, it stops early instead; see
// whileRead.
//
// It may be used concurrently.
type output struct {
	w     io.Writer
	clock timesvc.Clock
	lostc chan struct{} // closed when a write fails

	mu     sync.Mutex // guards the fields below
	err    error
	buffer []byte // lines that were passed to output.print and are not written yet
}

const (
	// flushBytes is the size at which the buffer is written.
	flushBytes = 256 << 10
	// flushAfter is how long a line may remain in the buffer.
	flushAfter = 10 * time.Millisecond
)

func newOutput(w io.Writer, clock timesvc.Clock) *output {
	return &output{w: w, clock: clock, lostc: make(chan struct{})}
}

// Write implements io.Writer.
func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.flushLocked()
	o.writeLocked(p)
	return len(p), nil
}

// print adds a line to the buffer, where it stays for at most the duration flushAfter. This way,
// many lines are written with a single system call.
func (o *output) print(line []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.buffer) == 0 {
		o.clock.AfterFunc(flushAfter, o.flush)
	}
	if o.buffer = append(o.buffer, line...); len(o.buffer) >= flushBytes {
		o.flushLocked()
	}
}

func (o *output) flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.flushLocked()
}

func (o *output) flushLocked() {
	if len(o.buffer) > 0 {
		o.writeLocked(o.buffer)
		o.buffer = o.buffer[:0]
	}
}

func (o *output) writeLocked(p []byte) {
	if o.err != nil {
		return
	}
	if _, o.err = o.w.Write(p); o.err != nil {
		close(o.lostc)
	}
}

// close flushes the buffer and returns the first write error. A closed pipe is not an error.
func (o *output) close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.flushLocked()
	if errors.Is(o.err, syscall.EPIPE) {
		return nil
	}
	return o.err
}

// terminalSize returns the size of a terminal. ok is false if stream is not a terminal.
func terminalSize(stream any) (columns, rows int, ok bool) {
	if file, isFile := stream.(*os.File); isFile {
		return proc.TerminalSize(file)
	}
	return 0, 0, false
}

func isTerminal(stream any) bool {
	_, _, ok := terminalSize(stream)
	return ok
}

func isRegularFile(stream any) bool {
	file, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode().IsRegular()
}

// colours reports whether standard output may have colours.
func (a *app) colours() bool { return isTerminal(a.stdout.w) && a.settings.Colours() }

// awaitLost blocks until a write has failed, the output has lost its reader, or ctx ends.
func (o *output) awaitLost(ctx context.Context) {
	ticker := o.clock.NewTicker(readerEvery)
	defer ticker.Stop()
	file, isFile := o.w.(*os.File)
	for !isFile || proc.HasReader(file) {
		select {
		case <-o.lostc:
			return
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
	}
}

// readContext returns a child of ctx that is canceled when standard output can no longer be written
// or has no reader. The caller must call stop.
func (a *app) readContext(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		a.stdout.awaitLost(ctx)
		cancel(errUnread)
	})
	return ctx, func() {
		cancel(nil)
		watcher.Wait()
	}
}

// whileRead runs the function show for as long as standard output has a reader. If the reader
// exits, as in "sub orders | head -n 1", whileRead cancels the context of show and returns nil.
// This can happen at any point, so show must only print and must not change anything.
func (a *app) whileRead(ctx context.Context, show func(context.Context) error) error {
	ctx, stop := a.readContext(ctx)
	defer stop()
	err := show(ctx)
	if errors.Is(context.Cause(ctx), errUnread) {
		return nil
	}
	return err
}

// decode reads manifests from the given files and folders. The name "-" means standard input. If
// ctx ends, decode returns at once, even if a read from standard input is still blocked.
func (a *app) decode(ctx context.Context, files []string) ([]manifests.Document, error) {
	paths := make([]string, len(files))
	for i, file := range files {
		path, err := config.Path(file)
		if err != nil {
			return nil, err
		}
		paths[i] = path
	}
	return interruptible(ctx, func() ([]manifests.Document, error) { return manifests.Decode(paths, a.stdin) })
}

// interruptible returns the result of read, or errInterrupted as soon as ctx ends. It is for reads
// from standard input, which cannot be canceled.
func interruptible[T any](ctx context.Context, read func() (T, error)) (none T, _ error) {
	type result struct {
		value T
		err   error
	}
	resultc := make(chan result, 1)
	go func() {
		value, err := read()
		resultc <- result{value, err}
	}()
	select {
	case r := <-resultc:
		return r.value, r.err
	case <-ctx.Done():
		return none, errInterrupted
	}
}

// progressAfter is how long a command runs before it shows its progress.
const progressAfter = time.Second

// progress shows the number of processed messages on a terminal. A nil *progress shows nothing.
type progress struct {
	w     io.Writer
	clock timesvc.Clock
	start time.Duration // when the work began, according to clock.Mono
	what  string        // what is counted, such as "lines acknowledged"
	shown bool
	last  time.Duration // when showSome last printed
}

// showSome is like show, but skips most updates, so it is cheap enough to call for every message.
func (p *progress) showSome(count int) {
	if p == nil || count%1024 != 0 {
		return
	}
	if now := p.clock.Mono(); now-p.last >= quietFor/4 {
		p.last = now
		p.show(count)
	}
}

// show updates the displayed count.
func (p *progress) show(count int) {
	if p == nil || p.clock.Mono()-p.start < progressAfter {
		return
	}
	p.clear()
	p.shown = true
	fmt.Fprintf(p.w, "%d %s", count, p.what)
}

// clear erases the progress line from the terminal, so that other output can follow.
func (p *progress) clear() {
	if p != nil && p.shown {
		p.shown = false
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}

// redrawEvery is the interval at which redraw updates the output.
const redrawEvery = 2 * time.Second

// redrawFlag adds the flag -w to a command that can update its output with redraw, such as top.
func redrawFlag(cmd *cobra.Command, watch *bool) {
	cmd.Flags().BoolVarP(watch, "watch", "w", false, "update the output every 2 seconds, until Ctrl-C")
}

// redraw calls the function show periodically until ctx ends, and prints what show writes. On a
// terminal, each output replaces the previous one. Elsewhere, the outputs are separated by an empty
// line. If the first call of show fails, redraw returns the error. If a later call fails, redraw
// prints the error and continues.
func (a *app) redraw(ctx context.Context, show func(ctx context.Context, w io.Writer) error) error {
	return a.whileRead(ctx, func(ctx context.Context) error {
		for first := true; ; first = false {
			var text strings.Builder
			err := show(ctx, &text)
			switch {
			case ctx.Err() != nil:
				return nil
			case err != nil && first:
				return err
			case err != nil:
				text.Reset()
				printError(&text, err)
			}
			output := text.String()
			if columns, rows, ok := terminalSize(a.stdout.w); ok {
				output = frame(output, columns, rows)
			} else if !first {
				output = "\n" + output
			}
			io.WriteString(a.stdout, output)
			if pause(ctx, a.clock, redrawEvery) != nil {
				return nil
			}
		}
	})
}

// frame returns the output that redraws a terminal with text. columns and rows are the terminal's
// size, or 0 if unknown. Text that does not fit is cut off, so that the terminal does not scroll.
func frame(text string, columns, rows int) string {
	const (
		home      = "\x1b[H"
		clearLine = "\x1b[K" // erases from the cursor to the end of the line
		clearRest = "\x1b[J"
	)
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if rows > 1 && len(lines) > rows-1 { // leave the last row for the cursor
		lines = lines[:rows-1]
	}
	var b strings.Builder
	b.WriteString(home)
	for _, line := range lines {
		if r := []rune(line); columns > 0 && len(r) > columns {
			line = string(r[:columns])
		}
		b.WriteString(line + clearLine + "\n")
	}
	b.WriteString(clearRest)
	return b.String()
}
