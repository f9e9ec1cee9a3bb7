package backup

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// kafkaBatch returns a batch of n records that compress well, as a node sends it.
func kafkaBatch(t *testing.T, offset uint64, n int, compress bool) *wire.Message {
	t.Helper()
	records := make([]batch.Record, n)
	for i := range records {
		records[i] = batch.Record{Timestamp: int64(1000 - i), Value: fmt.Appendf(nil, "%0100d", offset+uint64(i))}
	}
	records[n-1] = batch.Record{Key: []byte("k"), ID: []byte("id"), Headers: []batch.Header{{Name: []byte("null")}}}
	b, err := batch.Build(nil, records)
	if err != nil {
		t.Fatal(err)
	}
	if compress {
		b = batch.Compress(b)
	}
	return asBatch(&wire.Message{Topic: "a", Offset: offset, Stamp: wire.Stamp{TS: offset + 1}}, b)
}

// unreadableBatch returns a batch of three records whose compressed bytes are invalid.
func unreadableBatch(t *testing.T, offset uint64) *wire.Message {
	m := kafkaBatch(t, offset, 3, true)
	m.Value[batch.HeaderBytes]++
	batch.Batch(m.Value).SetProducer(batch.Producer{ID: -1, Epoch: -1, Sequence: -1}) // corrects the checksum
	return m
}

// backUp returns a backup of topic a, which ends with the last of the batches.
func backUp(t *testing.T, batches ...*wire.Message) []byte {
	t.Helper()
	topic := v1alpha1.NewTopic()
	topic.Name = "a"
	var messages []wire.Message
	for _, b := range batches {
		messages = append(messages, *b)
	}
	var stream bytes.Buffer
	w, err := NewWriter(&stream, &Info{Topics: []Topic{{Object: *topic, Next: []uint64{batches[len(batches)-1].End()}}}})
	if err := write(w, err, messages); err != nil {
		t.Fatal(err)
	}
	return stream.Bytes()
}

// joined returns what a restore would publish.
func joined(t *testing.T, stream []byte, compress bool) (all []*wire.Message) {
	t.Helper()
	r, err := NewReader(bytes.NewReader(stream))
	if err != nil {
		t.Fatal(err)
	}
	for m, err := range Join(r.All, compress) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, m)
	}
	return all
}

func TestBatchesComeBackAsTheyWereStored(t *testing.T) {
	t.Parallel()
	want := []*wire.Message{kafkaBatch(t, 0, 10, true), kafkaBatch(t, 10, 5, false), kafkaBatch(t, 15, 5, false), unreadableBatch(t, 20), kafkaBatch(t, 23, 4, true)}
	numbered := kafkaBatch(t, 0, 10, true)
	batch.Batch(numbered.Value).SetProducer(batch.Producer{ID: 7})
	if got := joined(t, backUp(t, append([]*wire.Message{numbered}, want[1:]...)...), false); !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%+v\nwant\n%+v", got, want)
	}
}

// Other programs, and Reader.Next, still find a line for each message.
func TestCompressedMessagesHaveTheirLines(t *testing.T) {
	t.Parallel()
	stream := backUp(t, kafkaBatch(t, 0, 3, true), unreadableBatch(t, 3))
	z, err := gzip.NewReader(bytes.NewReader(entriesOf(t, stream)[1].data))
	if err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(z)
	if lines := strings.Split(string(text), "\n"); len(lines) != 5 || strings.Count(string(text), `"value":`) != 3 {
		t.Errorf("the file has\n%s", text)
	}
	r, err := NewReader(bytes.NewReader(stream))
	if err != nil {
		t.Fatal(err)
	}
	got, err := read(r)
	if len(got) != 3 || got[1].Created != 999 || !got[2].Null || !strings.Contains(fmt.Sprint(err), "offsets 3 to 5 cannot be read") {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestDeletedMessagesOfABatchAreLeftOut(t *testing.T) {
	t.Parallel()
	readable, unreadable := kafkaBatch(t, 10, 5, true), unreadableBatch(t, 10)
	readable.Offset, readable.Records = 12, 3
	if got := joined(t, backUp(t, readable), false); len(got) != 1 || got[0].Offset != 12 || got[0].Records != 3 {
		t.Errorf("got %+v", got)
	}
	unreadable.Offset, unreadable.Records = 12, 1
	if got := joined(t, backUp(t, unreadable), false); len(got) != 1 || got[0].Offset != 10 || got[0].Records != 3 {
		t.Errorf("a batch that cannot be split: got %+v", got)
	}
}

// A backup of release 0ee8579d has only single messages.
func TestMessagesWithOneStampAreJoinedAndCompressed(t *testing.T) {
	t.Parallel()
	large := kafkaBatch(t, 100, 10_000, false) // more than joinedBytes
	got := joined(t, backUp(t, kafkaBatch(t, 0, 100, false), large), true)
	if want := kafkaBatch(t, 0, 100, true); len(got) != 3 || !reflect.DeepEqual(got[0], want) {
		t.Fatalf("got %d batches, the first is\n%+v\nwant\n%+v", len(got), got[0], want)
	}
	if got[1].Records+got[2].Records != large.Records || got[2].Offset != got[1].End() || got[2].Stamp != large.Stamp {
		t.Errorf("the large batch became offsets %d to %d and %d to %d", got[1].Offset, got[1].End(), got[2].Offset, got[2].End())
	}
}

func TestADamagedBatchFailsTheBackup(t *testing.T) {
	t.Parallel()
	topic, b := v1alpha1.NewTopic(), kafkaBatch(t, 0, 3, true)
	topic.Name = "a"
	binary.BigEndian.PutUint32(b.Value[batch.HeaderBytes:], 0)
	w, err := NewWriter(io.Discard, &Info{Topics: []Topic{{Object: *topic, Next: []uint64{3}}}})
	if err := write(w, err, []wire.Message{*b}); !strings.Contains(fmt.Sprint(err), "is damaged") {
		t.Error(err)
	}
}
