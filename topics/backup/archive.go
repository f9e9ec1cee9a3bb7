package backup

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
)

// tarBlock is the size of a tar header.
const tarBlock = 512

// archive is an index of a tar file. It reads the files in any order, because programs that pack a
// backup's folder do not keep the order in which the files were written.
type archive struct {
	tar   io.ReaderAt
	files map[string]extent // by cleaned name
	root  string            // the folder in the archive that has the backup
}

// extent is the position of a file's content in a tar file.
type extent struct{ at, size int64 }

// openArchive reads the backup in a tar file, after it has verified all checksums.
func openArchive(f io.ReaderAt, size int64) (*Reader, error) {
	a := &archive{tar: f, files: map[string]extent{}}
	if err := a.index(io.NewSectionReader(f, 0, size)); err != nil {
		return nil, err
	}
	return openFiles(a.open)
}

func (a *archive) index(f *io.SectionReader) error {
	in := tar.NewReader(f)
	for indexBytes := 0; ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) && f.Size()%tarBlock != 0 { // package tar accepts an end inside the padding of a file
			err = io.ErrUnexpectedEOF
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case indexBytes == 0 && (errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF)):
			return errNoBackup
		case errors.Is(err, io.ErrUnexpectedEOF) && a.root != "":
			return nil // openFiles reports what is missing
		case err != nil:
			return fmt.Errorf("the archive is damaged or truncated: %w", err)
		}
		if indexBytes += 64 + len(h.Name); indexBytes > maxInfoBytes {
			return errors.New("the archive has too many files")
		}
		at, _ := f.Seek(0, io.SeekCurrent) // cannot fail
		file, ok := extent{at, h.Size}, h.Typeflag == tar.TypeReg && h.Size <= f.Size()-at
		if h.Typeflag == tar.TypeLink {
			file, ok = a.files[path.Clean(h.Linkname)]
		}
		if !ok {
			continue
		}
		name := path.Clean(h.Name)
		a.files[name] = file
		if dir := path.Dir(name); path.Base(name) == infoName {
			if a.root != "" && a.root != dir {
				return fmt.Errorf("the archive has several backups, in %q and %q: extract it, and restore one folder", a.root, dir)
			}
			a.root = dir
		}
	}
}

func (a *archive) open(name string) (io.ReadCloser, error) {
	file, ok := a.files[path.Join(a.root, name)]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(io.NewSectionReader(a.tar, file.at, file.size)), nil
}

const gzipMagic = "\x1f\x8b"

// otherFormats has the first bytes of archives that cannot be read, by the program that unpacks them.
var otherFormats = map[string]string{"unzip": "PK\x03\x04", "xz": "\xfd7zXZ\x00", "zstd": "\x28\xb5\x2f\xfd", "bzip2": "BZh91AY"}

// isPacked reports whether an input that begins with head is compressed. The error names a format
// that is not supported.
func isPacked(head []byte) (bool, error) {
	for program, magic := range otherFormats {
		if bytes.HasPrefix(head, []byte(magic)) {
			return true, fmt.Errorf("only tar and tar.gz are supported: unpack the backup with %s first", program)
		}
	}
	return bytes.HasPrefix(head, []byte(gzipMagic)), nil
}

// unpacked returns the tar stream in r, which may be compressed with gzip.
func unpacked(r io.Reader) (*bufio.Reader, error) {
	in := bufio.NewReader(r)
	head, _ := in.Peek(tarBlock) // the next read returns the error again
	if packed, err := isPacked(head); !packed || err != nil {
		return in, err
	}
	z, err := gzip.NewReader(in)
	if err != nil {
		return nil, fmt.Errorf("the archive is damaged or truncated: %w", err)
	}
	return bufio.NewReader(z), nil
}

// isOurs reports whether a tar stream comes from a Writer, and so has its files in order. Other
// programs begin with another file, name the file's owner, or use another variant of the format.
func isOurs(h *tar.Header) bool {
	return h.Name == infoName && h.Format == tar.FormatUSTAR && h.Mode == fileMode && h.Uid == 0 && h.Uname == ""
}

// spool copies a tar stream to a temporary file, and reads the backup from there. The file has no
// name, so nothing remains of it when the Reader is closed or the process exits.
func spool(in io.Reader) (*Reader, error) {
	f, err := os.CreateTemp("", "wiber-backup-")
	if err != nil {
		return nil, fmt.Errorf("create a temporary file for the archive: %w; %s", err, spoolAdvice)
	}
	var size int64
	if err = os.Remove(f.Name()); err == nil {
		size, err = io.Copy(struct{ io.Writer }{f}, in) // hides ReadFrom, which reports errors of in as those of f
	}
	var r *Reader
	var failed *fs.PathError
	switch {
	case err == nil:
		r, err = openArchive(f, size)
	case errors.As(err, &failed) && failed.Path == f.Name():
		err = fmt.Errorf("copy the archive to a temporary file: %w; %s", err, spoolAdvice)
	default:
		err = fmt.Errorf("the archive is damaged or truncated: %w", err)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r.file = f
	return r, nil
}

const spoolAdvice = "set TMPDIR to another folder, or extract the archive and restore its folder"
