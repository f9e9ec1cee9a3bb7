package batch

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Encoders are reused, because each has tables of about a megabyte. Their options are valid, and
// they write to memory, so they cannot fail.
var (
	gzipWriters  = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	zstdEncoders = sync.Pool{New: func() any {
		z, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20), zstd.WithEncoderCRC(false))
		return z
	}}
	lz4Writers = sync.Pool{New: func() any {
		z := lz4.NewWriter(nil)
		_ = z.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false))
		return z
	}}
)

// Compress returns a copy of b whose records are compressed with gzip, which every Kafka client can
// read. It returns b itself if b is already compressed, or if the copy would not be smaller.
func Compress(b Batch) Batch {
	if b.Compressed() {
		return b
	}
	packed := Batch(appendGzip(bytes.Clone(b[:HeaderBytes]), b[HeaderBytes:]))
	if len(packed) >= len(b) {
		return b
	}
	binary.BigEndian.PutUint16(packed[atAttributes:], b.attributes()|uint16(codecGzip))
	binary.BigEndian.PutUint32(packed[atLength:], uint32(len(packed)-prefixBytes))
	binary.BigEndian.PutUint32(packed[atCRC:], packed.sum())
	return packed
}

// appendPacked appends records to dst, compressed in the same way as those of b.
func (b Batch) appendPacked(dst, records []byte) []byte {
	switch b.codec() {
	case codecGzip:
		return appendGzip(dst, records)
	case codecSnappy:
		if isXerial(b[HeaderBytes:]) {
			return appendXerial(dst, records)
		}
		return append(dst, snappy.Encode(nil, records)...)
	case codecLZ4:
		return appendLZ4(dst, records)
	case codecZstd:
		z := zstdEncoders.Get().(*zstd.Encoder)
		defer zstdEncoders.Put(z)
		return z.EncodeAll(records, dst)
	}
	return append(dst, records...)
}

func appendGzip(dst, p []byte) []byte {
	out := bytes.NewBuffer(dst)
	z := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(z)
	z.Reset(out)
	_, _ = z.Write(p)
	_ = z.Close()
	return out.Bytes()
}

func appendLZ4(dst, p []byte) []byte {
	out := bytes.NewBuffer(dst)
	z := lz4Writers.Get().(*lz4.Writer)
	defer lz4Writers.Put(z)
	z.Reset(out)
	_, _ = z.Write(p)
	_ = z.Close()
	return out.Bytes()
}

func appendXerial(dst, p []byte) []byte {
	const versions, blockBytes = "\x00\x00\x00\x01\x00\x00\x00\x01", 32 << 10 // as in the Java client
	dst = append(dst, xerialMagic+versions...)
	var block []byte
	for chunk := range slices.Chunk(p, blockBytes) {
		block = snappy.Encode(block[:cap(block)], chunk)
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(block))), block...)
	}
	return dst
}
