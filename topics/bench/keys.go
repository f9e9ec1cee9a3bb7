package bench

import (
	"math/rand/v2"
	"strconv"
)

// keys chooses the keys of one publisher's messages. A key is a decimal number below count. It
// belongs to one partition, so that all partitions together have count keys.
type keys struct {
	count, partitions int
	text              []byte
}

func (r *run) newKeys() *keys { return &keys{count: r.Keys, partitions: len(r.partitions)} }

// begin starts a batch. The keys of the previous batch become invalid.
func (k *keys) begin() { k.text = k.text[:0] }

// next returns a random key of a partition, or nil if messages have no keys. If there are fewer
// keys than partitions, some partitions share a key.
func (k *keys) next(partition int) []byte {
	if k.count == 0 {
		return nil
	}
	lowest := partition % k.count
	key := lowest + k.partitions*rand.IntN((k.count-1-lowest)/k.partitions+1)
	start := len(k.text)
	k.text = strconv.AppendInt(k.text, int64(key), 10)
	return k.text[start:]
}
