package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// shard is a Broker with its log.
type shard struct {
	t      *testing.T
	broker *topics.Broker
	log    []topics.Entry
	ts     uint64
	last   uint64 // ts of the last entry
}

// maxIDs is the number of ids that a shard remembers.
const maxIDs = 1000

var le = binary.LittleEndian

func newShard(t *testing.T) *shard {
	return &shard{t: t, broker: topics.NewBroker(), ts: 1e6, last: 1e6}
}

// publish applies an entry with n publishes, each of which has a message id.
func (s *shard) publish(rng *rand.Rand, n int) {
	s.t.Helper()
	records := []batch.Record{{Value: []byte("value")}}
	b, err := batch.Build(nil, records)
	if err != nil {
		s.t.Fatal(err)
	}
	var data []byte
	if len(s.log) == 0 {
		for uid := uint64(1); uid <= 50; uid++ {
			s.ts++
			body := le.AppendUint64(nil, uid)
			body = le.AppendUint64(body, uid) // index in the catalogue
			body = le.AppendUint32(body, 4)   // partitions
			body = le.AppendUint64(body, 1)   // generation
			body = le.AppendUint64(body, 5e6) // dedupWindow
			data = topics.AppendCommand(data, topics.Command{Kind: topics.KindConfigure, Stamp: topics.Stamp{TS: s.ts}, Body: body})
		}
		limits := le.AppendUint64(nil, maxIDs)
		data = topics.AppendCommand(data, topics.Command{Kind: topics.KindLimits, Stamp: topics.Stamp{TS: s.ts}, Body: limits})
	}
	from := topics.ForwardingSession{RaftID: 1 + rng.Uint64N(2), Start: 1}
	next, _ := s.broker.NextSequence(from)
	for i := range n {
		s.ts += rng.Uint64N(20_000) + 1
		st := topics.Stream{UID: 1 + rng.Uint64N(50), Partition: rng.Uint32N(4)}
		p := topics.Publish{UID: st.UID, Partition: st.Partition, HasID: true, ID: topics.HashID(st, fmt.Sprint(rng.IntN(100))), Batch: b}
		data = topics.AppendCommand(data, topics.Command{
			Kind: topics.KindPublish, Session: from, Sequence: next + uint64(i), Stamp: topics.Stamp{TS: s.ts}, Body: topics.NewPublish(p, 0, 0).Body,
		})
	}
	le.PutUint32(data[1:], uint32(s.ts-s.last)) // set the time that has elapsed since the previous entry
	s.last = s.ts
	e := topics.Entry{Index: uint64(len(s.log) + 1), Term: 1, Data: data, Pos: topics.Pos{Segment: uint64(len(s.log)/10 + 1)}}
	s.log = append(s.log, e)
	outs, err := s.broker.Apply(e)
	if err != nil || len(outs) != n {
		s.t.Fatal(len(outs), err)
	}
	for _, out := range outs {
		if code := out.Result.Code; code != topics.OK && code != topics.Busy { // Busy is expected once the shard has maxIDs ids
			s.t.Fatalf("a publish was refused: %+v", out)
		}
	}
}

// restart restores a broker from the state and applies the rest of the log.
func (s *shard) restart(st *State, group uint64) *topics.Broker {
	s.t.Helper()
	b := topics.NewBroker()
	if err := st.Restore(group, b); err != nil {
		s.t.Fatal(err)
	}
	for _, e := range s.log {
		if _, err := b.Apply(e); err != nil {
			s.t.Fatal(err)
		}
	}
	if b.Chain() != s.broker.Chain() {
		s.t.Fatalf("group %d: chain %s after a restart, %s before", group, b.Chain(), s.broker.Chain())
	}
	return b
}

// open opens the checkpoints on a disk.
func open(t *testing.T, fsys vfs.FS) *State {
	t.Helper()
	meta, err := OpenMeta(fsys, "node/node.json")
	if err != nil {
		t.Fatal(err)
	}
	st, err := OpenState(fsys, "node/state", meta)
	if err != nil {
		t.Fatal(err)
	}
	st.maxDeltas = 3
	return st
}

// The test saves checkpoints of two groups while the power fails at random moments, and restarts
// both groups from the files. After each failure, either both groups have the old checkpoint or
// both have the new one.
func TestWholeCheckpoint(t *testing.T) {
	var crashes, merged, restored int
	for seed := range uint64(25) {
		rng := rand.New(rand.NewPCG(seed, 5))
		disk := vfstest.NewMem(rng)
		shards := []*shard{newShard(t), newShard(t)}
		st := open(t, disk)
		var applied [2]uint64 // applied indexes of the checkpoint that a restart must find
		for range 60 {
			for _, s := range shards {
				for range rng.IntN(4) {
					s.publish(rng, 1+rng.IntN(5))
				}
			}
			if rng.IntN(2) == 0 {
				continue
			}
			if rng.IntN(3) == 0 {
				disk.PowerOffAfter(1 + rng.IntN(30))
			}
			var groups []GroupState
			var next [2]uint64
			for i, s := range shards {
				groups = append(groups, GroupState{Group: uint64(i), ConfState: []byte{byte(i), 7}, State: s.broker.Checkpoint()})
				next[i] = groups[i].State.Applied
			}
			err := st.Save(groups, nil)
			if n := disk.OpenFiles(); n > 0 {
				t.Fatalf("%d files are still open after a checkpoint (error: %v)", n, err)
			}
			if err == nil {
				for i, g := range groups {
					applied[i] = g.State.Applied
					if m, ok := st.Manifest(uint64(i)); !ok || m.Applied != g.State.Applied || string(m.ConfState) != string([]byte{byte(i), 7}) {
						t.Fatalf("manifest %+v", m)
					} else if len(m.Files) == 1 && groups[i].State.Applied > 5 && !groups[i].State.Full {
						merged++
					}
				}
				disk.PowerOffAfter(0)
				if rng.IntN(3) > 0 {
					continue
				}
			} else if !disk.Off() {
				t.Fatal(err)
			}
			crashes++
			disk = disk.Crash()
			st = open(t, disk)
			both := [2]uint64{}
			for i, s := range shards {
				m, ok := st.Manifest(uint64(i))
				if both[i] = m.Applied; ok {
					restored++
				}
				s.broker = s.restart(st, uint64(i))
			}
			if both != applied && both != next {
				t.Fatalf("seed %d: the checkpoint is at %v; it was at %v, and the failed one was to be at %v", seed, both, applied, next)
			}
			applied = both
		}
		if names, err := disk.ReadDir("node/state"); err != nil || len(names) > 30 {
			t.Fatalf("%d files are left, %v", len(names), err)
		}
	}
	if crashes == 0 || merged == 0 || restored == 0 {
		t.Fatalf("the test did too little: %d crashes, %d merges, %d restores", crashes, merged, restored)
	}
}

// The test flips random bits in state files, one at a time. Each time, Restore must return a
// CorruptError that names the damaged file. Restore must also fail if a file is missing.
func TestDamageIsNamed(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 6))
	disk := vfstest.NewMem(rng)
	s := newShard(t)
	st := open(t, disk)
	for range 2 {
		s.publish(rng, 50)
		if err := st.Save([]GroupState{{Group: 3, State: s.broker.Checkpoint()}}, nil); err != nil {
			t.Fatal(err)
		}
	}
	m, _ := st.Manifest(3)
	if len(m.Files) != 2 {
		t.Fatalf("%d files", len(m.Files))
	}
	s.restart(st, 3)
	for _, f := range m.Files {
		path := "node/state/" + f.Name
		for range 300 {
			off, bit := rng.Int64N(f.Size), uint(rng.IntN(8))
			if err := disk.Flip(path, off, bit); err != nil {
				t.Fatal(err)
			}
			err := st.Restore(3, topics.NewBroker())
			var corrupt *CorruptError
			if !errors.As(err, &corrupt) || !strings.HasSuffix(corrupt.File, f.Name) {
				t.Fatalf("bit %d of byte %d of %s: %v", bit, off, f.Name, err)
			}
			if err := disk.Flip(path, off, bit); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.restart(open(t, disk), 3)
	if err := disk.Remove("node/state/" + m.Files[1].Name); err != nil {
		t.Fatal(err)
	}
	if err := st.Restore(3, topics.NewBroker()); err == nil {
		t.Fatal("a missing file is not reported")
	}
}

func TestMergeRemovesForgottenRecords(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 7))
	disk := vfstest.NewMem(rng)
	s := newShard(t)
	st := open(t, disk)
	var smallest, largest uint64 = 1 << 60, 0
	for range 40 {
		s.publish(rng, 100)
		s.ts += 10e6 // advance by 10 s, which is longer than the topics' dedupWindow of 5 s
		if err := st.Save([]GroupState{{Group: 1, State: s.broker.Checkpoint()}}, nil); err != nil {
			t.Fatal(err)
		}
		if m, _ := st.Manifest(1); len(m.Files) == 1 {
			smallest, largest = min(smallest, m.Files[0].Records), max(largest, m.Files[0].Records)
		}
	}
	// After 4,000 publishes with ids, the files should hold only about maxIDs ids, because merges
	// drop the forgotten ones.
	m, _ := st.Manifest(1)
	ids := uint64(0)
	records, err := openMerge(disk, "node/state", m.Files, 1)
	if err != nil {
		t.Fatal(err)
	}
	for {
		key, _, err := records.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if key[0] == 5 {
			ids++
		}
	}
	if ids == 0 || ids > maxIDs+500 || smallest == largest {
		t.Fatalf("%d ids in the files, bases of %d to %d records", ids, smallest, largest)
	}
}

// Whatever a state file contains, the reader must not panic, and must not return more bytes than
// the file has.
func FuzzStateFile(f *testing.F) {
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	w, err := newFileWriter(disk, "x", firstVersion, 1, 2)
	if err != nil {
		f.Fatal(err)
	}
	for _, k := range []string{"a", "b", "c"} {
		if err := w.add([]byte(k), []byte("value"), k == "b"); err != nil {
			f.Fatal(err)
		}
	}
	file, err := w.finish("x")
	if err != nil {
		f.Fatal(err)
	}
	b, _ := disk.ReadFile("x", 1<<20)
	f.Add(b)
	f.Add(b[:40])
	f.Fuzz(func(t *testing.T, b []byte) {
		disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
		if err := disk.WriteFile("x", b); err != nil {
			t.Fatal(err)
		}
		file := file
		file.Size = int64(len(b))
		r, err := openFileReader(disk, ".", file, 1)
		if err != nil {
			return
		}
		n := 0
		for err == nil {
			if err = r.next(); err == nil {
				n += len(r.key) + len(r.value)
			}
		}
		if n > len(b) {
			t.Fatalf("%d bytes of records from %d", n, len(b))
		}
		r.f.Close()
	})
}

// If a file is truncated while it is being read, the reader must report it as damaged. It must not
// mistake the end of the shortened file for the normal end of the records.
func TestFileIsTruncatedWhileItIsRead(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 6))
	disk := vfstest.NewMem(rng)
	s, st := newShard(t), open(t, disk)
	s.publish(rng, 50)
	if err := st.Save([]GroupState{{Group: 1, State: s.broker.Checkpoint()}}, nil); err != nil {
		t.Fatal(err)
	}
	m, _ := st.Manifest(1)
	records, err := openMerge(disk, "node/state", m.Files, 1)
	if err != nil {
		t.Fatal(err)
	}
	f, err := disk.Open("node/state/" + m.Files[0].Name)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Truncate(headerBytes); err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, _, err = records.next()
	}
	if _, ok := errors.AsType[*CorruptError](err); !ok {
		t.Errorf("reading ends with %v", err)
	}
}
