package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
)

var anyTime = Rules{RecordBytes: 1 << 20, Earliest: math.MinInt64, Latest: math.MaxInt64}

// allForms returns b uncompressed, and in each compressed form.
func allForms(t testing.TB, b []byte) map[string]Batch {
	all := compressed(t, b)
	all["none"] = bytes.Clone(b)
	return all
}

func timed(timestamps ...int64) Batch {
	records := make([]Record, len(timestamps))
	for i, ms := range timestamps {
		records[i].Timestamp = ms
	}
	b, _ := Build(nil, records)
	return b
}

func TestAdmitChecksTheRecordsOfEveryCodec(t *testing.T) {
	two := timed(0, 0)
	record := func(delta int) []byte { return appendRecord(nil, &Record{}, 0, delta) }
	for name, x := range map[string]struct {
		body []byte
		want error
	}{
		"valid":            {slices.Concat(record(0), record(1)), nil},
		"too few":          {record(0), ErrCorrupt},
		"too many":         {slices.Concat(record(0), record(1), record(2)), ErrCorrupt},
		"a gap in offsets": {slices.Concat(record(0), record(5)), ErrCorrupt},
		"many headers":     {appendRecord(record(0), &Record{Headers: make([]Header, MaxHeaders+1)}, 0, 1), ErrTooLarge},
	} {
		for form, b := range allForms(t, withBody(two, uncompressed, x.body)) {
			sent := bytes.Clone(b)
			if err := Admit(b, anyTime, nil); !errors.Is(err, x.want) || !bytes.Equal(b, sent) {
				t.Errorf("%s, %s: %v, want %v and an unchanged batch", name, form, err, x.want)
			}
		}
	}
	all := compressed(t, two)
	for form, b := range all {
		cut := sealed(bytes.Clone(b[:len(b)-3]))
		if err := Admit(cut, anyTime, nil); !errors.Is(err, ErrCorrupt) {
			t.Errorf("truncated %s: %v", form, err)
		}
		if err := Check(cut); err != nil {
			t.Errorf("truncated %s could not be restored from a backup: %v", form, err)
		}
	}
	long := AppendRecord(nil, &Record{Value: make([]byte, 1000)})
	if err := Admit(withBody(long, codecSnappy, s2.Encode(nil, long[HeaderBytes:])), anyTime, nil); !errors.Is(err, ErrCorrupt) {
		t.Errorf("an extension of snappy: %v", err)
	}
	for frame, want := range map[string]bool{"\x04\x22\x4d\x18\x60": true, "\x04\x22\x4d\x18\x40": false, "\x02\x21\x4c\x18\x60": false, "\x04\x22\x4d\x18": false} {
		if isKafkaLZ4([]byte(frame)) != want {
			t.Errorf("the lz4 frame %x: want %v", frame, want)
		}
	}
}

func TestAdmitReservesMemoryForLargeRecords(t *testing.T) {
	const size = 2 << 20 // above the topic's limit, which applies only to the compressed size
	for form, b := range compressed(t, AppendRecord(nil, &Record{Value: make([]byte, size)})) {
		for _, want := range []error{nil, ErrNotReserved} {
			asked := 0
			if err := Admit(b, anyTime, func(bytes int) bool { asked = bytes; return want == nil }); err != want || asked < size {
				t.Errorf("%s: %v after reserving %d bytes, want %v", form, err, asked, want)
			}
		}
	}
	bomb := withBody(timed(0), codecSnappy, binary.AppendUvarint(nil, MaxUnpackedBytes+1))
	if err := Admit(bomb, anyTime, nil); !errors.Is(err, ErrTooLarge) {
		t.Errorf("above the limit: %v", err)
	}
}

func TestAdmitCorrectsTheHighestTimestamp(t *testing.T) {
	for form, right := range allForms(t, timed(100, 900, 500)) {
		for _, stated := range []int64{-1, 100, 5000} {
			b := bytes.Clone(right)
			binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(stated))
			if err := Admit(sealed(b), anyTime, nil); err != nil || !bytes.Equal(b, right) {
				t.Errorf("%s with %d: %v, and the header has %d", form, stated, err, Batch(b).MaxTimestamp())
			}
		}
	}
}

func TestAdmitLimitsTimestamps(t *testing.T) {
	for want, plain := range map[string]Batch{
		"": timed(100, noTimestamp, 200),
		"record 1 has the timestamp 201, and the latest that the topic accepts is 200 [1 3]": timed(150, 201, 150, 99),
		"record 0 has the timestamp -2, and the earliest that the topic accepts is 100 [0]":  timed(-2, 150),
	} {
		for form, b := range allForms(t, plain) {
			got, err := "", Admit(b, Rules{RecordBytes: 1, Earliest: 100, Latest: 200}, nil)
			if e, ok := errors.AsType[*TimeError](err); ok {
				got, err = fmt.Sprint(e, " ", e.Records), nil
			}
			if got != want || err != nil {
				t.Errorf("%s: %q, %v; want %q", form, got, err, want)
			}
		}
	}
}

func TestAdmitDoesNotAllocateForUncompressedBatches(t *testing.T) {
	b := timed(1, 2, 3)
	if n := testing.AllocsPerRun(10, func() { _ = Admit(b, anyTime, nil) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// Readers can read every batch that Admit accepts, and its header has the highest timestamp.
func FuzzAdmit(f *testing.F) {
	two := timed(5, 9)
	for _, b := range allForms(f, two) {
		f.Add([]byte(b[HeaderBytes:]), byte(b.codec()))
	}
	f.Fuzz(func(t *testing.T, body []byte, c byte) {
		b := withBody(two, codec(c&attrCodec), body)
		if Admit(b, anyTime, func(int) bool { return false }) != nil {
			return
		}
		count, highest := 0, int64(math.MinInt64)
		it := Iterate(b, MaxUnpackedBytes)
		for ; it.Next(); count++ {
			highest = max(highest, it.Record().Timestamp)
		}
		if stated := int64(binary.BigEndian.Uint64(b[atMaxTimestamp:])); it.Err() != nil || count != 2 || stated != highest || Check(b) != nil {
			t.Fatalf("%d records up to %d, and the header states %d: %v, %v", count, highest, stated, it.Err(), Check(b))
		}
	})
}

// BenchmarkAdmit measures batches of JSON records of about 128 bytes. The rate counts uncompressed bytes.
func BenchmarkAdmit(b *testing.B) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, count := range []int{1, 128, 4096} {
		records := make([]Record, count)
		for i := range records {
			records[i].Value = fmt.Appendf(nil, `{"order":%d,"customer":"%016x","table":%d,"item":"two coffees","status":"accepted","cents":%d,"waiter":"anna"}`,
				1_000_000+i, rng.Uint64(), rng.IntN(90), rng.IntN(9000))
		}
		plain, _ := Build(nil, records)
		all := allForms(b, plain)
		for _, form := range slices.Sorted(maps.Keys(all)) {
			b.Run(fmt.Sprintf("records=%d/%s", count, form), func(b *testing.B) {
				b.SetBytes(int64(len(plain)))
				b.ReportAllocs()
				for b.Loop() {
					if err := Admit(all[form], anyTime, nil); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
