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

// unpack decompresses the records of a batch. It fails if the result would be larger than maxBytes.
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
		z.Reset(nil) // gives z's buffer back to the pool of package lz4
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

// readAll reads r to its end, but at most maxBytes+1 bytes. The extra byte lets the caller see that
// the limit is exceeded.
func readAll(r io.Reader, maxBytes int) ([]byte, error) {
	return io.ReadAll(io.LimitReader(r, int64(maxBytes)+1))
}

// Java clients wrap snappy data in the framing of the xerial library. That framing starts with
// xerialMagic and two version numbers. Blocks follow, and each block starts with its length. Other
// clients send a single block without framing.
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

// zstdDecoder is a zstd decoder together with its limit, which is the maximum size of both its
// output and its window.
type zstdDecoder struct {
	*zstd.Decoder
	limit int
}

var zstdDecoders sync.Pool // holds *zstdDecoder values for reuse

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
	out, err := d.DecodeAll(p, nil) // DecodeAll uses its output as the window, which saves a buffer
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, zstd.ErrWindowSizeExceeded) {
		return nil, errLimit
	}
	return out, err
}
