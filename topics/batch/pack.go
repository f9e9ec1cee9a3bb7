package batch

import (
	"bytes"
	"encoding/binary"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// gzipWriters holds writers for reuse, because each has tables of about a megabyte.
var gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// Compress returns a copy of b whose records are compressed with gzip, which every Kafka client can
// read. It returns b itself if b is already compressed, or if the copy would not be smaller.
func Compress(b Batch) Batch {
	if b.Compressed() {
		return b
	}
	out := bytes.NewBuffer(bytes.Clone(b[:HeaderBytes]))
	z := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(z)
	z.Reset(out)
	_, _ = z.Write(b[HeaderBytes:]) // writing to memory cannot fail
	_ = z.Close()
	packed := Batch(out.Bytes())
	if len(packed) >= len(b) {
		return b
	}
	binary.BigEndian.PutUint16(packed[atAttributes:], b.attributes()|uint16(codecGzip))
	binary.BigEndian.PutUint32(packed[atLength:], uint32(len(packed)-prefixBytes))
	binary.BigEndian.PutUint32(packed[atCRC:], packed.sum())
	return packed
}
