package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DescribeTopicPartitions] = example{versions: "0-0", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.DescribeTopicPartitionsRequest{Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "orders"}},
			ResponsePartitionLimit: 1, Cursor: &kmsg.DescribeTopicPartitionsRequestCursor{Topic: "orders"}}
	}}
}

func TestDescribeTopicPartitionsInPages(t *testing.T) {
	type cursor = kmsg.DescribeTopicPartitionsRequestCursor
	serve(t, func(r *rig) {
		r.create("wide", maxDescribedPartitions+1)
		c := r.dial()
		for _, x := range []struct {
			names []string
			limit int32
			from  *cursor
			want  string // each topic with its code and its number of partitions, and the cursor
		}{
			{nil, 4, nil, "__consumer_offsets:0:1 orders:0:2 wide:0:1 next wide:1"},
			{nil, 9, &cursor{Topic: "p"}, "wide:0:9 next wide:9"},
			{nil, 9, &cursor{Topic: "wide", Partition: 1999}, "wide:0:2 end"},
			{[]string{"wide"}, 9999, nil, "wide:0:2000 next wide:2000"},
			{[]string{"wide", "orders"}, 0, nil, "orders:0:1 next orders:1"},
			{[]string{"wide", "orders"}, 2, nil, "orders:0:2 next wide:0"},
			{[]string{"orders", "orders"}, 2, nil, "orders:0:2 end"},
			{[]string{"missing", "a b", "missing"}, 9, nil, "a b:17:0 missing:3:0 end"},
			{[]string{"orders"}, 9, &cursor{Topic: "orders", Partition: 5}, "orders:0:0 end"},
			{[]string{"orders"}, 9, &cursor{Topic: "orders", Partition: -1}, "orders:42:0 end"},
			{[]string{"orders"}, 9, &cursor{Topic: "wide"}, "orders:42:0 end"},
		} {
			req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: x.limit, Cursor: x.from}
			for _, name := range x.names {
				req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
			}
			resp, got := ask[*kmsg.DescribeTopicPartitionsResponse](c, req), ""
			for _, t := range resp.Topics {
				got += fmt.Sprintf("%s:%d:%d ", *t.Topic, t.ErrorCode, len(t.Partitions))
			}
			if next := resp.NextCursor; next != nil {
				got += fmt.Sprintf("next %s:%d", next.Topic, next.Partition)
			} else {
				got += "end"
			}
			r.equal(show(req), got, x.want)
		}
	})
}
