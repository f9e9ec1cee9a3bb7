package topics

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

var update = flag.Bool("update", false, "write the golden files")

// goldenEntry returns an entry with every kind of command except Start.
func goldenEntry(t testing.TB) []byte {
	data := beginEntry(nil, 1, 1_234_567)
	n := uint64(0)
	add := func(k Kind, body []byte) {
		n++
		c := Command{Kind: k, Stamp: Stamp{TS: 1795341600000000 + n, Eps: int64(n) - 1, Lamport: 100 + n}, Body: body}
		if k != KindConfigure && k != KindDrop && k != KindClock && k != KindLimits && k != KindTrim {
			c.Session, c.Sequence = ForwardingSession{RaftID: 3, Start: 7}, n
		}
		if n == 1 {
			c.Stamp.Eps = -1
		}
		data = AppendCommand(data, c)
	}
	b := makeBatch(t, 2, "value")
	add(KindPublish, NewPublish(Publish{UID: 5, Partition: 1, Batch: b}, 0, 0).Body)
	add(KindPublish, NewPublish(Publish{UID: 5, Partition: 1, HasID: true, ID: HashID(stream(5, 1), "id"),
		HasProducer: true, Producer: HashProducer("producer"), Epoch: 2, Seq: 17, Partitions: 3, Batch: b}, 0, 0).Body)
	add(KindPublish, NewPublish(Publish{UID: 5, Partition: 1, Restored: &wire.Restored{Offset: 17, Stamp: Stamp{TS: 1795341500000000, Eps: -1, Lamport: 9}}, Batch: b}, 0, 0).Body)
	add(KindConfigure, encode(&configure{5, 77, 3, 2, 120e6}))
	add(KindDrop, encode(&drop{5, 78}))
	add(KindClock, encode(&clock{1, 77, Chain{1, 2, 3}, []Replica{{1, 76}, {2, 75}}}))
	add(KindRefused, encode(&refused{NoTopic, 5, 1}))
	add(KindLimits, encode(&limits{1_000_000}))
	add(KindProducer, NewProducer(stream(5, 1), HashProducer("producer"), 0).Body)
	add(KindLookup, NewLookup(Publish{UID: 5, Partition: 1, HasID: true, ID: HashID(stream(5, 1), "id")}, 0).Body)
	add(KindSkip, NewSkip(Publish{UID: 5, Partition: 1, HasProducer: true, Producer: HashProducer("producer"), Epoch: 2, Seq: 18}, 0).Body)
	add(KindTrim, encode(&trim{[]Cut{{Stream: stream(5, 1), From: 3, First: 17, Bytes: 1400, Oldest: 1795341600000000}, {Stream: stream(6, 0), First: 1, Bytes: 100}}}))
	once := batch.Batch(makeBatch(t, 2, "value"))
	once.SetProducer(batch.Producer{ID: 7, Epoch: 1})
	add(KindPublish, NewPublish(Publish{UID: 5, Partition: 1, ClientTime: true, Follows: true, Batch: once}, 0, 0).Body)
	add(KindGroup, NewGroupChange(GroupChange{Name: "billing", Term: 1, Membership: &Membership{3, 2, []byte("members")},
		Offsets: []Committed{{stream(5, 1), 17, 4, "note"}}}).Body)
	add(KindForm, NewForm(Form{ClusterInfo{[16]byte{9}, 4}, []Node{{Name: "n1", RaftID: 1, UID: [16]byte{1}}, {Name: "n2", RaftID: 2, UID: [16]byte{}}}}).Body)
	add(KindEnter, NewEnter(Enter{"n2", [16]byte{2}}).Body)
	add(KindCreate, NewCreate(TopicChange{Name: "orders", Spec: DefaultSpec, SetAnnotations: true, Annotations: []Annotation{PublishAnnotation}}).Body)
	add(KindPut, NewPut(TopicChange{Name: "orders", Spec: Spec{3, Retention{1, 2, 3}, 4, 5, true, Compaction{}}}).Body)
	add(KindDelete, NewDelete(Delete{"orders", 5}).Body)
	add(KindConfirm, NewConfirm(Confirm{5, 78}).Body)
	add(KindReplace, NewReplace(Replace{"n2", [16]byte{2}, [16]byte{3}}).Body)
	return data
}

func TestGoldenEntry(t *testing.T) {
	golden(t, "entry.hex", goldenEntry(t), "a released level never changes: put the new format behind the next feature level")
	var seen []string
	it := Commands(goldenEntry(t))
	for it.Next() {
		seen = append(seen, fmt.Sprint(it.Command.Kind))
	}
	if it.Err() != nil || strings.Join(seen, " ") != "1 1 1 2 3 4 5 6 7 8 9 10 1 11 16 17 18 19 20 22 23" {
		t.Fatal(seen, it.Err())
	}
}

func TestGoldenMessages(t *testing.T) {
	o := ForwardingSession{RaftID: 3, Start: 7}
	golden(t, "requests.hex", EncodeRequests(nil, o, []Request{
		{Sequence: 4, Catalogue: 77, Lamport: 99, Kind: KindPublish, Body: []byte("body")},
		{Sequence: 5, Kind: KindDelete},
	}), "raise messageVersion")
	golden(t, "results.hex", EncodeResults(nil, o, []Result{
		{
			Sequence: 4, Code: Gap, Effect: Configured, Partition: 2, Count: 3, UID: 5, Expected: 17, Content: 10,
			Ack: wire.Ack{Offset: 6, Stamp: Stamp{TS: 1795341600000000, Eps: -1, Lamport: 100}, Term: 8, Index: 9, Synced: 2, Replicas: 3, Duplicate: true},
		},
		{Sequence: 5, NoOffset: true, ByID: true},
	}), "raise messageVersion, and the version of state files, which hold results")
	golden(t, "nack.hex", EncodeNack(nil, o, Nack{Expect: 4, Busy: true}), "raise messageVersion")
	golden(t, "ask.hex", EncodeClosedRequest(nil), "raise messageVersion")
	golden(t, "chain.hex", EncodeChain(nil, ChainReport{RaftID: 2, Index: 77, Chain: Chain{1, 2, 3}}), "raise messageVersion")
	golden(t, "closed.hex", EncodeClosed(nil, ClosedTimestamp{Term: 3, After: 1795341600000000, TS: 1795341600123456}), "raise messageVersion")
}

func TestGoldenEntryOfVersion8CanBeApplied(t *testing.T) {
	dump, err := os.ReadFile("testdata/golden/entry-v8.hex")
	if err != nil {
		t.Fatal(err)
	}
	var data []byte
	for line := range strings.Lines(string(dump)) {
		b, err := hex.DecodeString(strings.ReplaceAll(line[10:59], " ", ""))
		if err != nil {
			t.Fatal(err)
		}
		data = append(data, b...)
	}
	b := NewBroker()
	seed := AppendCommand(nil, Command{Kind: KindConfigure, Stamp: Stamp{TS: 1}, Body: encode(&configure{5, 0, 3, 1, 120e6})})
	if _, err := b.Apply(Entry{Index: 1, Term: 1, Data: seed}); err != nil {
		t.Fatal(err)
	}
	outs, err := b.Apply(Entry{Index: 2, Term: 1, Data: data})
	if err != nil || data[0] != 8 || len(outs) != 3 || outs[0].Code != OK || outs[0].Count != 2 {
		t.Fatalf("%+v, %v", outs, err)
	}
}

// Entries in older format versions can be read, back to oldestEntryVersion. All these versions have
// the same layout, so the test changes only the version byte. Other versions are rejected.
func TestPreviousEntryVersionCanBeRead(t *testing.T) {
	for version, readable := range map[byte]bool{oldestEntryVersion - 1: false, oldestEntryVersion: true, 8: true, entryVersion: true, entryVersion + 1: false} {
		data := goldenEntry(t)
		data[0] = version
		it := Commands(data)
		if it.Next() != readable || (it.Err() == nil) != readable {
			t.Errorf("version %d: %v", version, it.Err())
		}
	}
}

// golden compares a hex dump of b with a file in testdata/golden, and fails the test if they
// differ. The last argument is advice on what to do in that case.
func golden(t *testing.T, name string, b []byte, otherwise string) {
	t.Helper()
	path := filepath.Join("testdata", "golden", name)
	got := hex.Dump(b)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Fatalf("the format of %s has changed: %s\n%s", name, otherwise, got)
	}
}

// Whatever bytes an entry contains, applying it does not panic, and gives the same result on two
// replicas. Encoding a decoded command gives the original bytes again.
func FuzzApply(f *testing.F) {
	f.Add(goldenEntry(f))
	f.Add(spanEntry(f))
	f.Add([]byte{})
	g := newGroup(f)
	for i := range 5 {
		g.topic(fmt.Sprint("t", i), nil) // the last one has the uid 5
	}
	g.together(g.idempotent(stream(5, 0), batch.Producer{}, 3), g.message(stream(5, 0), "x"))
	g.send1(NewGroupChange(GroupChange{Name: "g", Offsets: committed(0, 1)}))
	for _, e := range g.log.entries {
		f.Add(e.Data)
	}
	f.Add([]byte{2, 0})
	f.Add(beginEntry(nil, 1, 1<<32-1))
	f.Add([]byte{entryVersion, 1, 0})
	f.Add(goldenEntry(f)[:200])
	f.Fuzz(func(t *testing.T, data []byte) {
		NewBroker().Apply(Entry{Index: 1, Term: 1, Data: data, Pos: Pos{Segment: 1}})
		data = withSums(data)
		again := slices.Clone(data[:min(len(data), headBytes)])
		it := Commands(data)
		for it.Next() {
			if len(again) <= headBytes {
				again = again[:it.Command.Delta]
			}
			again = AppendCommand(again, it.Command)
			if !bytes.Equal(data[it.Command.Delta:it.Command.Delta+it.Command.Len], again[len(again)-it.Command.Len:]) {
				t.Fatal("a command does not encode to itself")
			}
			DecodeStored(data[it.Command.Delta : it.Command.Delta+it.Command.Len])
		}
		if it.Err() == nil && len(data) > headBytes && !bytes.Equal(data[1:], again[1:]) {
			t.Fatal("an entry does not encode to itself")
		}
		seed := AppendCommand(nil, Command{Kind: KindConfigure, Stamp: Stamp{TS: 1}, Body: encode(&configure{5, 0, 3, 1, 120e6})})
		var chains [2]Chain
		for i := range chains {
			b := NewBroker()
			b.Apply(Entry{Index: 1, Term: 1, Data: seed, Pos: Pos{Segment: 1}})
			outs, err := b.Apply(Entry{Index: 2, Term: 1, Data: data, Pos: Pos{Segment: 1, Offset: 100}})
			if err != nil && len(outs) != 0 {
				t.Fatal("outcomes and an error")
			}
			b.Apply(Entry{Index: 3, Term: 1, Data: data, Pos: Pos{Segment: 1, Offset: 1 << 20}})
			b.Seal(1).Records(nil)
			chains[i] = b.Chain()
			NewCatalogue().Apply(Entry{Index: 1, Term: 1, Data: data})
		}
		if chains[0] != chains[1] {
			t.Fatal("Deterministic: two replicas differ")
		}
	})
}

// withSums returns a copy of an entry in which the checksum of each command is correct. Without it,
// almost every command that the fuzzer has changed would be rejected because of its checksum.
func withSums(data []byte) []byte {
	data = slices.Clone(data)
	for rest := data[min(len(data), headBytes):]; len(rest) >= HeaderBytes; {
		n := binary.LittleEndian.Uint32(rest[4:])
		if n < HeaderBytes-8 || int64(n)+8 > int64(len(rest)) {
			break
		}
		binary.LittleEndian.PutUint32(rest, commandSum(rest[:n+8]))
		rest = rest[n+8:]
	}
	return data
}

// Whatever bytes a message between nodes contains, decoding it does not panic. Encoding a decoded
// message gives the original bytes again.
func FuzzMessages(f *testing.F) {
	rs := []Request{{Sequence: 4, Catalogue: 7, Lamport: 3, Kind: KindPublish, Body: []byte("body")}, {Sequence: 6}}
	f.Add(EncodeRequests(nil, n1, rs))
	f.Add(EncodeResults(nil, n1, []Result{
		{Sequence: 1, Code: Gap, Expected: 17, Ack: wire.Ack{Stamp: Stamp{Eps: -1}, Synced: 2, Replicas: 3}},
		{NoOffset: true, Ack: wire.Ack{Duplicate: true}},
	}))
	f.Add(EncodeNack(nil, n1, Nack{Expect: 5, Busy: true}))
	f.Add(EncodeClosedRequest(nil))
	f.Add((&Fetch{ID: 1, First: 2, Last: 9, From: StreamRecord{Stream: stream(4, 1), Base: 7}}).Encode())
	f.Add((&Chunk{ID: 1, Last: 9, AsOf: 9, Batches: []StreamRecord{{Index: 3, Count: 1, Len: 4}}, Data: []byte("data")}).Encode())
	f.Add(NewBroker().Checkpoint().Snapshot())
	f.Add(EncodeChain(nil, ChainReport{Index: 3, Chain: Chain{1}}))
	f.Add(EncodeClosed(nil, ClosedTimestamp{Term: 1, After: 2, TS: 3}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if o, rs, err := DecodeRequests(b); err == nil && !bytes.Equal(EncodeRequests(nil, o, rs), b) {
			t.Fatal("requests do not encode to themselves")
		}
		if o, rs, err := DecodeResults(b); err == nil && !bytes.Equal(EncodeResults(nil, o, rs), b) {
			t.Fatal("results do not encode to themselves")
		}
		if o, n, err := DecodeNack(b); err == nil && !bytes.Equal(EncodeNack(nil, o, n), b) {
			t.Fatal("a nack does not encode to itself")
		}
		if p, err := DecodeClosed(b); err == nil && !bytes.Equal(EncodeClosed(nil, p), b) {
			t.Fatal("a closed timestamp does not encode to itself")
		}
		if c, err := DecodeChain(b, 2); err == nil && !bytes.Equal(EncodeChain(nil, c), b) {
			t.Fatal("a chain hash does not encode to itself")
		}
		if r, err := DecodeFetch(b); err == nil && !bytes.Equal(r.Encode(), b) {
			t.Fatal("a fetch does not encode to itself")
		}
		if c, err := DecodeChunk(b); err == nil {
			if _ = c.Check(&Fetch{First: 1}); !bytes.Equal(c.Encode(), b) {
				t.Fatal("a chunk does not encode to itself")
			}
		}
		_ = NewBroker().Restore(SnapshotRecords(b))
		if err := DecodeClosedRequest(b); err == nil && !bytes.Equal(EncodeClosedRequest(nil), b) {
			t.Fatal("a request for a closed timestamp does not encode to itself")
		}
	})
}

func TestMessagesRoundTrip(t *testing.T) {
	want := []Result{{
		Sequence: 1, Code: Gap, Effect: Deleted, Partition: 2, Count: 3, UID: 4, Expected: 6,
		Ack: wire.Ack{Offset: 5, Stamp: Stamp{TS: 7, Eps: -1, Lamport: 8}, Term: 9, Index: 10, Synced: 2, Replicas: 3, Duplicate: true},
	}, {NoOffset: true}}
	to, got, err := DecodeResults(EncodeResults(nil, n1, want))
	if err != nil || to != n1 || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v %v", got, err)
	}
	for n, b := range [][]byte{nil, {9}, make([]byte, 50)} {
		if _, _, err := DecodeRequests(b); err == nil {
			t.Errorf("case %d: decoded", n)
		}
		if _, _, err := DecodeResults(b); err == nil {
			t.Errorf("case %d: decoded", n)
		}
	}
}
