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
	"reflect"
	"strings"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// Reader reads a backup. It is not safe for concurrent use.
type Reader struct {
	from     source
	info     *Info
	progress progress
	sums     bytes.Buffer        // checksums of the files read so far, in the format of SHA256SUMS
	first    map[string][]uint64 // from first.json: the first offset of each partition of each topic
	name     string              // name of the current message file
	lines    []byte              // the unread lines of the current message file
	buffer   bytes.Buffer
	file     io.Closer // the file or folder that the Reader has opened, or nil
}

// source returns the files of a backup in their order.
type source interface {
	// next returns io.EOF after the last file. The content is valid until the next call.
	next() (name string, content io.Reader, err error)
}

// Open opens the backup in a folder, a tar file or a tar.gz file. It verifies all checksums before it
// returns, so that nothing is restored from a damaged backup. The caller must close the Closer,
// which is the Reader.
func Open(name string) (*Reader, io.Closer, error) {
	st, err := os.Stat(name)
	if err != nil {
		return nil, nil, err
	}
	var f io.Closer
	var r *Reader
	if st.IsDir() {
		var root *os.Root
		if root, err = os.OpenRoot(name); err != nil {
			return nil, nil, err
		}
		f = root
		r, err = openFiles(func(name string) (io.ReadCloser, error) { return root.FS().Open(name) })
	} else {
		var file *os.File
		if file, err = os.Open(name); err != nil {
			return nil, nil, err
		}
		f = file
		r, err = openFile(file, st)
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	if r.file != nil { // the Reader uses a copy
		return r, r, f.Close()
	}
	r.file = f
	return r, r, nil
}

func openFile(f *os.File, st fs.FileInfo) (*Reader, error) {
	if st.Mode().IsRegular() {
		head := make([]byte, tarBlock)
		n, _ := f.ReadAt(head, 0) // the next read returns the error again
		if packed, _ := isPacked(head[:n]); !packed {
			return openArchive(f, st.Size())
		}
	}
	in, err := unpacked(f)
	if err != nil {
		return nil, err
	}
	return spool(in)
}

// opener opens a file of a backup.
type opener func(name string) (io.ReadCloser, error)

// openFiles reads the files that SHA256SUMS lists, and ignores all others.
func openFiles(open opener) (*Reader, error) {
	f, err := open(sumsName)
	if errors.Is(err, fs.ErrNotExist) {
		info, err := open(infoName)
		if err != nil {
			return nil, errNoBackup
		}
		return nil, errors.Join(errTruncated, info.Close())
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sums, err := readAll(f, maxInfoBytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", sumsName, err)
	}
	var names []string
	for line := range strings.Lines(tidy(sums)) {
		_, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "  ")
		if name == sumsName {
			return nil, fmt.Errorf("%s lists itself", sumsName)
		}
		names = append(names, name)
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("the backup is incomplete: %s is empty", sumsName)
	}
	names = append(names, sumsName)
	if err := check(&listSource{open: open, names: names}); err != nil {
		return nil, err
	}
	return newReader(&listSource{open: open, names: names})
}

// tidy returns SHA256SUMS as a Writer writes it. An editor or a transfer in text mode may have changed
// its white space, and sha256sum may mark names with an asterisk.
func tidy(sums []byte) string {
	var b strings.Builder
	for line := range strings.FieldsFuncSeq(strings.TrimPrefix(string(sums), "\uFEFF"), func(c rune) bool { return c == '\n' || c == '\r' }) {
		if sum, name, _ := strings.Cut(strings.TrimSpace(line), " "); sum != "" {
			b.WriteString(sum + "  " + strings.TrimLeft(name, " *") + "\n")
		}
	}
	return b.String()
}

// check verifies the checksums of all files.
func check(from source) error {
	var r Reader
	for {
		name, content, err := from.next()
		switch {
		case err != nil:
			return err
		case name == sumsName:
			sums, err := r.fill(content, maxInfoBytes)
			if err != nil {
				return fmt.Errorf("%s: %w", sumsName, err)
			}
			return r.compare(sums)
		}
		if err := r.sum(name, content); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
}

// NewReader reads a backup from a tar stream, which may be compressed with gzip. The caller must
// close the Reader.
//
// A stream that a Writer has written is read as it arrives, so its checksums cannot be verified in
// advance. If it is damaged, the Reader may return some messages before it returns the error. An
// archive from another program is first copied to a temporary file.
func NewReader(r io.Reader) (*Reader, error) {
	in, err := unpacked(r)
	if err != nil {
		return nil, err
	}
	head, _ := in.Peek(tarBlock) // the next read returns the error again
	switch h, err := tar.NewReader(bytes.NewReader(head)).Next(); {
	case errors.Is(err, tar.ErrHeader):
		return nil, errNoBackup
	case err == nil && isOurs(h):
		return newReader(&tarSource{tar.NewReader(in)})
	}
	return spool(in)
}

// Close closes the files that the Reader has opened.
func (r *Reader) Close() error {
	if r.file == nil {
		return nil
	}
	return r.file.Close()
}

func newReader(from source) (*Reader, error) {
	r := &Reader{from: from}
	name, content, err := from.next()
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("this is not a backup: %w", err)
	}
	if name != infoName {
		return nil, fmt.Errorf("this is not a backup: its first file is %q, not %s", name, infoName)
	}
	text, err := r.read(name, content, maxInfoBytes)
	if err != nil {
		return nil, err
	}
	if r.info, err = parseInfo(text); err != nil {
		return nil, err
	}
	r.progress = newProgress(r.info)
	return r, nil
}

// Info returns the description of the backup. It must not be changed.
func (r *Reader) Info() *Info { return r.info }

// Next returns the next message. The messages of a partition are returned in order. A partition's
// offsets may have a gap, either between two messages or between the last message and Topic.Next.
// Such a gap means that all of the partition's messages up to the end of the gap expired during the
// backup. Only in a topic with Gaps, it can also come from compaction: see Gap in wire.Message. Next
// returns io.EOF only if the backup is complete and undamaged. It fails at a batch that Split refuses.
func (r *Reader) Next() (*wire.Message, error) {
	m, _, err := r.line()
	for err == nil && isGap(m) {
		m, _, err = r.line()
	}
	if err == nil && m.Records > 0 {
		return nil, fmt.Errorf("%s: offsets %d to %d cannot be read as single messages", r.name, m.Offset, m.End()-1)
	}
	return m, err
}

// All yields what Next would return up to io.EOF, but with each compressed batch in place of its
// messages. If compaction has removed a partition's last messages, it yields their offsets as a batch
// without a Value. It has the type Messages.
func (r *Reader) All(yield func(*wire.Message, error) bool) {
	for {
		if m, err := r.nextStored(); errors.Is(err, io.EOF) || !yield(m, err) || err != nil {
			return
		}
	}
}

func (r *Reader) nextStored() (*wire.Message, error) {
	m, stored, err := r.line()
	if err != nil || stored == nil || m.Records > 0 {
		return m, err
	}
	b, end := asBatch(m, stored), m.End()
	mismatch := func() error {
		return fmt.Errorf("%s: the batch at offset %d does not match its messages", r.name, b.Offset)
	}
	for range stored.Count() - 1 { // the other messages of the batch
		m, _, err := r.line()
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		if err != nil || m.Topic != b.Topic || m.Partition != b.Partition || m.Offset-m.Gap != end || m.Records > 0 {
			return nil, mismatch()
		}
		end = m.End()
	}
	// If compaction has removed the first records, the batch begins in the gap before its first line.
	removed := b.End() - end
	if end > b.End() || removed > b.Gap {
		return nil, mismatch()
	}
	b.Offset, b.Gap = b.Offset-removed, b.Gap-removed
	return b, nil
}

// line reads the next line; see parseLine.
func (r *Reader) line() (_ *wire.Message, stored batch.Batch, _ error) {
	for len(r.lines) == 0 {
		if err := r.nextFile(); err != nil {
			return nil, nil, err
		}
	}
	line, rest, _ := bytes.Cut(r.lines, []byte("\n"))
	r.lines = rest
	m, stored, err := parseLine(line)
	if err == nil {
		if at, err := r.progress.at(m.Topic, m.Partition); err == nil && at.begun && m.Offset-m.Gap > at.next {
			at.expire(m.Offset - m.Gap) // Reader.complete checks this against first.json
		}
		err = r.progress.add(m)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", r.name, err)
	}
	return m, stored, nil
}

// nextFile reads the next file of the backup. It decompresses a message file completely before any
// message is parsed, so that Next returns no message from a damaged file.
func (r *Reader) nextFile() error {
	name, content, err := r.from.next()
	switch {
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return errTruncated
	case err != nil:
		return err
	case name == sumsName:
		return r.end(content)
	case name == firstName:
		text, err := r.read(name, content, maxInfoBytes)
		if err == nil {
			err = json.Unmarshal(text, &r.first)
		}
		return err
	case !strings.HasPrefix(name, messagesFolder):
		return fmt.Errorf("%q does not belong to a backup", name)
	}
	sum := sha256.New()
	content = io.TeeReader(content, sum)
	z, err := gzip.NewReader(content)
	if err == nil {
		r.lines, err = r.fill(z, fileBytes+maxLine+1)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, content)
	}
	if err != nil {
		return fmt.Errorf("%s is damaged or truncated: %w", name, err)
	}
	r.name = name
	fmt.Fprintf(&r.sums, "%x  %s\n", sum.Sum(nil), name)
	return nil
}

// end checks that the backup is complete.
func (r *Reader) end(content io.Reader) error {
	sums, err := r.fill(content, maxInfoBytes)
	if err == nil {
		err = r.compare(sums)
	}
	if err == nil {
		err = r.complete()
	}
	if err != nil {
		return err
	}
	if _, _, err := r.from.next(); !errors.Is(err, io.EOF) { // this call also consumes the end marker of a tar stream
		return fmt.Errorf("there is data after %s", sumsName)
	}
	return io.EOF
}

// complete checks that the messages that were read match the first offsets in first.json.
func (r *Reader) complete() error {
	for topic, all := range r.progress {
		for i, first := range r.first[topic] {
			if i < len(all) && first > all[i].next {
				all[i].expire(first)
			}
		}
	}
	first, err := r.progress.complete()
	if err == nil && !reflect.DeepEqual(first, r.first) {
		err = fmt.Errorf("%s does not match the messages", firstName)
	}
	return err
}

// compare compares the checksums of the files that were read with SHA256SUMS.
func (r *Reader) compare(sums []byte) error {
	listed := tidy(sums)
	if listed == r.sums.String() {
		return nil
	}
	got := strings.Split(r.sums.String(), "\n")
	for i, want := range strings.Split(listed, "\n") {
		if i >= len(got) || got[i] != want {
			_, name, _ := strings.Cut(want, "  ")
			return fmt.Errorf("%s is damaged: its checksum is not the one in %s", name, sumsName)
		}
	}
	return fmt.Errorf("%s does not list all files", sumsName)
}

// sum adds the checksum of a file to sums.
func (r *Reader) sum(name string, content io.Reader) error {
	sum := sha256.New()
	_, err := io.Copy(sum, content)
	fmt.Fprintf(&r.sums, "%x  %s\n", sum.Sum(nil), name)
	return err
}

// read returns the content of a file, and adds its checksum to sums.
func (r *Reader) read(name string, content io.Reader, most int) ([]byte, error) {
	text, err := readAll(content, most)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return text, r.sum(name, bytes.NewReader(text))
}

// fill reads all of content into r.buffer and returns the bytes. The parameter most is a limit:
// fill fails if content has more bytes than that. The buffer grows as data arrives, so a high limit
// costs no memory.
func (r *Reader) fill(content io.Reader, most int) ([]byte, error) {
	r.buffer.Reset()
	n, err := r.buffer.ReadFrom(io.LimitReader(content, int64(most)+1))
	if err == nil && n > int64(most) {
		err = fmt.Errorf("it has more than %d bytes", most)
	}
	return r.buffer.Bytes(), err
}

func readAll(content io.Reader, most int) ([]byte, error) {
	return new(Reader).fill(content, most)
}

// listSource reads the files with the given names.
type listSource struct {
	open    opener
	names   []string
	current io.Closer
}

func (s *listSource) next() (string, io.Reader, error) {
	if s.current != nil {
		s.current.Close()
		s.current = nil
	}
	if len(s.names) == 0 {
		return "", nil, io.EOF
	}
	name := s.names[0]
	s.names = s.names[1:]
	f, err := s.open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil, fmt.Errorf("the backup is incomplete: %s lists %q, which is missing", sumsName, name)
	}
	if err != nil {
		return "", nil, err
	}
	s.current = f
	return name, f, nil
}

// tarSource reads files from a stream.
type tarSource struct{ *tar.Reader }

func (s *tarSource) next() (string, io.Reader, error) {
	h, err := s.Next()
	if err != nil {
		return "", nil, err
	}
	return path.Clean(h.Name), s.Reader, nil
}
