package store

import (
	"errors"
	"math"
	"path/filepath"
	"reflect"
	"testing"

	"go.etcd.io/bbolt"
)

// minute returns a minute with n messages in its first second; the other seconds are unknown.
func minute(begin int64, n float32) Minute {
	m := Minute{Begin: begin}
	for i := range m.Messages {
		m.Messages[i] = float32(math.NaN())
	}
	m.Messages[0] = n
	return m
}

// minutes reads the stored minutes of a cluster. It returns a map from the beginning of each minute
// to the number of messages in that minute's first second.
func minutes(t *testing.T, s *Store, cluster string) map[int64]float32 {
	t.Helper()
	got, err := s.Throughput(cluster)
	if err != nil {
		t.Fatal(err)
	}
	all := map[int64]float32{}
	for _, m := range got.Minutes {
		all[m.Begin] = m.Messages[0]
		if !math.IsNaN(float64(m.Messages[59])) {
			t.Errorf("the last second of %d has %v messages", m.Begin, m.Messages[59])
		}
	}
	return all
}

func putThroughput(t *testing.T, s *Store, oldest int64, all ...Throughput) {
	t.Helper()
	if err := s.PutThroughput(all, oldest); err != nil {
		t.Fatal(err)
	}
}

func TestThroughputIsStored(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	s := open(t, path)
	if err := errors.Join(s.db.Update(func(tx *bbolt.Tx) error { return tx.DeleteBucket(throughputBucket) }), s.Close()); err != nil {
		t.Fatal(err)
	}
	s = open(t, path) // the file now looks as if an older Wiber, without this bucket, wrote it
	put(t, s, demo("demo"), Created)
	put(t, s, demo("demo2"), Created)
	nodes := map[string]Reported{"n1": {At: start, Incarnation: 7, Stored: 30, Leads: map[string]uint64{"0": 30}}}
	putThroughput(t, s, 0,
		Throughput{Cluster: "demo", Minutes: []Minute{minute(60, 1), minute(120, 2)}, Nodes: nodes},
		Throughput{Cluster: "demo2", Minutes: []Minute{minute(60, 9)}},
		Throughput{Cluster: "deleted", Minutes: []Minute{minute(60, 9)}, Nodes: nodes})
	putThroughput(t, s, 120, Throughput{Cluster: "demo", Minutes: []Minute{minute(120, 3), minute(180, 4)}, Nodes: nodes})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, path)
	if got, want := minutes(t, s, "demo"), (map[int64]float32{120: 3, 180: 4}); !reflect.DeepEqual(got, want) {
		t.Errorf("kept %v, want %v", got, want)
	}
	if got, err := s.Throughput("demo"); err != nil || !reflect.DeepEqual(got.Nodes, nodes) {
		t.Errorf("kept %v, %v, want %v", got.Nodes, err, nodes)
	}

	if err := s.Delete(KeyOf(demo("demo")), ""); err != nil {
		t.Fatal(err)
	}
	for cluster, want := range map[string]int{"demo": 0, "demo2": 1, "deleted": 0} {
		if got, err := s.Throughput(cluster); err != nil || len(got.Minutes) != want || len(got.Nodes) != 0 {
			t.Errorf("of the cluster %s: %v, %v", cluster, got, err)
		}
	}
}

// A file with damaged throughput records still opens. The damaged records are ignored, and the
// intact ones are returned.
func TestDamagedThroughputIsIgnored(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	s := open(t, path)
	put(t, s, demo("demo"), Created)
	putThroughput(t, s, 0, Throughput{Cluster: "demo", Minutes: []Minute{minute(60, 1), minute(120, -1), minute(180, 1e30), minute(240, float32(math.Inf(1))), minute(301, 1), minute(360, 6)}})
	err := s.db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket(throughputBucket)
		return errors.Join(b.Put([]byte("demo"), []byte(`{"n1":{"at":5}}`)), b.Put(minuteKey("demo", 420), []byte("short")), b.Put([]byte("demo"+sep+"x"), nil))
	})
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	s = open(t, path)
	if got, want := minutes(t, s, "demo"), (map[int64]float32{60: 1, 360: 6}); !reflect.DeepEqual(got, want) {
		t.Errorf("read %v, want %v", got, want)
	}
	if got, _ := s.Throughput("demo"); got.Nodes != nil {
		t.Errorf("read %v", got.Nodes)
	}
}
