package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/pierrec/lz4/v4"
)

// unreservedBytes is how much is decompressed without a reservation. It covers the batches of
// producers with default settings.
const unreservedBytes = 1<<20 + 64<<10

var (
	// errLimit means that the decompressed records exceed the caller's limit.
	errLimit = errors.New("limit exceeded")
	// ErrNotReserved means that the caller of IterateReserved has refused the memory.
	ErrNotReserved = errors.New("batch: no memory was reserved to decompress it")
)

// unpacker decompresses the records of a batch. For more than unreservedBytes, it determines the
// size first, and then allocates the memory once.
type unpacker struct {
	maxBytes int
	reserve  func(bytes int) bool // may be nil
	reuse    *workspace           // may be nil; otherwise small results are valid only until its next use
	// strict refuses what Go's libraries can read and Kafka's Java client cannot.
	strict bool
}

// workspace is the memory for decompressing one batch of up to unreservedBytes.
type workspace struct {
	out  [unreservedBytes + 1]byte
	gzip gzip.Reader
}

var workspaces = sync.Pool{New: func() any { return new(workspace) }}

func (u unpacker) unpack(c codec, p []byte) (out []byte, err error) {
	switch c {
	case codecGzip:
		z, in := u.gzipReader(), new(bytes.Reader)
		out, err = u.stream(z, func() error { in.Reset(p); return z.Reset(in) })
		in.Reset(nil) // a pooled z must not keep p in memory
	case codecSnappy:
		out, err = u.snappy(p)
	case codecLZ4:
		if u.strict && !isKafkaLZ4(p) {
			return nil, fmt.Errorf("%w: lz4 data that is not a frame of independent blocks", ErrCorrupt)
		}
		z := lz4.NewReader(nil)
		out, err = u.stream(z, func() error { z.Reset(bytes.NewReader(p)); return nil })
		z.Reset(nil) // gives z's buffer back to the pool of package lz4
	case codecZstd:
		out, err = u.zstd(p)
	default:
		return nil, fmt.Errorf("%w: %v", ErrUnsupported, c)
	}
	switch {
	case errors.Is(err, ErrNotReserved):
		return nil, err
	case errors.Is(err, errLimit) || len(out) > u.maxBytes:
		return nil, fmt.Errorf("%w: %v needs more than %d bytes to decompress it", ErrTooLarge, c, u.maxBytes)
	case err != nil:
		return nil, fmt.Errorf("%w: %v: %w", ErrCorrupt, c, err)
	}
	return out, nil
}

// isKafkaLZ4 reports whether p starts with the only kind of lz4 frame that the Java client can read.
func isKafkaLZ4(p []byte) bool {
	const frameMagic, independentBlocks = "\x04\x22\x4d\x18", 0x20
	return len(p) > len(frameMagic) && bytes.HasPrefix(p, []byte(frameMagic)) && p[len(frameMagic)]&independentBlocks != 0
}

func (u unpacker) gzipReader() *gzip.Reader {
	if u.reuse != nil {
		return &u.reuse.gzip
	}
	return new(gzip.Reader)
}

func (u unpacker) allocate(n int) ([]byte, error) {
	if n <= unreservedBytes && u.reuse != nil {
		return u.reuse.out[:n], nil
	}
	if n > unreservedBytes && u.reserve != nil && !u.reserve(n) {
		return nil, ErrNotReserved
	}
	return make([]byte, n), nil
}

// stream reads all of r, whose format does not tell its size reliably. So a large stream is read
// twice, the first time only to count its bytes. rewind moves r to its start.
func (u unpacker) stream(r io.Reader, rewind func() error) ([]byte, error) {
	if err := rewind(); err != nil {
		return nil, err
	}
	limited := &io.LimitedReader{R: r, N: int64(u.maxBytes) + 1}
	out, err := u.readStart(limited)
	if err != nil || len(out) <= unreservedBytes {
		return out, err
	}
	more, err := io.Copy(io.Discard, limited)
	if err != nil {
		return nil, err
	}
	if limited.N == 0 {
		return nil, errLimit
	}
	if out, err = u.allocate(len(out) + int(more)); err != nil {
		return nil, err
	}
	if err := rewind(); err != nil {
		return nil, err
	}
	_, err = io.ReadFull(r, out)
	return out, err
}

// readStart reads r up to its end, but at most one byte more than unreservedBytes.
func (u unpacker) readStart(r io.Reader) ([]byte, error) {
	if u.reuse == nil {
		return io.ReadAll(io.LimitReader(r, unreservedBytes+1))
	}
	out := u.reuse.out[:]
	for n := 0; n < len(out); { // io.ReadFull would report a truncated stream like a short one
		read, err := r.Read(out[n:])
		if n += read; err == io.EOF {
			return out[:n], nil
		} else if err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (u unpacker) snappy(p []byte) ([]byte, error) {
	size := 0
	err := eachSnappyBlock(p, func(block []byte) error {
		n, err := snappy.DecodedLen(block)
		if size += n; size > u.maxBytes {
			return errLimit
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	out, err := u.allocate(size)
	if err != nil {
		return nil, err
	}
	rest, decode := out, snappy.Decode
	if u.strict {
		decode = snappy.DecodeStrict
	}
	return out, eachSnappyBlock(p, func(block []byte) error {
		decoded, err := decode(rest, block)
		rest = rest[len(decoded):]
		return err
	})
}

// Java clients wrap snappy data in the framing of the xerial library. That framing starts with
// xerialMagic and two version numbers. Blocks follow, and each block starts with its length. Other
// clients send a single block without framing.
const (
	xerialMagic       = "\x82SNAPPY\x00"
	xerialHeaderBytes = 16
)

func isXerial(p []byte) bool {
	return len(p) >= xerialHeaderBytes && bytes.HasPrefix(p, []byte(xerialMagic))
}

// eachSnappyBlock calls f for each block, until f returns an error.
func eachSnappyBlock(p []byte, f func(block []byte) error) error {
	if !isXerial(p) {
		return f(p)
	}
	for p = p[xerialHeaderBytes:]; len(p) > 0; {
		if len(p) < 4 || int64(binary.BigEndian.Uint32(p)) > int64(len(p)-4) {
			return io.ErrUnexpectedEOF
		}
		end := 4 + int(binary.BigEndian.Uint32(p))
		if err := f(p[4:end]); err != nil {
			return err
		}
		p = p[end:]
	}
	return nil
}
