package topics

import "testing"

// A record that no table restores would be noticed only after a restart.
func TestEachKindOfRecordHasOneTable(t *testing.T) {
	shared := map[byte]bool{
		stateMeta: true, stateSession: true, stateResult: true, stateReplica: true, stateLevel: true, stateLineage: true, stateAssigned: true,
		stateLayout: true, stateWithheld: true, stateDeletedNames: true, // only in the catalogue
	}
	for kind := byte(1); kind < stateKinds; kind++ {
		tables := 0
		for _, table := range NewBroker().tables() {
			if table.restore(&restoring{kind: kind, key: coder{decoding: true}, value: coder{decoding: true}}) {
				tables++
			}
		}
		if want := 1 - int(boolByte(shared[kind])); tables != want {
			t.Errorf("%d tables restore records of kind %d, want %d", tables, kind, want)
		}
	}
}

// A new stamp for a command without messages would push a shard's timestamps ahead of the clock.
func TestOnlyPublishGetsANewStampInAShard(t *testing.T) {
	for k, rules := range kindTable {
		if inShard := rules.shard != nil || rules.any != nil; inShard && rules.repeatsStamp == (Kind(k) == KindPublish) {
			t.Errorf("kind %d: repeatsStamp is %v", k, rules.repeatsStamp)
		}
	}
}
