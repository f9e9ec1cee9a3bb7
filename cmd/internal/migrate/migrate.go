// Package migrate reads the topics and messages in a data root of release 21388d6d, whose nodes
// have the file meta.db. It does not talk to a cluster: "wiberctl migrate" restores what it returns
// like a backup.
//
// That release never removed a log entry, so the state of a raft group is the result of applying
// its whole log. The package has its own copy of that release's formats and rules, because the
// current ones differ and keep changing.
//
// Invariants, each with a test of the same name:
//
//	SourceIsNotChanged:  no file of the data root is created, written or removed.
//	AcknowledgedIsKept:  every entry that a majority of the nodes had committed is applied.
//	DamageIsNeverSilent: damage is covered by the log of another node, or Open fails.
//
// Start reading at Open.
package migrate

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"path/filepath"
	"slices"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// Options configure Open.
type Options struct {
	// AllowDataLoss accepts a data root from which acknowledged messages may be missing. Open then
	// reads each log up to the first entry that no node has, and adds a warning.
	AllowDataLoss bool
}

// Source is a data root that was read and checked. It is not safe for concurrent use.
type Source struct {
	// ID identifies the cluster and its content.
	ID string
	// Topics are sorted by name.
	Topics []backup.Topic
	// Warnings describe missing nodes, damage and renamed topics.
	Warnings []string

	dir      string
	options  Options
	identity membership
	replicas []*replica
	locks    locks
	logs     []*groupLog       // by group: the catalogue, then the data shards
	names    map[uint64]string // the new name of each topic that was not deleted, by uid
	// partitions has the number of partitions of the same topics.
	partitions map[uint64]uint32
}

// Open reads and checks a data root, or the folder of one node. Until Close, no node can start in
// it.
func Open(ctx context.Context, dir string, o Options) (*Source, error) {
	s := &Source{dir: dir, options: o}
	err := s.openReplicas()
	if err == nil {
		err = s.chooseLogs(ctx)
	}
	if err == nil {
		err = s.check(ctx)
	}
	if err != nil {
		s.Close()
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		for _, w := range s.Warnings {
			err = fmt.Errorf("%w\n%s", err, w)
		}
		return nil, err
	}
	return s, nil
}

// Close releases the data root.
func (s *Source) Close() { s.locks.release() }

func (s *Source) warn(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

// loss handles a finding that acknowledged messages may be missing. A finding that applies to
// several groups causes one warning.
func (s *Source) loss(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	if !s.options.AllowDataLoss {
		return fmt.Errorf("%s; specify a data root with intact folders of more nodes, or copy what is there with --allow-data-loss", text)
	}
	if !slices.Contains(s.Warnings, text) {
		s.warn("%s", text)
	}
	return nil
}

// check applies all logs once, to find the topics and the ends of their partitions.
func (s *Source) check(ctx context.Context) error {
	c := newCatalogue()
	shards := s.newShards(func(_ stream, _ uint64, _ wire.Stamp, b batch.Batch) error { return batch.Check(b) })
	machines := append([]*machine{&c.machine}, machinesOf(shards)...)
	if err := s.replay(ctx, machines); err != nil {
		return err
	}
	id := sha256.New()
	fmt.Fprint(id, s.identity.ClusterID)
	for group, m := range machines {
		if m.applied < s.logs[group].last {
			if err := s.loss("entry %d of %s is damaged or missing on all nodes", m.applied+1, groupName(group)); err != nil {
				return err
			}
			s.logs[group].last = m.applied
		}
		id.Write(m.chain[:])
	}
	s.ID = fmt.Sprintf("migrate-%x", id.Sum(nil)[:12])
	return s.listTopics(c, shards)
}

func (s *Source) listTopics(c *catalogue, shards []*shard) error {
	s.names = map[uint64]string{}
	for _, name := range slices.Sorted(maps.Keys(c.topics)) {
		old := c.topics[name]
		t := backup.Topic{Object: *v1alpha1.NewTopic()}
		t.Object.Name, t.Object.Spec, t.Object.Annotations = name, old.spec, old.annotations
		if wire.CheckNewTopicName(name) != nil {
			for t.Object.Name = "_" + name; c.topics[t.Object.Name] != nil; {
				t.Object.Name = "_" + t.Object.Name
			}
			s.warn("topic %q is renamed to %q, because the paths of URLs cannot contain its name", name, t.Object.Name)
		}
		if errs := t.Object.Validate(); len(errs) > 0 {
			return fmt.Errorf("topic %s: %w", name, errs)
		}
		for p := range uint32(old.spec.Partitions) {
			shard := shards[(old.uid+uint64(p))%uint64(len(shards))]
			t.Next = append(t.Next, shard.next[stream{old.uid, p}])
		}
		s.names[old.uid] = t.Object.Name
		s.Topics = append(s.Topics, t)
	}
	// A catalogue that was cut short does not know the newest topics and partitions.
	s.partitions = map[uint64]uint32{}
	for _, t := range c.topics {
		s.partitions[t.uid] = uint32(t.spec.Partitions)
	}
	for _, shard := range shards {
		for at := range shard.next {
			if n, exists := s.partitions[at.uid]; at.uid >= c.nextUID || exists && at.partition >= n {
				return s.loss("the logs have messages of topics or partitions that the catalogue does not list")
			}
		}
	}
	return nil
}

func (s *Source) newShards(stored storedFunc) []*shard {
	shards := make([]*shard, s.identity.Shards)
	for i := range shards {
		shards[i] = newShard(stored)
	}
	return shards
}

func machinesOf(shards []*shard) (machines []*machine) {
	for _, s := range shards {
		machines = append(machines, &s.machine)
	}
	return machines
}

var errStopped = errors.New("the iteration was stopped")

// Messages reads the logs again and yields the messages of all topics, those of a partition in
// order. A message is valid until the next one is yielded. An error ends the iteration.
func (s *Source) Messages(ctx context.Context) iter.Seq2[*wire.Message, error] {
	return func(yield func(*wire.Message, error) bool) {
		var m wire.Message
		shards := s.newShards(func(at stream, offset uint64, stamp wire.Stamp, b batch.Batch) error {
			if at.partition >= s.partitions[at.uid] {
				return nil // the topic was deleted
			}
			it := batch.Iterate(b, batch.MaxBytes)
			for ; it.Next(); offset++ {
				r := it.Record()
				m = wire.Message{Topic: s.names[at.uid], Partition: int(at.partition), Offset: offset, Stamp: stamp,
					Key: r.Key, ID: r.ID, Value: r.Value, Headers: m.Headers[:0]}
				for _, h := range r.Headers {
					m.Headers = append(m.Headers, wire.Header(h))
				}
				if !yield(&m, nil) {
					return errStopped
				}
			}
			return it.Err()
		})
		machines := append([]*machine{nil}, machinesOf(shards)...)
		err := s.replay(ctx, machines)
		if err == nil && !s.isReplayed(machines) {
			err = fmt.Errorf("%s has changed or has become unreadable since it was checked", s.dir)
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, err)
		}
	}
}

// Cluster returns the old cluster as its controller stored it, to be applied with a new data root.
// It returns nil if the data root does not contain the state folder of that controller.
func (s *Source) Cluster() (*v1alpha1.Cluster, error) {
	clusters, _, err := store.Inspect(filepath.Join(s.dir, "controller", "controller.db"))
	i := slices.IndexFunc(clusters, func(c v1alpha1.Cluster) bool { return c.Name == s.identity.Cluster })
	if errors.Is(err, fs.ErrNotExist) || err == nil && i < 0 {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	old, cl := &clusters[i], v1alpha1.NewCluster()
	cl.Name, cl.Labels, cl.Annotations, cl.Spec = old.Name, old.Labels, old.Annotations, old.Spec
	cl.Spec.Memory = max(cl.Spec.Memory, v1alpha1.DefaultMemory) // that release did not enforce it
	for i := range cl.Spec.Nodes {
		cl.Spec.Nodes[i].Stopped = false
	}
	cl.Default()
	return cl, nil
}
