package topics

import "math"

// Kafka clients may commit negative offsets, and expect to read them back. From KafkaLevel on, they
// are stored in two's complement. That of -1 is NoCommit, so -1 is stored as minusOne instead.
const minusOne = 1 << 63

// StoredOffset returns the Committed.Offset that stands for an offset of a Kafka client.
func StoredOffset(offset int64) uint64 {
	if offset == -1 {
		return minusOne
	}
	return uint64(offset)
}

// ClientOffset reverses StoredOffset.
func (o *Committed) ClientOffset() int64 {
	if o.Offset == minusOne {
		return -1
	}
	return int64(o.Offset)
}

// Position returns the offset of the next message to read in a partition that begins at first, or
// nil if the commit does not tell. Like Kafka's ListOffsets request, clients use -2 for the first
// offset. Other negative offsets leave the choice to the client.
func (o *Committed) Position(first uint64) *uint64 {
	switch {
	case o.Offset <= math.MaxInt64:
		return new(o.Offset)
	case o.ClientOffset() == -2:
		return &first
	}
	return nil
}
