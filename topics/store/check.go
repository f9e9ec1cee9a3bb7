package store

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"github.com/wiber/wiber/raftnode/vfs"
)

// Files returns the state files of all groups.
func (s *State) Files() []File {
	var files []File
	for _, m := range s.manifests {
		files = append(files, m.Files...)
	}
	return files
}

// Check reads part of a state file from the device and verifies its checksums. It starts at from,
// which must be 0 or the result of a previous Check, and reads at least n bytes unless the file
// ends first. It returns the offset at which to continue, or File.Size when the whole file is
// checked. If the file is damaged or missing, the error is a *CorruptError.
func (s *State) Check(file File, from, n int64) (next int64, err error) {
	var group, sequence uint64
	if _, err := fmt.Sscanf(file.Name, "g%d-%x"+stateSuffix, &group, &sequence); err != nil {
		return from, fmt.Errorf("check %s: %w", file.Name, err)
	}
	path := vfs.Join(s.dir, file.Name)
	c := checker{file: file, off: from}
	f, err := s.fs.OpenDirect(path)
	if err == nil {
		defer f.Close()
		err = c.run(f, group, sequence, n)
	}
	switch {
	case err == nil:
		return c.off, nil
	case errors.Is(err, fs.ErrNotExist):
		err = errors.New("the file is missing")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("it is truncated")
	case !errors.Is(err, errDamaged) && !errors.Is(err, syscall.EIO):
		return c.off, fmt.Errorf("check %s: %w", path, err)
	}
	return c.off, &CorruptError{Group: group, File: path, Offset: c.off, Err: err}
}

// errDamaged means that a state file has a block with a wrong checksum.
var errDamaged = errors.New("the checksum of a block is wrong")

// checker verifies the blocks of a state file, starting at position off.
type checker struct {
	file File
	off  int64
	buf  []byte
}

func (c *checker) run(f io.ReaderAt, group, sequence uint64, n int64) error {
	rest := c.file.Size - c.off
	r := bufio.NewReaderSize(io.NewSectionReader(f, c.off, rest), int(min(rest, 256<<10)))
	end := min(c.off+n, c.file.Size)
	if c.off == 0 {
		head := make([]byte, headerBytes)
		if _, err := io.ReadFull(r, head); err != nil {
			return err
		}
		version := cmp.Or(c.file.Version, firstVersion)
		if c.file.Version == 0 && head[len(fileMagic)] == oldestVersion {
			version = oldestVersion // the manifest does not tell these two apart
		}
		if !bytes.Equal(head, fileHeader(version, group, sequence)) {
			return errDamaged
		}
		c.off = headerBytes
	}
	for c.off < end {
		if err := c.block(r); err != nil {
			return err
		}
	}
	return nil
}

// block verifies the next block.
func (c *checker) block(r io.Reader) error {
	var head [blockHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	n, sum := int64(binary.LittleEndian.Uint32(head[:])), binary.LittleEndian.Uint32(head[4:])
	last := n == 0
	if last {
		n = endBytes - blockHead
	}
	next := c.off + blockHead + n
	if n > maxBlockBytes || next > c.file.Size || last != (next == c.file.Size) {
		return errDamaged
	}
	c.buf = slices.Grow(c.buf[:0], int(n))[:n]
	if _, err := io.ReadFull(r, c.buf); err != nil {
		return err
	}
	if last {
		if sum != 0 || binary.LittleEndian.Uint64(c.buf) != c.file.Records {
			return errDamaged
		}
	} else if crc32.Checksum(c.buf, castagnoli) != sum {
		return errDamaged
	}
	c.off = next
	return nil
}
