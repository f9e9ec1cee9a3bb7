package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// example returns a backup with two topics, and its messages.
func example() (*Info, []wire.Message) {
	orders, letters := v1alpha1.NewTopic(), v1alpha1.NewTopic()
	orders.Name, orders.Spec.Partitions = "orders", 3
	letters.Name, letters.Annotations = "letters", map[string]string{"owner": "sales"}
	info := &Info{ID: "x", Time: time.Date(2026, 12, 23, 8, 0, 0, 0, time.UTC), Topics: []Topic{
		{Object: *letters, Next: []uint64{1}},
		{Object: *orders, Next: []uint64{7, 9, 2}}, // all messages of partition 1 have expired
	}}
	messages := []wire.Message{
		{Topic: "letters", Value: []byte("hello")},
		{Topic: "orders", Offset: 5, Key: []byte{}, Value: []byte("a\nb\x00é")}, // offsets 0 to 4 have expired
		{Topic: "orders", Offset: 6, Key: []byte("\xff"), ID: []byte("\xfe"), Value: []byte("\xff")},
		{Topic: "orders", Partition: 2, Value: []byte{}, ID: []byte("1"), Headers: []wire.Header{{Name: []byte("z"), Value: []byte("1")}, {Name: []byte("a"), Value: []byte{}}}},
		{Topic: "orders", Partition: 2, Offset: 1, Value: []byte("x"), Headers: []wire.Header{{Name: []byte("z"), Value: []byte("\xff")}}},
	}
	for i := range messages {
		messages[i].Stamp = wire.Stamp{TS: 1795341600000000 + uint64(i), Eps: int64(i) - 1, Lamport: 50 - uint64(i)}
	}
	return info, messages
}

// write adds messages to w, and completes the backup. err is the error from creating w; if it is
// not nil, write only returns it.
func write(w *Writer, err error, messages []wire.Message) error {
	for i := range messages {
		if err == nil {
			err = w.Add(&messages[i])
		}
	}
	if err == nil {
		_, err = w.Close()
	}
	return err
}

// read returns all messages of a backup.
func read(r *Reader) (messages []wire.Message, err error) {
	for {
		m, err := r.Next()
		if errors.Is(err, io.EOF) {
			return messages, nil
		}
		if err != nil {
			return messages, err
		}
		messages = append(messages, *m)
	}
}

func exampleStream(t testing.TB) []byte {
	t.Helper()
	info, messages := example()
	var stream bytes.Buffer
	w, err := NewWriter(&stream, info)
	if err := write(w, err, messages); err != nil {
		t.Fatal(err)
	}
	return stream.Bytes()
}

// A backup must keep what is special about records from Kafka clients. The records of one batch
// share a stamp, and they may have headers that other clients cannot send.
func TestKafkaRecordsAreKept(t *testing.T) {
	info, messages := example()
	messages[2].Stamp = messages[1].Stamp
	messages[0].RecordFields = wire.RecordFields{Created: 17, HasCreated: true}
	messages[3].RecordFields = wire.RecordFields{Created: -1, HasCreated: true, Null: true}
	messages[1].Headers = []wire.Header{{Name: []byte{}, Value: []byte{}}, {Name: []byte("wiber.id"), Value: []byte{}}}
	for range 1000 {
		messages[2].Headers = append(messages[2].Headers, wire.Header{Name: []byte("a")})
	}
	var stream bytes.Buffer
	w, err := NewWriter(&stream, info)
	if err := write(w, err, messages); err != nil {
		t.Fatal(err)
	}
	r, err := NewReader(&stream)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := read(r); err != nil || !reflect.DeepEqual(got, messages) {
		t.Errorf("got\n%+v, %v\nwant\n%+v", got, err, messages)
	}
}

func TestRoundTrip(t *testing.T) {
	info, messages := example()
	folder := filepath.Join(t.TempDir(), "new", "folder")
	w, err := Create(folder, info)
	if err := write(w, err, messages); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "file.tar")
	if err := os.WriteFile(file, exampleStream(t), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{folder, file} {
		r, closer, err := Open(name)
		if err != nil {
			t.Fatal(err)
		}
		got, err := read(r)
		if err != nil || !reflect.DeepEqual(got, messages) || !reflect.DeepEqual(r.Info(), info) {
			t.Errorf("%s: got\n%+v\n%+v, %v\nwant\n%+v\n%+v", name, r.Info(), got, err, info, messages)
		}
		if err := closer.Close(); err != nil {
			t.Error(err)
		}
	}
}

// Some or all messages of a partition may expire during the backup. The backup then has a gap, and
// records the offset at which each partition begins.
func TestExpiredMessages(t *testing.T) {
	info, messages := example()
	info.Topics[1].Next = []uint64{20, 9, 5}
	var stream bytes.Buffer
	w, err := NewWriter(&stream, info)
	add := func(m wire.Message, offset uint64) {
		m.Offset, m.TS = offset, m.TS+offset
		messages = append(messages, m)
		err = errors.Join(err, w.Add(&m))
	}
	letter, order, other := messages[0], messages[1], messages[3]
	messages = nil
	add(letter, 0)
	add(order, 3)
	add(order, 4)
	err = errors.Join(err, w.Expired("orders", 0, 18))
	add(order, 18)
	add(order, 19)
	add(other, 0)
	err = errors.Join(err, w.Expired("orders", 2, 7)) // 7 is beyond 5, where this partition's backup ends
	if _, cerr := w.Close(); err != nil || cerr != nil {
		t.Fatal(err, cerr)
	}
	if want := `{"letters":[0],"orders":[18,9,5]}`; !strings.Contains(stream.String(), want) {
		t.Errorf("the backup does not contain %s", want)
	}
	r, err := NewReader(bytes.NewReader(stream.Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := read(r); err != nil || !reflect.DeepEqual(got, messages) {
		t.Errorf("got\n%+v, %v\nwant\n%+v", got, err, messages)
	}
}

// The messages of a large partition are split into several files.
func TestFilesHaveALimitedSize(t *testing.T) {
	topic := v1alpha1.NewTopic()
	topic.Name = "a"
	const count = 40
	info := &Info{Topics: []Topic{{Object: *topic, Next: []uint64{count}}}}
	folder := t.TempDir()
	w, err := Create(folder, info)
	var messages []wire.Message
	for i := range uint64(count) {
		messages = append(messages, wire.Message{Topic: "a", Offset: i, Stamp: wire.Stamp{TS: i + 1}, Value: bytes.Repeat([]byte("x"), 1<<20)})
	}
	if err := write(w, err, messages); err != nil {
		t.Fatal(err)
	}
	names, _ := filepath.Glob(folder + "/messages/a/0/*.jsonl.gz")
	if len(names) != 3 || !strings.HasSuffix(names[1], "/00000000000000000016.jsonl.gz") {
		t.Error(names)
	}
	r, closer, err := Open(folder)
	if err != nil {
		t.Fatal(err)
	}
	defer closer.Close()
	if got, err := read(r); len(got) != count || err != nil {
		t.Error(len(got), err)
	}
}

// Reading a backup must fail with an error if its tar stream was truncated anywhere, or if a byte
// in one of its files has changed.
func TestIncompleteRefused(t *testing.T) {
	stream := exampleStream(t)
	check := func(what string, changed []byte) {
		r, err := NewReader(bytes.NewReader(changed))
		if err == nil {
			_, err = read(r)
		}
		if err == nil {
			t.Errorf("%s: no error", what)
		}
		if _, err := openArchive(bytes.NewReader(changed), int64(len(changed))); err == nil {
			t.Errorf("%s: the file can be opened", what)
		}
	}
	// end is the position of the tar header of the last file, SHA256SUMS. The file's content follows
	// that header, which has 512 bytes.
	end := bytes.Index(stream, []byte(sumsName))
	for n := 0; n < end+512+100; n += 100 {
		check(fmt.Sprintf("the first %d bytes", n), stream[:n])
	}
	for _, name := range []string{infoName, "messages/orders/0", "messages/letters/0", firstName, sumsName} {
		at := bytes.Index(stream, []byte(name)) + 512 + 20 // past the 512-byte tar header, inside the file's content
		changed := bytes.Clone(stream)
		changed[at] ^= 1
		check("a changed byte in "+name, changed)
	}
}

func TestInterruptedBackupIsRefused(t *testing.T) {
	info, messages := example()
	folder := t.TempDir()
	w, err := Create(folder, info)
	if err == nil {
		err = w.Add(&messages[0])
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Add(&messages[1]); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Close(); err == nil || err.Error() != "orders/0: the messages from offset 6 to 6 are missing" {
		t.Errorf("a backup without all messages: %v", err)
	}
	if _, _, err := Open(folder); !errors.Is(err, errTruncated) {
		t.Errorf("Open: %v", err)
	}
	if _, err := Create(folder, info); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("Create: %v", err)
	}
}

func TestMessagesMustFollowEachOther(t *testing.T) {
	info, messages := example()
	for _, c := range []struct {
		name   string
		change func(*wire.Message)
	}{
		{"an unknown topic", func(m *wire.Message) { m.Topic = "a" }},
		{"an unknown partition", func(m *wire.Message) { m.Partition = 3 }},
		{"a gap", func(m *wire.Message) { m.Offset = 7 }},
		{"an older timestamp", func(m *wire.Message) { m.TS = 1 }},
		{"after the end", func(m *wire.Message) { m.Partition, m.Offset = 2, 2 }},
	} {
		w, err := NewWriter(io.Discard, info)
		if err == nil {
			err = w.Add(&messages[1])
		}
		m := messages[2]
		c.change(&m)
		if err != nil || w.Add(&m) == nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func BenchmarkParseMessage(b *testing.B) {
	m := wire.Message{Topic: "orders", Stamp: wire.Stamp{TS: 1795341600000000}, Key: []byte("k"), Value: bytes.Repeat([]byte(`{"a": 17}`+"\n"), 100)}
	line := m.AppendJSON(nil)
	b.SetBytes(int64(len(line)))
	for b.Loop() {
		if _, _, err := parseLine(line); err != nil {
			b.Fatal(err)
		}
	}
}

// Any input is either refused, or yields messages that can be written to a new backup.
func FuzzReader(f *testing.F) {
	f.Add(exampleStream(f))
	f.Add(exampleStream(f)[:3000])
	f.Fuzz(func(t *testing.T, stream []byte) {
		r, err := NewReader(bytes.NewReader(stream))
		if err != nil {
			return
		}
		messages, err := read(r)
		if err != nil {
			return
		}
		w, err := NewWriter(io.Discard, r.Info())
		for i := range messages {
			m := &messages[i]
			if at, _ := w.progress.at(m.Topic, m.Partition); err == nil && at.begun && at.next < m.Offset {
				err = w.Expired(m.Topic, m.Partition, m.Offset)
			}
			if err == nil {
				err = w.Add(m)
			}
		}
		for topic, first := range r.first {
			for i := range first {
				if at, _ := w.progress.at(topic, i); err == nil && at.next < first[i] {
					err = w.Expired(topic, i, first[i])
				}
			}
		}
		if _, cerr := w.Close(); err != nil || cerr != nil {
			t.Fatal(err, cerr)
		}
	})
}

// A message that was parsed from a line must stay the same when it is written and parsed again.
// Also, the fast path of parseLine must give the same result as encoding/json.
func FuzzMessage(f *testing.F) {
	_, messages := example()
	for i := range messages {
		f.Add(messages[i].AppendJSON(nil))
	}
	f.Add([]byte(`{"topic":"a","partition":0,"offset":01,"ts":1,"eps":-1,"lamport":0,"value":"\u00e9\/\u0007\"\\\n\r\t"}`))
	f.Add([]byte("{\"topic\":\"a\",\"partition\":0,\"offset\":1,\"ts\":1,\"eps\":0,\"lamport\":0,\"value\":\"\n\"}"))
	f.Fuzz(func(t *testing.T, line []byte) {
		m, _, err := parseLine(line)
		if same, _, slow := parseAny(line); utf8.Valid(line) && (!reflect.DeepEqual(m, same) || (err == nil) != (slow == nil)) {
			t.Fatalf("%s: read as %+v, %v, and by encoding/json as %+v, %v", line, m, err, same, slow)
		}
		if err != nil {
			return
		}
		again, _, err := parseLine(m.AppendJSON(nil))
		if err != nil || !bytes.Equal(again.AppendJSON(nil), m.AppendJSON(nil)) {
			t.Fatalf("%s: read as %+v, then as %+v, %v", line, m, again, err)
		}
	})
}
