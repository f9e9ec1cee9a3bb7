package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/snappy/xerial"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// withBody returns a batch that has the header of b, but with the codec set to c, and with body in
// place of b's records.
func withBody(b []byte, c codec, body []byte) Batch {
	p := slices.Concat(b[:HeaderBytes], body)
	p[atAttributes+1] = byte(c)
	return sealed(p)
}

// compressed returns b in each compressed form.
func compressed(t testing.TB, b []byte) map[string]Batch {
	body := b[HeaderBytes:]
	var frame bytes.Buffer
	w := lz4.NewWriter(&frame)
	_ = w.Apply(lz4.BlockSizeOption(lz4.Block64Kb)) // as Kafka's clients do
	_, err := w.Write(body)
	z, zerr := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err := errors.Join(err, w.Close(), zerr); err != nil {
		t.Fatal(err)
	}
	return map[string]Batch{
		"gzip":   zipped(t, b),
		"snappy": withBody(b, codecSnappy, snappy.Encode(nil, body)),
		"xerial": withBody(b, codecSnappy, xerial.Encode(nil, body)),
		"lz4":    withBody(b, codecLZ4, frame.Bytes()),
		"zstd":   withBody(b, codecZstd, z.EncodeAll(body, nil)),
	}
}

func TestAllCodecsAreReadWithinTheirLimit(t *testing.T) {
	records := []Record{{Value: bytes.Repeat([]byte("wide "), 30_000)}, {Value: []byte("w")}}
	plain, _ := Build(nil, records)
	size := len(plain) - HeaderBytes
	for name, b := range compressed(t, plain) {
		t.Run(name, func(t *testing.T) {
			if err := Check(b); err != nil {
				t.Fatal(err)
			}
			wantRecords(t, b, records, size)
			if it := Iterate(b, size-1); it.Next() || !errors.Is(it.Err(), ErrTooLarge) {
				t.Errorf("one byte less: %v", it.Err())
			}
			if it := Iterate(b[:len(b)-12], size); it.Next() || !errors.Is(it.Err(), ErrCorrupt) {
				t.Errorf("truncated: %v", it.Err())
			}
		})
	}
}

func TestCompressedRecordsAreChecked(t *testing.T) {
	two, _ := Build(nil, make([]Record, 2))
	record := func(delta int) []byte { return appendRecord(nil, &Record{}, 0, delta) }
	for name, c := range map[string]struct {
		body []byte
		want error
	}{
		"too few":         {record(0), ErrCorrupt},
		"too many":        {slices.Concat(record(0), record(1), record(2)), ErrCorrupt},
		"repeated offset": {slices.Concat(record(0), record(0)), ErrCorrupt},
		"a huge key":      {appendRecord(record(0), &Record{Key: make([]byte, MaxRecordBytes+1)}, 0, 1), ErrTooLarge},
		"many headers":    {appendRecord(record(0), &Record{Headers: make([]Header, MaxHeaders+1)}, 0, 1), ErrTooLarge},
	} {
		it := Iterate(withBody(two, codecSnappy, snappy.Encode(nil, c.body)), 64<<20)
		if it.Next() || !errors.Is(it.Err(), c.want) {
			t.Errorf("%s: %v, want %v", name, it.Err(), c.want)
		}
	}
}

func TestClaimedSizesAreNotAllocated(t *testing.T) {
	one := AppendRecord(nil, &Record{})
	for name, b := range map[string]Batch{
		"snappy length":     withBody(one, codecSnappy, binary.AppendUvarint(nil, 1<<30)),
		"zstd frame's size": withBody(one, codecZstd, []byte("\x28\xb5\x2f\xfd\x80\x00\x00\x00\x00\x40\x01\x00\x00")),
	} {
		var it Iterator
		if n := allocated(func() { it = Iterate(b, 1<<20) }); n > 1<<20 || !errors.Is(it.Err(), ErrTooLarge) {
			t.Errorf("%s: %d bytes were allocated: %v", name, n, it.Err())
		}
	}
}

// A compressed batch is either refused, or has exactly the records that its header announces.
func FuzzCompressed(f *testing.F) {
	two, _ := Build(nil, []Record{{Value: []byte("a")}, {Key: []byte("b")}})
	for _, b := range compressed(f, two) {
		f.Add([]byte(b[HeaderBytes:]), byte(b.codec()))
	}
	f.Add(zstdStream(f, two[HeaderBytes:], windowOfLevel22), byte(codecZstd))
	f.Fuzz(func(t *testing.T, body []byte, c byte) {
		it := Iterate(withBody(two, max(codec(c&attrCodec), codecGzip), body), 1<<16)
		if it.Err() != nil {
			return
		}
		it.Reverse()
		var deltas []int32
		for it.Next() {
			deltas = append(deltas, it.Record().OffsetDelta)
		}
		if it.Err() != nil || !slices.Equal(deltas, []int32{1, 0}) {
			t.Fatalf("offset deltas %v: %v", deltas, it.Err())
		}
	})
}

// zstdStream compresses p as a streaming encoder does: without its size, and with the given
// Window_Descriptor (RFC 8878). Level 22 has a window of 128 MiB, whatever the size of the input.
func zstdStream(t testing.TB, p []byte, window byte) []byte {
	var frame bytes.Buffer
	z, err := zstd.NewWriter(&frame, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	if err != nil {
		t.Fatal(err)
	}
	_, _ = z.Write(p)
	if err := errors.Join(z.Flush(), z.Close()); err != nil {
		t.Fatal(err)
	}
	frame.Bytes()[5] = window
	return frame.Bytes()
}

const windowOfLevel22 = (27 - 10) << 3

func TestEveryZstdWindowIsRead(t *testing.T) {
	for _, size := range []int{1, 3 << 20} {
		records := []Record{{Value: bytes.Repeat([]byte("wide"), size)[:size]}}
		plain, _ := Build(nil, records)
		body := plain[HeaderBytes:]
		for _, window := range []byte{10 << 3, windowOfLevel22, 0xff} {
			skippable := []byte("\x50\x2a\x4d\x18\x01\x00\x00\x00x")
			for _, frames := range [][]byte{zstdStream(t, body, window), slices.Concat(zstdStream(t, body[:4], window), skippable, zstdStream(t, body[4:], window))} {
				b := withBody(plain, codecZstd, frames)
				stored := bytes.Clone(b)
				wantRecords(t, b, records, 64<<20)
				if n := allocated(func() { Iterate(b, 64<<20) }); int(n) > size+2<<20 || !bytes.Equal(b, stored) {
					t.Errorf("%d bytes with window %#x: %d bytes were allocated, or the batch was changed", size, window, n)
				}
			}
		}
	}
}

func TestLargeRecordsAreAllocatedOnce(t *testing.T) {
	const size = 12 << 20
	plain := AppendRecord(nil, &Record{Value: make([]byte, size)})
	all := compressed(t, plain)
	all["zstd stream"] = withBody(plain, codecZstd, zstdStream(t, plain[HeaderBytes:], windowOfLevel22))
	for name, b := range all {
		const decoder = 4 << 20 // with the garbage of the first pass
		var it Iterator
		asked := 0
		refuse := func(bytes int) bool { asked = bytes; return false }
		if n := allocated(func() { it = IterateReserved(b, 64<<20, refuse) }); n >= size || asked < size || !errors.Is(it.Err(), ErrNotReserved) {
			t.Errorf("%s: %d KiB were allocated, although %d were refused: %v", name, n>>10, asked>>10, it.Err())
		}
		if n := allocated(func() { it = Iterate(b, 64<<20) }); n > size+3*unreservedBytes+decoder || it.Memory() > asked || asked > size+1<<20 || !it.Next() {
			t.Errorf("%s: %d KiB were allocated, and %d are kept: %v", name, n>>10, it.Memory()>>10, it.Err())
		}
		if n := allocated(func() { it = Iterate(b, 8<<20) }); n > 9<<20+decoder || !errors.Is(it.Err(), ErrTooLarge) {
			t.Errorf("%s: %d KiB were allocated with a limit of 8 MiB: %v", name, n>>10, it.Err())
		}
	}
}
