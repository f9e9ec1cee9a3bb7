package server

import (
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// This file has the parts of HISTORY and PUBN that carry record batches as they are stored. Backups
// use them. The node decompresses nothing, so they also work for batches that it cannot read.

// stored returns r.cur as one message. It returns nil if the batch has no offset in the range, or
// if it had to drop the chunk and wait for memory. The method next then continues.
func (r *reader) stored() (*wire.Message, error) {
	end := r.cur.Next()
	if end <= r.lo {
		return nil, nil
	}
	if !r.large.try(r.held) {
		return nil, r.await(r.held)
	}
	m := &r.msg
	m.Offset, m.Stamp, m.Value = max(r.cur.Base, r.lo), r.cur.Stamp, r.cur.Batch
	m.Records = int(end - m.Offset)
	m.RecordFields = wire.RecordFields{}
	if r.cur.ClientTime {
		m.Created, m.HasCreated = batch.Batch(r.cur.Batch).MaxTimestamp(), true
	}
	r.lo, r.exact = end, true
	return m, nil
}

// checkRestoredBatch returns an error unless the payload of a PUBN is a batch that can be restored.
// Producer ids are valid only in the cluster that has assigned them. A gap needs no batch.
func checkRestoredBatch(payload []byte, gap uint64) *wire.Error {
	if len(payload) == 0 && gap > 0 {
		return nil
	}
	if err := batch.CheckWithGaps(payload); err != nil {
		return wire.Errorf(wire.Syntax, "the payload is not a valid record batch: %v", err)
	}
	if _, ok := batch.Batch(payload).Producer(); ok {
		return wire.Errorf(wire.Syntax, "a restored batch must not have a producer id")
	}
	return nil
}
