package sim

import (
	"testing"
	"testing/cryptotest"

	"github.com/wiber/wiber/topics/batch"
)

// n1 has a key, and is down while the key is deleted and its tombstone is dropped.
func TestReturningNodeHasNoDeletedKey(t *testing.T) {
	for name, snapshot := range map[string]bool{"from the log": false, "from a snapshot": true} {
		t.Run(name, func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, 1)
			w := newWorld(Options{Seed: 1, Shards: 1, clients: keyedClients})
			w.calm, w.reclaims = true, snapshot
			s := &rebuildStory{world: w, t: t, n1: w.nodes[0], n2: w.nodes[1], n3: w.nodes[2]}
			k, h := w.keyed, w.keyed.partitions[0]
			write := func(key string, value []byte) {
				b := k.build(h, []batch.Record{{Key: []byte(key), Value: value}})
				k.send(s.n2, b)
				s.await("the message is stored", func() bool { return b.stored != nil })
			}
			// count returns how many values and tombstones a node has for a key.
			count := func(n *node, key string) (messages int) {
				offsets, ok := h.check(n)
				if !ok {
					t.Fatalf("%s cannot read the partition: %v", n.name, w.checks.violation)
				}
				for _, offset := range offsets {
					if string(h.messages[offset].Key) == key {
						messages++
					}
				}
				return messages
			}

			k.hurry()
			s.await("all nodes have the topics", s.checks.atRest)
			write("deleted", []byte("value"))
			write("kept", []byte("value"))
			k.sweep()
			if got := count(s.n1, "deleted"); got != 1 {
				t.Fatalf("n1 has %d messages of the key before its deletion, want 1", got)
			}

			s.n1.powerCut()
			s.await("the shard has a leader", func() bool { return s.serving(1) != nil })
			write("deleted", nil)
			k.sweep()
			k.sweep()
			if got := count(s.n2, "deleted"); got != 0 {
				t.Fatalf("n2 still has %d messages of the deleted key", got)
			}
			if snapshot {
				s.freeLogs()
			}

			s.n1.start()
			s.await("n1 has caught up", s.checks.atRest)
			if got := s.n1.engine.Storage().Snapshots > 0; got != snapshot {
				t.Errorf("n1 has installed a snapshot: %v, want %v", got, snapshot)
			}
			if deleted, kept := count(s.n1, "deleted"), count(s.n1, "kept"); deleted != 0 || kept != 1 || w.checks.violation != nil {
				t.Errorf("n1 has %d messages of the deleted key and %d of the other, want 0 and 1: %v", deleted, kept, w.checks.violation)
			}
		})
	}
}
