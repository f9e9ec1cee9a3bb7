package store

import (
	"bytes"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
)

func emptyState(t testing.TB) *State {
	disk := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	meta, err := OpenMeta(disk, "node.json")
	if err != nil {
		t.Fatal(err)
	}
	s, err := OpenState(disk, "state", meta)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A snapshot arrives in pieces that split its records, while another group saves checkpoints. Its
// level is lower than expected. Once installed, it is sent on unchanged.
func TestSnapshotPassesThroughAStateFile(t *testing.T) {
	s, snapshot := emptyState(t), topics.NewBroker().Checkpoint().Snapshot()
	in, err := s.ReceiveSnapshot(1, topics.HighestLevel())
	if err != nil {
		t.Fatal(err)
	}
	for i := range snapshot {
		err = errors.Join(err, in.Write(snapshot[i:i+1]))
	}
	err = errors.Join(err, s.Save([]GroupState{{State: topics.NewCatalogue().Checkpoint()}}, nil),
		in.Finish(crc32.Checksum(snapshot, castagnoli)), in.SetLevel(1), s.Install(in, 0, nil, nil))
	in.Abort()
	if err := errors.Join(err, s.Restore(1, topics.NewBroker())); err != nil {
		t.Fatal(err)
	}
	file := s.manifests[1].Files[0]
	if b, _ := s.fs.ReadFile("state/"+file.Name, file.Size); file.Version != 0 || b[len(fileMagic)] != firstVersion {
		t.Errorf("the manifest has version %d, and the file %d", file.Version, b[len(fileMagic)])
	}
	out, err := s.OpenSnapshot(1)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	for _, at := range []int{0, 10, 10, 50, 3, len(snapshot) - 11, len(snapshot) - 10, len(snapshot)} {
		data, more, err := out.Read(uint64(at), 10)
		if err != nil || !bytes.Equal(data, snapshot[at:min(at+10, len(snapshot))]) || more != (at+10 < len(snapshot)) {
			t.Errorf("at %d: %x, %v, %v", at, data, more, err)
		}
	}
}

// Any bytes are either refused as malformed, or give a readable file. Abort leaves nothing behind.
func FuzzIncoming(f *testing.F) {
	snapshot := topics.NewBroker().Checkpoint().Snapshot()
	f.Add(snapshot)
	f.Add(snapshot[:20])
	f.Add(bytes.Repeat(snapshot, 2))
	f.Add(bytes.Repeat([]byte{0xff}, 8))
	f.Add(make([]byte, 8))
	f.Fuzz(func(t *testing.T, b []byte) {
		s := emptyState(t)
		in, err := s.ReceiveSnapshot(1, 1)
		if err == nil {
			err = in.Write(b)
		}
		if err == nil {
			err = in.Finish(crc32.Checksum(b, castagnoli))
		}
		if err == nil {
			err = in.Restore(topics.NewBroker().Restore)
		}
		if err != nil && !errors.Is(err, topics.ErrMalformed) {
			t.Error(err)
		}
		in.Abort()
		if names, _ := s.fs.ReadDir("state"); len(names) > 0 {
			t.Errorf("%v is left", names)
		}
	})
}
