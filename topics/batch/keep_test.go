package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// recordsOf returns the records of a valid batch.
func recordsOf(t testing.TB, b Batch) (records []Record) {
	t.Helper()
	it := Iterate(b, MaxUnpackedBytes)
	for it.Next() {
		r := *it.Record()
		r.Headers = append([]Header(nil), r.Headers...)
		records = append(records, r)
	}
	if err := errors.Join(CheckWithGaps(b), it.Err()); err != nil {
		t.Fatal(err)
	}
	return records
}

func TestKeepLeavesTheChosenRecordsAtTheirOffsets(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{1, 2, 3, 5, 8, 200} {
		plain, _ := Build(nil, some(rng, n))
		Batch(plain).SetProducer(Producer{ID: 7, Epoch: 1, Sequence: 3})
		forms := compressed(t, plain)
		forms["none"] = plain
		for _, name := range []string{"none", "gzip", "snappy", "xerial", "lz4", "zstd"} {
			for b := forms[name]; b != nil; {
				before := bytes.Clone(b)
				want := slices.DeleteFunc(recordsOf(t, b), func(Record) bool { return rng.IntN(3) == 0 })
				kept, err := Keep(b, func(r *Record) bool {
					return slices.ContainsFunc(want, func(w Record) bool { return w.OffsetDelta == r.OffsetDelta && same(w.Key, r.Key) })
				})
				if err != nil || !bytes.Equal(b, before) || (kept == nil) != (len(want) == 0) {
					t.Fatalf("%s: Keep of %d records returned %d bytes and %v, or changed its argument", name, len(want), len(kept), err)
				}
				if kept != nil {
					checkKept(t, name, b, kept, want)
				}
				b = kept
			}
		}
	}
}

func checkKept(t *testing.T, name string, b, kept Batch, want []Record) {
	t.Helper()
	if got := recordsOf(t, kept); !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", name, got, want)
	}
	highest := int64(math.MinInt64)
	for _, r := range want {
		highest = max(highest, r.Timestamp)
	}
	if p, _ := kept.Producer(); p != noProducer || int64(binary.BigEndian.Uint64(kept[atMaxTimestamp:])) != highest {
		t.Fatalf("%s: the header has producer %+v or the wrong timestamp", name, p)
	}
	if kept.codec() != b.codec() || isXerial(kept[HeaderBytes:]) != (name == "xerial") {
		t.Fatalf("%s: the codec or its framing has changed", name)
	}
	dense := int(want[len(want)-1].OffsetDelta) == len(want)-1
	err := Admit(bytes.Clone(kept), Rules{RecordBytes: MaxRecordBytes, Latest: math.MaxInt64}, nil)
	if kept.Whole() != dense || (Check(kept) == nil) != dense || (err == nil) != dense {
		t.Fatalf("%s: Whole, Check and Admit must accept exactly the batches without gaps; dense is %v, Admit returned %v", name, dense, err)
	}
	if name == "lz4" && !isKafkaLZ4(kept[HeaderBytes:]) {
		t.Fatal("the Java client cannot read this lz4 frame")
	}
}

// withDeltas returns a batch whose records have these offset deltas, and whose header has the last.
func withDeltas(last int, deltas ...int) Batch {
	b := appendHeader(nil)
	for _, d := range deltas {
		b = appendRecord(b, &Record{Key: []byte{byte(d)}}, 0, d)
	}
	finish(b, len(deltas), 0, 0)
	binary.BigEndian.PutUint32(b[atLastDelta:], uint32(last))
	return sealed(b)
}

func TestOffsetDeltasMustAscendToTheLast(t *testing.T) {
	t.Parallel()
	for name, b := range map[string]Batch{
		"repeated":           withDeltas(5, 2, 2, 5),
		"descending":         withDeltas(5, 3, 2, 5),
		"beyond the last":    withDeltas(5, 2, 6),
		"a gap at the end":   withDeltas(5, 2, 4),
		"more than offsets":  withDeltas(0, 0, 1),
		"too many offsets":   withDeltas(MaxRecords, MaxRecords),
		"a negative last":    withDeltas(-1, 0),
		"without any record": withDeltas(3),
	} {
		_, err := Keep(zipped(t, b), func(*Record) bool { return true })
		if plain := CheckWithGaps(b); !errors.Is(plain, ErrCorrupt) || !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %v, and compressed %v; want ErrCorrupt", name, plain, err)
		}
	}
}

func FuzzKeep(f *testing.F) {
	b := withDeltas(9, 1, 4, 9)
	f.Add([]byte(b[HeaderBytes:]), int32(3), int32(9), uint8(0), uint64(5))
	for _, z := range compressed(f, b) {
		f.Add([]byte(z[HeaderBytes:]), int32(3), int32(9), uint8(z.codec()), uint64(18))
	}
	f.Fuzz(func(t *testing.T, body []byte, count, last int32, c uint8, chosen uint64) {
		header := appendHeader(nil)
		binary.BigEndian.PutUint32(header[atLastDelta:], uint32(last))
		binary.BigEndian.PutUint32(header[atCount:], uint32(count))
		b := withBody(header, codec(c), body)
		keep := func(r *Record) bool { return chosen>>(r.OffsetDelta%64)&1 != 0 }
		kept, err := Keep(b, keep)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrUnsupported) && !errors.Is(err, ErrTooLarge) {
				t.Fatalf("the error wraps none of the three: %v", err)
			}
			return
		}
		want := slices.DeleteFunc(recordsOf(t, b), func(r Record) bool { return !keep(&r) })
		if (kept == nil) != (len(want) == 0) || kept != nil && !reflect.DeepEqual(recordsOf(t, kept), want) {
			t.Fatalf("the result does not have the chosen records %+v", want)
		}
	})
}
