package kafka

import (
	"slices"
)

// distinct returns items without repetitions, so that a small request cannot cause a huge response.
func distinct[T comparable](items []T) []T {
	seen := map[T]bool{}
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool {
		repeated := seen[item]
		seen[item] = true
		return repeated
	})
}

// repeats decides whether an item that a request names again is answered again, as in Kafka. That
// stops at maxRepeatedBytes, so that a small request cannot cause a huge response.
type repeats struct {
	sizes map[any]int // of the first answers
	bytes int         // of the repeated answers
}

const maxRepeatedBytes = 1 << 20

// admit reports whether to answer an item. If so, the caller then calls answered.
func (r *repeats) admit(item any) bool {
	size, repeated := r.sizes[item]
	r.bytes += size
	return !repeated || r.bytes <= maxRepeatedBytes
}

func (r *repeats) answered(item any, bytes int) {
	if r.sizes == nil {
		r.sizes = map[any]int{}
	}
	r.sizes[item] = bytes
}
