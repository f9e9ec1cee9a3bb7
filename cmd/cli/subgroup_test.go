package cli

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/topics/batch"
)

// sub --group takes a message's id from a header of the Kafka record. It must find the same id as a
// node does when it decodes the record.
func TestAGroupMemberFindsTheSameIDs(t *testing.T) {
	for _, size := range []int{0, 1, batch.MaxIDBytes, batch.MaxIDBytes + 1} {
		value := make([]byte, size)
		stored := batch.AppendRecord(nil, &batch.Record{Headers: []batch.Header{{Name: []byte(batch.IDHeader), Value: value}}})
		it := batch.Iterate(stored, len(stored))
		if !it.Next() {
			t.Fatal(it.Err())
		}
		got, want := messageOf(&kgo.Record{Headers: []kgo.RecordHeader{{Key: batch.IDHeader, Value: value}}}), it.Record()
		if len(got.ID) != len(want.ID) || len(got.Headers) != len(want.Headers) {
			t.Errorf("a header of %d bytes: an id of %d bytes and %d headers, want %d and %d", size, len(got.ID), len(got.Headers), len(want.ID), len(want.Headers))
		}
	}
}
