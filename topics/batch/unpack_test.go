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
		"many headers":    {appendRecord(record(0), &Record{Headers: make([]Header, MaxHeaders+1)}, 0, 1), ErrTooLarge},
	} {
		it := Iterate(withBody(two, codecSnappy, snappy.Encode(nil, c.body)), 1<<20)
		if it.Next() || !errors.Is(it.Err(), c.want) {
			t.Errorf("%s: %v, want %v", name, it.Err(), c.want)
		}
	}
}

func TestClaimedSizesAreNotAllocated(t *testing.T) {
	one := AppendRecord(nil, &Record{})
	for name, b := range map[string]Batch{
		"snappy length":     withBody(one, codecSnappy, binary.AppendUvarint(nil, 1<<30)),
		"zstd window":       withBody(one, codecZstd, []byte("\x28\xb5\x2f\xfd\x00\x90\x01\x00\x00")),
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
