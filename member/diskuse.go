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
	// diskWindow is the shortest period of samples that a forecast may be based on.
	diskWindow = time.Hour
	// diskAhead limits how far a forecast looks ahead. A forecast that is based on one hour of
	// samples looks at most diskAhead hours ahead, and so on in proportion.
	diskAhead = 8
)

// add records the free space, and returns the time until the disk is full at the current rate of
// growth. It returns 0 if the free space is not shrinking, or if the samples cover too short a
// period for such a forecast (see diskWindow and diskAhead).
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

// folderSize tracks the size of a folder. Measuring the size takes a system call for each file. So
// the folder is measured when the free space of the disk has changed, and only rarely while the
// free space stays the same.
type folderSize struct {
	dir string
	// bytes and files are the results of the last measurement. free is the free space of the disk
	// just before that measurement.
	bytes uint64
	files int
	free  uint64
	age   int // the number of calls of sample since the last measurement
}

const (
	// folderSamples is the maximum number of calls of sample from one measurement to the next.
	folderSamples = 30
	// filesPerSample limits how often a folder with many files is measured. For example, if the
	// folder has 3*filesPerSample files, the three calls of sample after a measurement return the
	// result of that measurement.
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
