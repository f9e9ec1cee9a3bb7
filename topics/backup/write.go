package backup

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// Writer writes a backup, which is complete only after Close. It is not safe for concurrent use.
type Writer struct {
	to       target
	sums     bytes.Buffer // checksums of the files written so far; Close writes them to SHA256SUMS
	progress progress
	bytes    int64             // total size of the files written so far
	folders  map[string]string // the folder of each topic's messages

	// lines buffers the messages of the current file, all from one partition. name is that file's
	// name.
	lines []byte
	name  string
	topic string
	part  int
	// compressing lists the message files that are being compressed or are waiting to be written,
	// oldest first.
	compressing []*file
}

// file is a message file of the backup while it is being compressed.
type file struct {
	name  string
	data  bytes.Buffer
	donec chan struct{}
}

// target is where the files go.
type target interface {
	put(name string, data []byte) error
	close() error
}

// Create writes a backup into a folder, which must be empty or not exist. Files such as lost+found
// and .DS_Store do not count.
func Create(folder string, info *Info) (*Writer, error) {
	entries, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if !dataroot.Empty(entries) {
		return nil, fmt.Errorf("%s is not empty: choose another folder, or remove it", folder)
	}
	return newWriter(&folderTarget{root: folder, folders: map[string]bool{}}, info)
}

// NewWriter writes a backup as a tar stream. It does not close w.
func NewWriter(w io.Writer, info *Info) (*Writer, error) {
	return newWriter(&tarTarget{tar.NewWriter(w), info.Time}, info)
}

func newWriter(to target, info *Info) (*Writer, error) {
	info.Version = version
	if slices.ContainsFunc(info.Topics, func(t Topic) bool { return t.Gaps || t.Object.Spec.Compacted() }) {
		info.Version = gapsVersion
	}
	text, err := json.MarshalIndent(info, "", "  ")
	if err != nil {
		return nil, err
	}
	if _, err := parseInfo(text); err != nil {
		return nil, fmt.Errorf("the backup could not be restored: %w", err)
	}
	w := &Writer{to: to, progress: newProgress(info), folders: topicFolders(info.Topics)}
	return w, w.put(infoName, append(text, '\n'))
}

// topicFolders returns the folder of each topic. It is normally named after the topic. Some file
// systems ignore case, or dots at the end of a name, so the second topic whose name differs only in
// that way gets the suffix +2, and so on. No topic has a plus sign in its name.
func topicFolders(topics []Topic) map[string]string {
	folders, similar := map[string]string{}, map[string]int{}
	for i := range topics {
		name := topics[i].Object.Name
		key := strings.TrimRight(strings.ToLower(name), ".")
		folders[name] = name
		if similar[key]++; similar[key] > 1 {
			folders[name] = fmt.Sprintf("%s+%d", name, similar[key])
		}
	}
	return folders
}

// put writes a file and records its checksum.
func (w *Writer) put(name string, data []byte) error {
	fmt.Fprintf(&w.sums, "%x  %s\n", sha256.Sum256(data), name)
	w.bytes += int64(len(data))
	return w.to.put(name, data)
}

// Expired records that all messages of a partition below offset first have expired, including any
// that were already added. The partition's next message must have offset first, unless the topic has
// Gaps.
func (w *Writer) Expired(topic string, part int, first uint64) error {
	at, err := w.progress.at(topic, part)
	if err == nil {
		at.expire(first)
		err = w.endFile()
	}
	return err
}

// Add writes a message or a batch (see Records in wire.Message). The messages of a partition must be
// in order. They must be consecutive, unless the topic has Gaps: then the offsets since the previous
// message or call of Expired are recorded as compacted.
func (w *Writer) Add(m *wire.Message) error {
	if m.Records > 0 {
		return w.addBatch(m)
	}
	if n := m.Bytes() - len(m.ID); n > batch.MaxRecordBytes {
		return fmt.Errorf("%s/%d: the message at offset %d has %d bytes, and could be restored only with its batch: upgrade all nodes", m.Topic, m.Partition, m.Offset, n)
	}
	return w.addLine(m, nil)
}

// Reached records that all messages of a partition below offset next were added. It is needed for a
// topic with Gaps, because compaction may have removed the last ones.
func (w *Writer) Reached(topic string, part int, next uint64) error {
	at, err := w.progress.at(topic, part)
	if err != nil || at.next >= next {
		return err
	}
	end := wire.Message{Topic: topic, Partition: part, Offset: next, Stamp: wire.Stamp{TS: max(at.ts, 1)}, Gap: next - at.next}
	return w.addLine(gapBefore(&end), nil)
}

func (w *Writer) addLine(line *wire.Message, stored batch.Batch) error {
	m := new(*line)
	if at, err := w.progress.at(m.Topic, m.Partition); err == nil && at.gaps && at.begun {
		m.Gap = m.Offset - min(at.next, m.Offset)
	}
	if err := w.progress.add(m); err != nil {
		return err
	}
	if len(w.lines) >= fileBytes || m.Topic != w.topic || m.Partition != w.part {
		if err := w.endFile(); err != nil {
			return err
		}
	}
	if len(w.lines) == 0 {
		w.topic, w.part = m.Topic, m.Partition
		w.name = fmt.Sprintf("%s%s/%d/%020d.jsonl.gz", messagesFolder, w.folders[m.Topic], m.Partition, m.Offset)
	}
	w.lines = append(appendLine(w.lines, m, stored), '\n')
	return nil
}

// endFile ends the current message file, and starts to compress it in another goroutine. If too
// many files are then in w.compressing, endFile waits for the oldest ones and writes them.
func (w *Writer) endFile() error {
	if len(w.lines) == 0 {
		return nil
	}
	f, lines := &file{name: w.name, donec: make(chan struct{})}, w.lines
	go func() {
		defer close(f.donec)
		z, _ := gzip.NewWriterLevel(&f.data, gzip.BestSpeed) // fails only for an invalid level
		_, _ = z.Write(lines)                                // writing to memory cannot fail
		_ = z.Close()
	}()
	w.lines = nil
	w.compressing = append(w.compressing, f)
	return w.write(min(runtime.GOMAXPROCS(0), maxCompressing))
}

// write takes files from w.compressing, oldest first, waits until each is compressed, and writes
// it. The parameter most is the number of files that may remain in w.compressing.
func (w *Writer) write(most int) error {
	for len(w.compressing) > most {
		f := w.compressing[0]
		w.compressing = w.compressing[1:]
		<-f.donec
		if err := w.put(f.name, f.data.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

// Close completes the backup, and returns the size of its files. It returns an error if messages
// are missing.
func (w *Writer) Close() (bytes int64, err error) {
	first, err := w.progress.complete()
	if err != nil {
		return 0, err
	}
	text, err := json.Marshal(first)
	if err := errors.Join(err, w.endFile(), w.write(0)); err != nil {
		return 0, err
	}
	if err := w.put(firstName, append(text, '\n')); err != nil {
		return 0, err
	}
	if err := w.to.put(sumsName, w.sums.Bytes()); err != nil {
		return 0, err
	}
	return w.bytes + int64(w.sums.Len()), w.to.close()
}

// folderTarget writes files to a disk.
type folderTarget struct {
	root    string
	folders map[string]bool // the folders to sync because they have new files; paths are relative to root
}

func (t *folderTarget) put(name string, data []byte) error {
	if name == sumsName { // SHA256SUMS marks the backup as complete, so sync the other files first
		if err := t.sync(); err != nil {
			return err
		}
	}
	full := filepath.Join(t.root, filepath.FromSlash(name))
	if err := os.MkdirAll(filepath.Dir(full), 0o700); err != nil {
		return err
	}
	for dir := path.Dir(name); !t.folders[dir]; dir = path.Dir(dir) {
		t.folders[dir] = true
	}
	f, err := os.OpenFile(full+".part", os.O_WRONLY|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(full+".part", full)
}

// sync makes the names of all files durable.
func (t *folderTarget) sync() error {
	for dir := range t.folders {
		f, err := os.Open(filepath.Join(t.root, filepath.FromSlash(dir)))
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (t *folderTarget) close() error { return t.sync() }

// tarTarget writes files into a stream.
type tarTarget struct {
	*tar.Writer
	time time.Time
}

func (t *tarTarget) put(name string, data []byte) error {
	err := t.WriteHeader(&tar.Header{Name: name, Mode: fileMode, Size: int64(len(data)), ModTime: t.time})
	if err != nil {
		return err
	}
	_, err = t.Write(data)
	return err
}

func (t *tarTarget) close() error { return t.Close() }
