package storage

import (
	"testing"

	"github.com/wiber/wiber/topics"
)

// A node that is catching up fetches a range of entries in chunks. It abandons the range, for
// example because its disk is full, and starts again from the beginning. A chunk from the middle of
// the abandoned range has arrived but is not stored yet. That chunk must be dropped, because the
// batches before it would be missing.
func TestChunkOfAnAbandonedRangeIsNotStored(t *testing.T) {
	s := newNode(t)
	c := &catchUp{fetcher: fetcher{g: s.shards[0], fetch: topics.Fetch{ID: 7}, chunk: &topics.Chunk{ID: 7}}}
	s.nextRange(c)
	if chunk, _ := s.poll(&c.fetcher); chunk != nil {
		t.Errorf("%+v", chunk)
	}
}
