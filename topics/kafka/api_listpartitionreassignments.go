package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.ListPartitionReassignments] = api{
		oldest: 0, newest: 0, need: access.NeedAny,
		layout: layout{i32, structs(str, array(i32))},
		handle: responds((*conn).listPartitionReassignments),
	}
}

// listPartitionReassignments lists every partition while nodes join or leave the cluster, because
// all nodes store all partitions. Otherwise it lists none.
func (c *conn) listPartitionReassignments(ctx context.Context, req *kmsg.ListPartitionReassignmentsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
	var adding, removing []int32
	for _, b := range c.backend.Brokers() {
		if b.Joining {
			adding = append(adding, int32(b.ID))
		} else if b.Leaving {
			removing = append(removing, int32(b.ID))
		}
	}
	if adding == nil && removing == nil {
		return resp
	}
	selected, err := selectPartitions(ctx, c, req.Topics)
	resp.ErrorCode, resp.ErrorMessage = c.problem(err)
	placements := c.view().placements()
	for _, s := range selected {
		topic := kmsg.ListPartitionReassignmentsResponseTopic{Topic: s.topic.Name}
		for _, number := range s.numbers {
			topic.Partitions = append(topic.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{
				Partition: number, Replicas: placements[c.raftGroup(s.topic.Stream(uint32(number)))].replicas,
				AddingReplicas: adding, RemovingReplicas: removing,
			})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
