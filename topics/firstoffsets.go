package topics

// FirstOffsets returns a record for each stream of the shard, in no particular order. Only the
// stream and Base are set; Base is the stream's first offset.
func (b *Broker) FirstOffsets() []StreamRecord {
	list := make([]StreamRecord, 0, len(b.partitions))
	for s, p := range b.partitions {
		list = append(list, StreamRecord{Stream: s, Base: p.First})
	}
	return list
}
