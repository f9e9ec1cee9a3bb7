package backup

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// handWritten returns a backup of topic a with the given entry in backup.json, first offset and lines.
func handWritten(t *testing.T, version int, entry string, first int, lines ...string) *bytes.Buffer {
	t.Helper()
	var stream, packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	fmt.Fprintln(z, strings.Join(lines, "\n"))
	z.Close()
	w := &Writer{to: &tarTarget{Writer: tar.NewWriter(&stream)}}
	const object = `{"apiVersion":"wiber.dev/v1alpha1","kind":"Topic","metadata":{"name":"a"},"spec":{"partitions":1,"maxMessageBytes":9,"deletionPolicy":"Retain"}}`
	for _, err := range []error{
		w.put(infoName, fmt.Appendf(nil, `{"version":%d,"topics":[{"object":%s,%s}]}`, version, object, entry)),
		w.put(messagesFolder+"a/0/0.jsonl.gz", packed.Bytes()),
		w.put(firstName, fmt.Appendf(nil, `{"a":[%d]}`, first)),
		w.to.put(sumsName, w.sums.Bytes()),
		w.to.close(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return &stream
}

// outline returns the messages as words such as "2+[5,8)x2": the gap, the offsets and the number of
// records. It ends with the error, if any.
func outline(from Messages) string {
	var words []string
	for m, err := range from {
		if err != nil {
			return strings.Join(append(words, err.Error()), " ")
		}
		words = append(words, fmt.Sprintf("%d+[%d,%d)x%d", m.Gap, m.Offset, m.End(), Count(m)))
	}
	return strings.Join(words, " ")
}

func TestGapsDifferFromExpiry(t *testing.T) {
	line := func(offset int, rest string) string {
		return fmt.Sprintf(`{"topic":"a","partition":0,"offset":%d,"ts":7,"eps":0,"lamport":1%s}`, offset, rest)
	}
	const value, gaps = `,"value":"v"`, `"next":[6],"gaps":true`
	for name, c := range map[string]struct {
		version, first int
		entry          string
		lines          []string
		want           string
	}{
		"a gap":                {2, 0, gaps, []string{line(0, value), line(5, value+`,"gap":4`)}, "0+[0,1)x1 4+[5,6)x1"},
		"expiry, then a gap":   {2, 3, gaps, []string{line(0, value), line(5, value+`,"gap":2`)}, "0+[0,1)x1 2+[5,6)x1"},
		"gaps at both ends":    {2, 1, gaps, []string{line(2, value+`,"gap":1`), line(6, `,"gap":3`)}, "1+[2,3)x1 0+[3,6)x0"},
		"past the first end":   {2, 0, gaps, []string{line(9, value+`,"gap":9`)}, "9+[9,10)x1"},
		"a gap without a mark": {2, 0, gaps, []string{line(0, value), line(5, value)}, "first.json does not match"},
		"a missing end":        {2, 0, gaps, []string{line(0, value)}, "from offset 1 to 5 are missing"},
		"an overlap":           {2, 0, gaps, []string{line(0, value), line(5, value+`,"gap":5`)}, "cannot follow offset 0"},
		"below offset 0":       {2, 0, gaps, []string{line(5, value+`,"gap":6`)}, "a gap of 6 offsets"},
		"an endless gap":       {2, 0, gaps, []string{line(1<<60, value+`,"gap":1000000000000000000`)}, "a gap of 1000000000000000000 offsets"},
		"a topic without gaps": {2, 0, `"next":[6]`, []string{line(5, value+`,"gap":5`)}, "does not allow gaps"},
		"version 1":            {1, 0, gaps, nil, "needs version 2"},
		"version 3":            {3, 0, gaps, nil, "supports only 1 and 2"},
	} {
		r, err := NewReader(handWritten(t, c.version, c.entry, c.first, c.lines...))
		got := fmt.Sprint(err)
		if err == nil {
			got = outline(r.All)
		}
		if isOutline := strings.Contains(c.want, "+["); isOutline && got != c.want || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// survivors returns what compaction leaves of a batch of ten records at the offset base.
func survivors(t *testing.T, base uint64, compress bool, deltas ...int32) *wire.Message {
	t.Helper()
	var records []batch.Record
	for _, delta := range deltas {
		records = append(records, batch.Record{Key: fmt.Append(nil, delta), Value: make([]byte, 100), Timestamp: 17, OffsetDelta: delta})
	}
	records[len(records)-1].Value = nil // a tombstone
	b, err := batch.BuildWithGaps(nil, records)
	if err != nil {
		t.Fatal(err)
	}
	if compress {
		b = batch.Compress(b)
	}
	return asBatch(&wire.Message{Topic: "a", Offset: base, Stamp: wire.Stamp{TS: base}}, b)
}

func TestBatchesKeepTheirGaps(t *testing.T) {
	topic := v1alpha1.NewTopic()
	topic.Name = "a"
	info := &Info{Batches: true, Topics: []Topic{{Object: *topic, Next: []uint64{45}, Gaps: true}}}
	trimmed, packed, plain := survivors(t, 10, true, 1, 4, 6), survivors(t, 30, true, 2, 3, 7), survivors(t, 40, false, 0, 5, 8)
	trimmed.Offset, trimmed.Records = 13, 4
	var stream bytes.Buffer
	w, err := NewWriter(&stream, info)
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{w.Expired("a", 0, 13), w.Add(trimmed), w.Add(packed), w.Add(plain), w.Reached("a", 0, 60), write(w, nil, nil)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func() *Reader {
		r, err := NewReader(bytes.NewReader(stream.Bytes()))
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	if got, want := outline(Join(open().All, false)), "1+[14,17)x2 13+[30,38)x3 2+[40,49)x3 0+[49,60)x0"; got != want || info.Version != 2 {
		t.Errorf("version %d: got %s, want %s", info.Version, got, want)
	}
	for m := range Join(open().All, false) {
		for _, want := range []*wire.Message{packed, plain} {
			if m.Offset == want.Offset && !bytes.Equal(m.Value, want.Value) {
				t.Errorf("the batch at offset %d has changed", m.Offset)
			}
		}
	}
	singles, err := read(open())
	var tombstones []uint64
	for _, m := range singles {
		if m.Null {
			tombstones = append(tombstones, m.Offset)
		}
	}
	if err != nil || len(singles) != 8 || !reflect.DeepEqual(tombstones, []uint64{16, 37, 48}) {
		t.Errorf("%d messages, tombstones at %v, %v", len(singles), tombstones, err)
	}
}
