package member

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"
)

// diskUse records the free space of a disk over the last day, to forecast when the disk will be
// full. Because it measures free space, the forecast includes other nodes and programs that use the
// same disk.
type diskUse struct {
	samples []freeSpace
}

type freeSpace struct {
	at    time.Duration // on the monotonic clock
	bytes uint64
}

const (
	diskInterval = 5 * time.Minute
	diskSamples  = 24 * 60 / 5
	// diskWindow is the minimum history needed for a forecast.
	diskWindow = time.Hour
	// diskAhead limits how far a forecast looks ahead, as a multiple of the history it is based on.
	diskAhead = 8
)

// add records the free space, and returns the time until the disk is full at the current rate of
// growth. It returns 0 if usage is not growing, or if the history is too short to look that far
// ahead.
func (d *diskUse) add(now freeSpace) time.Duration {
	if n := len(d.samples); n == 0 || now.at-d.samples[n-1].at >= diskInterval {
		d.samples = append(d.samples[max(0, n-diskSamples):], now)
	}
	for i := len(d.samples) - 1; i >= 0; i-- {
		before := d.samples[i]
		back := now.at - before.at
		if back < diskWindow || before.bytes <= now.bytes {
			continue
		}
		left := float64(now.bytes) / float64(before.bytes-now.bytes) * float64(back)
		if left <= diskAhead*float64(back) {
			return max(time.Duration(left), time.Second)
		}
	}
	return 0
}

// folderSize tracks the size of a folder. Measuring it takes a system call for each file, so it is
// done when the free space of the disk has changed, and otherwise only rarely.
type folderSize struct {
	dir string
	// The results of the last measurement, and the free space just before it.
	bytes uint64
	files int
	free  uint64
	age   int // the number of calls of sample since the last measurement
}

const (
	// folderSamples is the maximum number of samples between measurements.
	folderSamples = 30
	// filesPerSample limits how often a folder with many files is measured. For example, with
	// 3*filesPerSample files, the three samples after a measurement reuse its result.
	filesPerSample = 250
)

// sample returns the size of the folder. free is the current free space of its disk.
func (f *folderSize) sample(free uint64) uint64 {
	f.age++
	changed := free != f.free && f.age > f.files/filesPerSample
	if changed || f.files == 0 || f.age >= folderSamples {
		f.bytes, f.files = folderBytes(f.dir)
		f.free, f.age = free, 0
	}
	return f.bytes
}

// folderBytes returns the total size and the number of the files in a folder. Both are 0 if the
// folder cannot be read.
func folderBytes(dir string) (all uint64, files int) {
	err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				all += uint64(info.Size())
				files++
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed in the meantime
		}
		return err
	})
	if err != nil {
		return 0, 0
	}
	return all, files
}
