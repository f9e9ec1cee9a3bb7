package batch

import (
	"bytes"
	"errors"
	"io"
	"math/bits"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// RFC 8878 describes the format.
const (
	zstdBlockBytes = 128 << 10 // the most that one block decompresses to
	zstdAtWindow   = 5         // the position of Window_Descriptor in a frame
	// The limit of a decoder is a power of two between these, so that a frame can state it as its
	// window.
	zstdLeastLog, zstdMostLog = 23, 30
)

// zstdDecoder is a zstd decoder together with its limit, which is the maximum size of both its
// output and its window.
type zstdDecoder struct {
	*zstd.Decoder
	limit int
}

var zstdDecoders sync.Pool // holds *zstdDecoder values for reuse

func (u unpacker) zstd(p []byte) (out []byte, err error) {
	log := min(max(bits.Len(uint(u.maxBytes-1)), zstdLeastLog), zstdMostLog)
	limit := 1 << log
	p, most, err := scanZstd(p, log, u.maxBytes)
	if err != nil {
		return nil, err
	}
	if most > unreservedBytes {
		// The decoder checks its limit only after it has written a block.
		if out, err = u.allocate(min(most, limit) + 2*zstdBlockBytes); err != nil {
			return nil, err
		}
	} else if u.reuse != nil {
		out = u.reuse.out[:]
	}
	d, _ := zstdDecoders.Get().(*zstdDecoder)
	if d == nil || d.limit != limit {
		z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(uint64(limit)), zstd.WithDecoderMaxWindow(uint64(limit)))
		if err != nil {
			return nil, err
		}
		d = &zstdDecoder{z, limit}
	}
	defer zstdDecoders.Put(d)
	out, err = d.DecodeAll(p, out[:0]) // DecodeAll uses its output as the window, which saves a buffer
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return nil, errLimit
	}
	return out, err
}

// scanZstd reads the headers of frames and blocks, and returns the most that p can decompress to.
// That is close to the real size unless a frame states no size and has small blocks.
//
// It also returns p, or a copy in which no window exceeds 1<<log bytes. A streaming encoder states
// the window of its level, such as 128 MiB, even for one byte. A smaller window changes nothing as
// long as the output fits into it.
func scanZstd(p []byte, log, maxBytes int) (frames []byte, most int, err error) {
	frames = p
	for rest := p; len(rest) > 0; {
		var h zstd.Header
		if err := h.Decode(rest); err != nil {
			return nil, 0, err
		}
		length, size := h.HeaderSize+int(h.SkippableSize), 0
		if !h.Skippable {
			if h.HasFCS && h.FrameContentSize > uint64(maxBytes) {
				return nil, 0, errLimit
			}
			length, size = scanZstdFrame(rest, &h)
		}
		if length > len(rest) {
			return nil, 0, io.ErrUnexpectedEOF
		}
		if h.WindowSize > 1<<log {
			if &frames[0] == &p[0] {
				frames = bytes.Clone(p)
			}
			frames[len(p)-len(rest)+zstdAtWindow] = byte(log-10) << 3
		}
		rest, most = rest[length:], most+size
	}
	return frames, most, nil
}

// scanZstdFrame returns the length of the frame at the start of p, and the most that it can
// decompress to. The length exceeds len(p) if the frame is truncated.
func scanZstdFrame(p []byte, h *zstd.Header) (length, most int) {
	const raw, repeated, blockHeader = 0, 1, 3
	length = h.HeaderSize
	for last := false; !last; {
		if length+blockHeader > len(p) {
			return length + blockHeader, 0
		}
		header := int(p[length]) | int(p[length+1])<<8 | int(p[length+2])<<16
		stored, size := header>>3, header>>3
		switch kind := header >> 1 & 3; {
		case kind == raw:
		case kind == repeated:
			stored = 1
		case h.SingleSegment:
			size = zstdBlockBytes
		default:
			size = int(min(h.WindowSize, zstdBlockBytes))
		}
		last, length, most = header&1 != 0, length+blockHeader+stored, most+size
	}
	if h.HasCheckSum {
		length += 4
	}
	if h.HasFCS {
		most = min(most, int(h.FrameContentSize))
	}
	return length, most
}
