package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// errLimit means that the decompressed records exceed the caller's limit.
var errLimit = errors.New("limit exceeded")

// unpack decompresses the records of a batch to at most maxBytes.
func unpack(c codec, p []byte, maxBytes int) (out []byte, err error) {
	switch c {
	case codecGzip:
		var z *gzip.Reader
		if z, err = gzip.NewReader(bytes.NewReader(p)); err == nil {
			out, err = readAll(z, maxBytes)
		}
	case codecSnappy:
		out, err = unpackSnappy(p, maxBytes)
	case codecLZ4:
		z := lz4.NewReader(bytes.NewReader(p))
		out, err = readAll(z, maxBytes)
		z.Reset(nil) // returns its buffer to the pool of package lz4
	case codecZstd:
		out, err = unpackZstd(p, maxBytes)
	default:
		return nil, fmt.Errorf("%w: %v", ErrUnsupported, c)
	}
	switch {
	case errors.Is(err, errLimit) || len(out) > maxBytes:
		return nil, fmt.Errorf("%w: %v needs more than %d bytes to decompress it", ErrTooLarge, c, maxBytes)
	case err != nil:
		return nil, fmt.Errorf("%w: %v: %w", ErrCorrupt, c, err)
	}
	return out, nil
}

// readAll stops after maxBytes+1 bytes.
func readAll(r io.Reader, maxBytes int) ([]byte, error) {
	return io.ReadAll(io.LimitReader(r, int64(maxBytes)+1))
}

// Java clients wrap snappy in the xerial framing: xerialMagic and two version numbers, followed by
// blocks that each start with their length. Other clients send a single block without framing.
const (
	xerialMagic       = "\x82SNAPPY\x00"
	xerialHeaderBytes = 16
)

func unpackSnappy(p []byte, maxBytes int) (out []byte, err error) {
	if len(p) < xerialHeaderBytes || !bytes.HasPrefix(p, []byte(xerialMagic)) {
		return appendSnappyBlock(nil, p, maxBytes)
	}
	for p = p[xerialHeaderBytes:]; len(p) > 0 && err == nil; {
		if len(p) < 4 || int64(binary.BigEndian.Uint32(p)) > int64(len(p)-4) {
			return nil, io.ErrUnexpectedEOF
		}
		end := 4 + int(binary.BigEndian.Uint32(p))
		out, err = appendSnappyBlock(out, p[4:end], maxBytes)
		p = p[end:]
	}
	return out, err
}

func appendSnappyBlock(dst, block []byte, maxBytes int) ([]byte, error) {
	n, err := snappy.DecodedLen(block)
	if err != nil {
		return nil, err
	}
	if n > maxBytes-len(dst) {
		return nil, errLimit
	}
	at := len(dst)
	dst = slices.Grow(dst, n)[:at+n]
	_, err = snappy.Decode(dst[at:], block)
	return dst, err
}

// zstdWindow is the window size that every decoder should support (RFC 8878).
const zstdWindow = 8 << 20

// zstdDecoder is a decoder whose output and window are limited to the same size.
type zstdDecoder struct {
	*zstd.Decoder
	limit int
}

var zstdDecoders sync.Pool // of *zstdDecoder

func unpackZstd(p []byte, maxBytes int) ([]byte, error) {
	limit := max(maxBytes, zstdWindow)
	d, _ := zstdDecoders.Get().(*zstdDecoder)
	if d == nil || d.limit != limit {
		z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(uint64(limit)), zstd.WithDecoderMaxWindow(uint64(limit)))
		if err != nil {
			return nil, err
		}
		d = &zstdDecoder{z, limit}
	}
	defer zstdDecoders.Put(d)
	out, err := d.DecodeAll(p, nil) // needs no buffer for the window: it uses the output for that
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, zstd.ErrWindowSizeExceeded) {
		return nil, errLimit
	}
	return out, err
}
