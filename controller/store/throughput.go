package store

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"time"

	"go.etcd.io/bbolt"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

var throughputBucket = []byte("throughput")

// maxPerSecond is more messages than any cluster can store in a second. A larger count in the file
// therefore means that the file is damaged.
const maxPerSecond = 1e9

// Throughput records how many messages a cluster stored in each second. These counts are computed
// from the reports of the cluster's nodes.
type Throughput struct {
	Cluster string
	Minutes []Minute
	// Nodes has the last report of each node.
	Nodes map[string]Reported
}

// Minute is the number of messages that a cluster stored in each second of a minute.
type Minute struct {
	// Begin is the first second of the minute in Unix time. It is a multiple of 60.
	Begin int64
	// Messages is NaN for seconds without a report.
	Messages [60]float32
}

// Reported is one report of a node. It counts the messages that the node has stored since it
// started.
type Reported struct {
	At          time.Time `json:"at"`
	Incarnation uint64    `json:"incarnation"`
	// Stored is the number of messages that the node has stored in all shards together.
	Stored uint64 `json:"stored"`
	// Leads has one entry for each shard that the node leads. The key is the shard's group id, and
	// the value is the number of messages that the node has stored in that shard.
	Leads map[string]uint64 `json:"leads,omitempty"`
}

// PutThroughput writes the Minutes and Nodes of the given clusters in one transaction. It also
// removes their minutes that begin before oldest, which is a Unix time in seconds. A cluster that
// is not in the store is skipped without an error, because it may have just been deleted.
func (s *Store) PutThroughput(all []Throughput, oldest int64) error {
	return s.commit(func(tx *bbolt.Tx) error {
		b := tx.Bucket(throughputBucket)
		for _, t := range all {
			if tx.Bucket(objectsBucket).Get(Key{Kind: v1alpha1.KindCluster, Name: t.Cluster}.bytes()) == nil {
				continue
			}
			nodes, err := json.Marshal(t.Nodes)
			if err != nil {
				return err
			}
			err = b.Put([]byte(t.Cluster), nodes)
			for _, m := range t.Minutes {
				v, _ := binary.Append(nil, binary.BigEndian, m.Messages) // encoding numbers cannot fail
				err = errors.Join(err, b.Put(minuteKey(t.Cluster, m.Begin), v))
			}
			if err = errors.Join(err, dropMinutes(b, t.Cluster, oldest)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Throughput returns the stored throughput of a cluster, with the minutes in chronological order.
// Damaged minutes and damaged reports are left out.
func (s *Store) Throughput(cluster string) (Throughput, error) {
	t := Throughput{Cluster: cluster}
	err := s.view(func(tx *bbolt.Tx) error {
		b := tx.Bucket(throughputBucket)
		if json.Unmarshal(b.Get([]byte(cluster)), &t.Nodes) != nil {
			t.Nodes = nil
		}
		prefix := []byte(cluster + sep)
		c := b.Cursor()
		for k, v := c.Seek(prefix); bytes.HasPrefix(k, prefix); k, v = c.Next() {
			if m, ok := decodeMinute(k[len(prefix):], v); ok {
				t.Minutes = append(t.Minutes, m)
			}
		}
		return nil
	})
	return t, err
}

func decodeMinute(begin, v []byte) (m Minute, ok bool) {
	if len(begin) != 8 || len(v) != binary.Size(m.Messages) {
		return m, false
	}
	m.Begin = int64(binary.BigEndian.Uint64(begin))
	_, _ = binary.Decode(v, binary.BigEndian, &m.Messages) // the size was checked
	for _, n := range m.Messages {
		if n < 0 || n > maxPerSecond {
			return m, false
		}
	}
	return m, m.Begin >= 0 && m.Begin%60 == 0
}

// dropMinutes removes the minutes of a cluster that begin before the given time.
func dropMinutes(b *bbolt.Bucket, cluster string, before int64) error {
	c := b.Cursor()
	end := minuteKey(cluster, before)
	for {
		k, _ := c.Seek([]byte(cluster + sep))
		if k == nil || bytes.Compare(k, end) >= 0 {
			return nil
		}
		if err := c.Delete(); err != nil {
			return err
		}
	}
}

// dropThroughput removes the throughput of a cluster.
func dropThroughput(tx *bbolt.Tx, cluster string) error {
	b := tx.Bucket(throughputBucket)
	return errors.Join(b.Delete([]byte(cluster)), dropMinutes(b, cluster, math.MaxInt64))
}

func minuteKey(cluster string, begin int64) []byte {
	return binary.BigEndian.AppendUint64([]byte(cluster+sep), uint64(begin))
}
