package cli

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

func TestLinesEndOnlyWithLF(t *testing.T) {
	for text, want := range map[string][]string{
		"":                 nil,
		"\n":               {""},
		"a":                {"a"},
		"a\n":              {"a"},
		"a\n\n\nb":         {"a", "", "", "b"},
		"a\r\nb\r":         {"a\r", "b\r"},
		"\xff\x00\v\u2028": {"\xff\x00\v\u2028"},
	} {
		r := newLineReader(iotest.OneByteReader(strings.NewReader(text)), 10)
		var got []string
		for {
			line, err := r.next()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatalf("%q: %v", text, err)
			}
			got = append(got, string(line))
		}
		if strings.Join(got, "|") != strings.Join(want, "|") || len(got) != len(want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestLinesOfAnySizeAreUnchanged(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var input bytes.Buffer
	for range 100 {
		line := make([]byte, random.IntN(300)*random.IntN(1000))
		for i := range line {
			if line[i] = byte(random.Uint32()); line[i] == '\n' {
				line[i] = 0
			}
		}
		input.Write(line)
		input.WriteByte('\n')
	}
	want := bytes.Clone(input.Bytes())
	var got bytes.Buffer
	out := newOutput(&got, timesvc.NewSystem(timesvc.Skew{}))
	p := &printer{out: out, format: "value"}
	r := newLineReader(&input, 300_000)
	for {
		line, err := r.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		p.message(&wire.Message{Value: line})
	}
	out.flush()
	if !bytes.Equal(got.Bytes(), want) {
		t.Error("the lines differ from what was read")
	}
}

func TestErrorForALongLineHasItsNumber(t *testing.T) {
	for _, size := range []int{10, 200_000} {
		exact := strings.Repeat("x", size)
		r := newLineReader(strings.NewReader("a\n"+exact+"\n"+exact+"x\nb\n"), size)
		for range 2 {
			if _, err := r.next(); err != nil {
				t.Fatal(err)
			}
		}
		_, err := r.next()
		var long *lineTooLongError
		if !errors.As(err, &long) || long.number != 3 || long.max != size {
			t.Errorf("got %v", err)
		}
	}
	r := newLineReader(io.MultiReader(strings.NewReader("a\nb"), iotest.ErrReader(errors.New("gone"))), 10)
	if _, err := r.next(); err != nil {
		t.Fatal(err)
	}
	if _, err := r.next(); err == nil || err.Error() != "read line 2: gone" {
		t.Errorf("got %v", err)
	}
}

func TestErrorForAnInvalidMessageHasItsLine(t *testing.T) {
	f := pubFlags{json: true}
	next := f.lines(client.Message{Topic: "t"}, strings.NewReader(`{"offset":7,"key":"","value":"a"}`+"\n"+`{"value":"b","vlaue":"c"}`+"\n"), nil)
	m, err := next()
	if err != nil || m.Topic != "t" || m.Key == nil || m.ID != nil || string(m.Value) != "a" {
		t.Errorf("%+v, %v", m, err)
	}
	if _, err = next(); err == nil || !strings.HasPrefix(err.Error(), `line 2: "vlaue" is not a field of a message; `) {
		t.Errorf("got %v", err)
	}
}

func TestMessagesAndReceiptsAsText(t *testing.T) {
	var b strings.Builder
	out := newOutput(&b, timesvc.NewSystem(timesvc.Skew{}))
	p := &printer{out: out}
	for _, m := range []wire.Message{
		{Topic: "orders", Offset: 42, Stamp: wire.Stamp{TS: 1795341600123456, Eps: -1}, Value: []byte("hello wörld")},
		{Topic: "orders", Partition: 3, Partitioned: true, Offset: 7, Stamp: wire.Stamp{TS: 1795341600000001, Eps: 180}, Key: []byte("k"), ID: []byte("i 1"),
			Headers: []wire.Header{{Name: []byte("h"), Value: []byte("v\n")}}, Late: true, Value: []byte("\xff\x1b[31m")},
	} {
		p.message(&m)
	}
	for _, r := range []wire.Receipt{
		{Topic: "orders", Ack: wire.Ack{Offset: 42, Stamp: wire.Stamp{TS: 1795341600123456, Eps: -1, Lamport: 991}, Term: 7, Index: 1201, Synced: 2, Replicas: 3}},
		{Topic: "orders", Ack: wire.Ack{Offset: wire.NoOffset, Stamp: wire.Stamp{TS: 1795341600123456}, Duplicate: true, Replicas: 1, Synced: 1}},
	} {
		p.receipt(&r)
	}
	out.flush()
	want := `orders@42 2026-11-22T10:00:00.123456Z eps=-1 | hello wörld
orders/3@7 2026-11-22T10:00:00.000001Z eps=180 key=k id=i 1 hdr.h="v\n" late | "\xff\x1b[31m"
orders@42 2026-11-22T10:00:00.123456Z eps=-1 lamport=991 term=7 index=1201 synced=2/3
orders@- 2026-11-22T10:00:00.123456Z eps=0 lamport=0 term=0 index=0 synced=1/1 duplicate
`
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
}

func TestAKafkaRecordIsPrinted(t *testing.T) {
	var text bytes.Buffer
	p := &printer{out: newOutput(&text, timesvc.NewSystem(timesvc.Skew{}))}
	p.message(&wire.Message{
		Topic: "a", RecordFields: wire.RecordFields{Created: 1500, HasCreated: true, Null: true},
		Headers: []wire.Header{{Name: []byte("a")}, {Name: []byte("a"), Value: []byte{}}},
	})
	p.out.flush()
	if want := " created=1970-01-01T00:00:01.500Z hdr.a hdr.a= null | \n"; !strings.HasSuffix(text.String(), want) {
		t.Errorf("got %q, want the suffix %q", text.String(), want)
	}
}
