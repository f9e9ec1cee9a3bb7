package server

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"net"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// gzipBatch returns a compressed batch with n records of the given size. The parameter count is the
// number of records that the batch's header states; if it differs from n, the batch is invalid.
func gzipBatch(t *testing.T, n, size, count int) []byte {
	t.Helper()
	records := make([]batch.Record, n)
	for i := range records {
		records[i].Value = bytes.Repeat([]byte{'x'}, size)
	}
	plain, err := batch.Build(nil, records)
	if err != nil {
		t.Fatal(err)
	}
	out := bytes.NewBuffer(bytes.Clone(plain[:batch.HeaderBytes]))
	z, _ := gzip.NewWriterLevel(out, gzip.BestSpeed)
	_, _ = z.Write(plain[batch.HeaderBytes:])
	_ = z.Close()
	b := out.Bytes()
	b[22] = 1 // set the codec to gzip; docs/internals/formats/batch.md lists the byte positions
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	binary.BigEndian.PutUint32(b[23:], uint32(count-1))
	binary.BigEndian.PutUint32(b[57:], uint32(count))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

// replies sends a request, and returns the reply followed by all messages that the session's
// subscriptions have to send.
func replies(t *testing.T, s *session, line string) string {
	t.Helper()
	all := []byte(answer(t, s, line))
	for more := true; more; s.out = s.out[:0] {
		more = s.pump()
		all = append(all, s.out...)
	}
	return string(all)
}

func TestNoMessagesBelowAFirstOffsetInsideABatch(t *testing.T) {
	for line, want := range map[string]string{
		"HISTORY a":                        "+END a n=2 next=4 ",
		"HISTORY a reverse":                "+END a n=2 next=2 ",
		"HISTORY a from=1":                 "offset 1 of topic=a is below the start: first=2",
		"SUB a s from=earliest":            "MSG a s 2 ",
		"SUB a s from=earliest order=time": "MSG a s 2 ",
		"SUB a s from=1":                   "next=2 offset 1 of topic=a is below the start: first=2",
	} {
		fake := backendtest.New()
		makeTopics(t, fake, 1, "a")
		fake.Append("a", 0, batchOf(t, "gone", "gone", "2", "3"))
		s := newTestSession(t, fake)
		s.srv.backend = trimsOnRead{fake}
		if got := replies(t, s, line); !strings.Contains(got, want) || strings.Contains(got, "gone") {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
		s.end()
	}
}

// trimsOnRead is a backend that removes the first two messages of topic "a" just before each read.
// They thus expire after a request has chosen its offsets.
type trimsOnRead struct{ *backendtest.Fake }

func (b trimsOnRead) Read(s topics.Stream, from uint64, n int) ([]topics.StoredBatch, error) {
	b.Trim("a", 0, 2)
	return b.Fake.Read(s, from, n)
}

func (b trimsOnRead) ReadBack(s topics.Stream, until uint64, n int) ([]topics.StoredBatch, error) {
	b.Trim("a", 0, 2)
	return b.Fake.ReadBack(s, until, n)
}

func TestAnUnreadableBatchSaysWhereToContinue(t *testing.T) {
	fake := backendtest.New()
	makeTopics(t, fake, 2, "a")
	fake.Append("a", 1, oneRecord(t, "before"))
	fake.Append("a", 0, gzipBatch(t, 4, 1, 3))
	fake.Append("a", 0, oneRecord(t, "after"))
	for line, want := range map[string][]string{
		"HISTORY a/0":                 {"-ERR UNREADABLE offsets 0 to 2 of topic=a/0 ", "from=3"},
		"HISTORY a/0 reverse":         {"after\n-ERR UNREADABLE", "until=0"},
		"HISTORY a":                   {"before\n-ERR UNREADABLE", "from=2026-11-22T10:00:00.000003Z"},
		"HISTORY a/0 from=3":          {"after\n+END"},
		"SUB a/0 s from=0":            {"-ERR UNREADABLE sub=s next=3 "},
		"SUB a/0 s from=0 order=time": {"-ERR UNREADABLE sub=s next=3 "},
	} {
		s := newTestSession(t, fake)
		got := replies(t, s, line)
		for _, part := range want {
			if !strings.Contains(got, part) {
				t.Errorf("%s: %s, want %s", line, got, part)
			}
		}
		s.end()
	}
}

func TestAPageEndsBeforeAnUnreadableBatch(t *testing.T) {
	d := newDoor(t)
	makeTopics(t, d.fake, 1, "a")
	d.fake.Append("a", 0, gzipBatch(t, 2, 1, 2))
	d.fake.Append("a", 0, gzipBatch(t, 4, 1, 3))
	if status, body, _ := d.ask("GET", "/topics/a/messages", "", ""); status != 200 || !strings.Contains(body, `"value":"x"}],"next":2,`) {
		t.Errorf("the first page: %d %s", status, body)
	}
	if status, body, _ := d.ask("GET", "/topics/a/messages?from=2", "", ""); status != 409 || !strings.Contains(body, "continue with from=5") {
		t.Errorf("the second page: %d %s", status, body)
	}
}

// countsReads counts the reads of batches.
type countsReads struct {
	*backendtest.Fake
	n int
}

func (b *countsReads) Read(s topics.Stream, from uint64, n int) ([]topics.StoredBatch, error) {
	b.n++
	return b.Fake.Read(s, from, n)
}

func TestALargeBatchIsNotReadAgainForEachRecord(t *testing.T) {
	const records = 20
	fake := backendtest.New()
	makeTopics(t, fake, 2, "a")
	b := gzipBatch(t, records, mergeBytes/records, records)
	for _, p := range []uint32{0, 1, 0} {
		fake.Append("a", p, b)
	}
	for _, line := range []string{"HISTORY a", "SUB a s from=earliest", "SUB a s from=earliest order=time"} {
		s, counted := newTestSession(t, fake), &countsReads{Fake: fake}
		s.srv.backend = counted
		if n := strings.Count(replies(t, s, line), "MSG "); n != 3*records || counted.n > 10 {
			t.Errorf("%s: %d messages with %d reads", line, n, counted.n)
		}
		s.end()
	}
}

func TestDecompressedRecordsCountAsMemory(t *testing.T) {
	fake := backendtest.New()
	makeTopics(t, fake, 1, "a")
	fake.Append("a", 0, gzipBatch(t, 100, 10_000, 100))
	s := newTestSession(t, fake)
	defer s.end()
	s.conn = discarded{}
	answer(t, s, "SUB a s from=0")
	for sent := true; sent; {
		s.pump()
		last := bytes.Contains(s.out, []byte("MSG a s 99 "))
		if err := s.flush(); err != nil {
			t.Fatal(err)
		}
		if used := s.srv.large.InUse(); last && used != 0 || !last && used < 1e6 {
			t.Fatalf("%d bytes are reserved; the batch is sent: %v", used, last)
		}
		sent = !last
	}
}

// discarded is a connection that accepts everything.
type discarded struct{ net.Conn }

func (discarded) Write(p []byte) (int, error) { return len(p), nil }
func (discarded) Close() error                { return nil }

// Features that only Kafka records have (a creation time, a null value, unusual headers) can be
// restored over the text protocol, and are read back unchanged.
func TestKafkaRecordsOverText(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	const fields = " created=-1 id=i hdr.a hdr.a= hdr.=%FF hdr.wiber.id=2 null=1"
	st.say("", "PUBN a/0 0 restore=0,5000,1,1"+fields, "", "PUBN a/0 1 restore=1,5000,1,1", "x")
	st.expect("", "+ACK a 0", "+ACK a 1")
	s := newTestSession(t, st.fake)
	defer s.end()
	got := answer(t, s, "HISTORY a")
	if !strings.Contains(got, fields+" 0\n\n") || strings.Count(got, "created=") != 1 {
		t.Errorf("%s, want%s", got, fields)
	}
	var reply wire.Reply
	if err := wire.NewReplyReader(strings.NewReader(got), 0).Next(&reply); err != nil {
		t.Fatal(err)
	}
	const want = `"created":-1,"id":"i","headersBase64":[["YQ==",null],["YQ==",""],["","/w=="],["d2liZXIuaWQ=","Mg=="]],"null":true,"value":""}`
	if text := string(reply.Message.AppendJSON(nil)); !strings.HasSuffix(text, want) {
		t.Errorf("%s, want %s", text, want)
	}
	topic, _ := st.fake.Topic("a")
	stored, _ := st.fake.Read(topic.Stream(0), 1, 1)
	if ms := batch.Batch(stored[0].Batch).MaxTimestamp(); ms != 5 {
		t.Errorf("a restored record has the timestamp %d, want its original time, 5", ms)
	}
}

func TestARecordAboveTheNodesMaximumIsRead(t *testing.T) {
	stream := wire.AppendHello(nil, &wire.Hello{Max: 1000})
	stream = wire.AppendMessage(stream, "-", &wire.Message{Topic: "a", Key: make([]byte, 100_000), Value: make([]byte, 100_000)})
	in := wire.NewReplyReader(bytes.NewReader(stream), 0)
	for range 2 {
		if err := in.Next(new(wire.Reply)); err != nil {
			t.Fatal(err)
		}
	}
}
