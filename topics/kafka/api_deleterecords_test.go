package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DeleteRecords] = example{versions: "0-2", allowed: "admin", request: func(int16) kmsg.Request {
		return deleteRecordsRequest("orders", 1)
	}}
}
