package kafka

import (
	"context"
	"crypto/rand"
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.InitProducerID] = api{
		oldest: 0, newest: 5, need: access.NeedAny,
		layout: layout{str, i32, i64.since(3), i16.since(3)},
		handle: responds((*conn).initProducerID),
	}
}

// initProducerID returns a new producer id. The id consists of 63 random bits, so the nodes need
// not coordinate to keep ids unique: the chance that a new id equals one of 100,000 others is 1 in
// 10^14.
func (*conn) initProducerID(_ context.Context, req *kmsg.InitProducerIDRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	if id := req.TransactionalID; id != nil {
		if resp.ErrorCode, resp.ProducerEpoch = transactionalIDRefused, -1; *id == "" {
			resp.ErrorCode = invalidRequest
		}
		return resp
	}
	var id [8]byte
	_, _ = rand.Read(id[:])
	resp.ProducerID = int64(binary.BigEndian.Uint64(id[:]) >> 1)
	return resp
}
