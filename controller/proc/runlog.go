package proc

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
)

// runLog is the output of one process. It may consist of several files, which are read as if they
// were a single file.
type runLog struct {
	files []*os.File
	// ends holds the end offset, within the combined log, of every file but the last. These offsets
	// never change: once a process writes to a new file, it no longer writes to the earlier ones.
	ends []int64
}

// openRun opens the log of one process. choose selects the process: it gets the files of all
// processes, as listRuns returns them, and returns the files to open.
func openRun(path string, choose func(runs [][]string) ([]string, error)) (*runLog, error) {
	const most = 10
	for tries := 1; ; tries++ {
		runs, err := listRuns(path)
		if err != nil {
			return nil, err
		}
		files, err := choose(runs)
		if err != nil {
			return nil, err
		}
		log, err := openFiles(files)
		// Retry if files were renamed while we opened them. That happens when a process starts or
		// rotates its log.
		now, lerr := listRuns(path)
		if lerr == nil && slices.EqualFunc(runs, now, slices.Equal) || tries == most {
			return log, err
		}
		if err == nil {
			log.close()
		}
	}
}

func openFiles(names []string) (*runLog, error) {
	l := &runLog{}
	for _, name := range names {
		f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
		if err != nil {
			l.close()
			return nil, err
		}
		l.files = append(l.files, f)
	}
	// Leave out an empty last file, because the process may still be writing to the one before it.
	if n := len(l.files); n > 1 {
		if st, err := l.files[n-1].Stat(); err == nil && st.Size() == 0 {
			l.files[n-1].Close()
			l.files = l.files[:n-1]
		}
	}
	var end int64
	for _, f := range l.files[:len(l.files)-1] {
		st, err := f.Stat()
		if err != nil {
			l.close()
			return nil, err
		}
		end += st.Size()
		l.ends = append(l.ends, end)
	}
	return l, nil
}

func (l *runLog) close() error {
	var errs []error
	for _, f := range l.files {
		errs = append(errs, f.Close())
	}
	return errors.Join(errs...)
}

// last returns the file that may still grow.
func (l *runLog) last() *os.File { return l.files[len(l.files)-1] }

// begin returns the start offset of file i within the combined log.
func (l *runLog) begin(i int) int64 {
	if i == 0 {
		return 0
	}
	return l.ends[i-1]
}

func (l *runLog) size() (int64, error) {
	st, err := l.last().Stat()
	if err != nil {
		return 0, err
	}
	return l.begin(len(l.files)-1) + st.Size(), nil
}

// ReadAt implements io.ReaderAt.
func (l *runLog) ReadAt(p []byte, off int64) (n int, err error) {
	for i, f := range l.files {
		part := p[n:]
		if i < len(l.ends) {
			part = part[:max(0, min(int64(len(part)), l.ends[i]-off))]
			if len(part) == 0 {
				continue
			}
		}
		m, err := f.ReadAt(part, off-l.begin(i))
		n, off = n+m, off+int64(m)
		if i < len(l.ends) && errors.Is(err, io.EOF) {
			err = fmt.Errorf("%s was truncated while it was read", f.Name())
		}
		if n == len(p) || err != nil {
			return n, err
		}
	}
	return n, nil
}
