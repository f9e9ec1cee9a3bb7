package e2e

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// failoverPartitions equals the cluster's number of shards, so a topic has one partition in every
// shard. The coordinator of a consumer group is the leader of a shard, so it also leads one of the
// partitions that the group reads.
const failoverPartitions = 4

// All Kafka clients produce and consume during three kinds of failure. First their coordinators and
// partition leaders are killed, then the nodes are restarted one by one, and then all nodes are
// killed at once. No record is lost, and no consumer group rebalances. The records of idempotent
// producers are stored once and in order.
func testKafkaFailover(t *testing.T, c *kafkaCluster) {
	var loads []*kafkaLoad
	for _, k := range c.clients {
		loads = append(loads, startKafkaLoad(t, c, k))
	}
	awaitKafkaProgress(t, loads)
	generations := map[string]int32{}
	for _, l := range loads {
		generations[l.name] = c.stableGroup(l.name, 1).generation
	}
	// Commit an offset for a consumer group that has no consumers, to check later that the offset
	// survives the failures. The other groups cannot show this: if their offsets were lost, their
	// consumers would simply commit them again.
	var idle kadm.Offsets
	idle.AddOffset(loads[0].name, 0, 7, -1)
	c.check(c.admin.CommitAllOffsets(c.ctx, "idle", idle))

	for spared := slices.Clone(loads); len(spared) > 0; {
		victim := c.stableGroup(spared[0].name, 1).coordinator
		spared = slices.DeleteFunc(spared, func(l *kafkaLoad) bool { return c.stableGroup(l.name, 1).coordinator == victim })
		c.killAndAwait(victim)
		awaitKafkaProgress(t, loads)
	}
	for _, name := range c.names { // a rolling restart
		c.run("restart", name)
		c.awaitReady(c.names...)
	}
	awaitKafkaProgress(t, loads)
	c.killAndAwait(c.names...)
	awaitKafkaProgress(t, loads)
	c.awaitCommitted("idle", idle)

	subtests := map[string]func(*testing.T){}
	for _, l := range loads {
		subtests[l.name] = func(t *testing.T) {
			c := c.forKafka(t, nil)
			l.stopProducer()
			ends := l.checkRecords(t, c)
			c.awaitCommitted(l.name, ends)
			if got := c.stableGroup(l.name, 1).generation; got != generations[l.name] {
				t.Errorf("the group has rebalanced: its generation changed from %d to %d", generations[l.name], got)
			}
			l.member.stop()
			l.checkNextMember(t, c, ends)
		}
	}
	together(t, subtests)
}

// killAndAwait kills nodes with SIGKILL, and waits until they are ready again.
func (c *kafkaCluster) killAndAwait(names ...string) {
	pids := map[string]int{}
	for _, name := range names {
		pids[name] = c.pid(name)
	}
	for _, pid := range pids {
		c.check(syscall.Kill(pid, syscall.SIGKILL))
	}
	for name, pid := range pids {
		c.awaitRestart(name, pid)
	}
	c.awaitReady(c.names...)
}

// awaitCommitted waits until a consumer group's committed offsets equal those in want.
func (c *kafkaCluster) awaitCommitted(group string, want kadm.Offsets) {
	c.t.Helper()
	eventually(c.t, 30*time.Second, "group "+group+" has its offsets", func() error {
		got, err := c.admin.FetchOffsets(c.ctx, group)
		for _, o := range want.Sorted() {
			if at := got[o.Topic][o.Partition].At; at != o.At {
				return fmt.Errorf("partition %d is at %d instead of %d: %v", o.Partition, at, o.At, err)
			}
		}
		return nil
	})
}

// kafkaLoad is a producer that sends the numbers 0, 1, 2 and so on, and a consumer that reads them.
// The topic and the consumer group are both named after the Kafka client.
type kafkaLoad struct {
	kafkaClient
	member       *groupMember
	stopProducer func() // returns when every record has been acknowledged or has failed
	sent         int    // number of records sent; read it only after stopProducer has returned
}

func startKafkaLoad(t *testing.T, c *kafkaCluster, k kafkaClient) *kafkaLoad {
	c.createTopic(k.name, failoverPartitions)
	l := &kafkaLoad{kafkaClient: k, member: k.join(t, c.brokers, k.name, k.name)}
	lines, w := io.Pipe()
	stopc := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		defer lines.Close()
		if err := k.produce(c.ctx, c.brokers, k.name, "none", lines); err != nil {
			t.Errorf("the producer of %s: %v", k.name, err)
		}
	})
	running.Go(func() {
		defer w.Close()
		ticker := clock.NewTicker(5 * time.Millisecond)
		defer ticker.Stop()
		for ; ; l.sent++ {
			select {
			case <-stopc:
				return
			case <-ticker.C():
			}
			if _, err := fmt.Fprintf(w, "%d:%d\n", l.sent, l.sent); err != nil {
				return
			}
		}
	})
	l.stopProducer = sync.OnceFunc(func() { close(stopc); running.Wait() })
	t.Cleanup(l.stopProducer)
	return l
}

// awaitKafkaProgress waits until each consumer has received more records from all its partitions.
func awaitKafkaProgress(t *testing.T, loads []*kafkaLoad) {
	t.Helper()
	before := make([]int, len(loads))
	for i, l := range loads {
		before[i] = len(l.member.received())
	}
	for i, l := range loads {
		eventually(t, 30*time.Second, l.name+" continues", func() error {
			if t.Failed() {
				t.FailNow() // a producer or consumer has failed, so there is no point in waiting
			}
			partitions := map[int32]bool{}
			for _, r := range l.member.received()[before[i]:] {
				partitions[r.partition] = true
			}
			if len(partitions) < failoverPartitions {
				return fmt.Errorf("it has new records only from the partitions %v", slices.Sorted(maps.Keys(partitions)))
			}
			return nil
		})
	}
}

// checkRecords checks that the consumer receives each offset exactly once, and that no number that
// was sent is missing. It returns the end offset of each partition.
func (l *kafkaLoad) checkRecords(t *testing.T, c *kafkaCluster) kadm.Offsets {
	ends, err := c.admin.ListEndOffsets(c.ctx, l.name)
	c.check(err, ends.Error())
	stored := 0
	ends.Each(func(o kadm.ListedOffset) { stored += int(o.Offset) })
	var next [failoverPartitions]int64 // the offset expected next in each partition
	var least [failoverPartitions]int  // the lowest number that may come next in each partition
	numbers := map[int]bool{}
	for _, r := range l.member.await(t, stored) {
		n, err := strconv.Atoi(r.value)
		switch {
		case err != nil || n >= l.sent:
			t.Fatalf("%+v was never sent", r)
		case r.offset != next[r.partition]:
			t.Fatalf("%+v arrived instead of offset %d", r, next[r.partition])
		case l.idempotent && (numbers[n] || n < least[r.partition]):
			t.Fatalf("%+v is a duplicate or out of order: it follows %d", r, least[r.partition]-1)
		}
		next[r.partition]++
		least[r.partition], numbers[n] = n+1, true
	}
	if len(numbers) != l.sent {
		t.Fatalf("%d records were acknowledged, but only %d arrived", l.sent, len(numbers))
	}
	return ends.Offsets()
}

// checkNextMember checks that a new member of the group starts at the committed offsets.
func (l *kafkaLoad) checkNextMember(t *testing.T, c *kafkaCluster, committed kadm.Offsets) {
	member := l.join(t, c.brokers, l.name, l.name)
	c.check(l.produce(c.ctx, c.brokers, l.name, "none", strings.NewReader("key:last\n")))
	if r := member.await(t, 1)[0]; r.value != "last" || r.offset != committed[l.name][r.partition].At {
		t.Errorf("the next member starts with %+v", r)
	}
}
