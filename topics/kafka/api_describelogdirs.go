package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DescribeLogDirs] = api{
		oldest: 0, newest: 5, need: access.NeedAny,
		layout: layout{structs(str, array(i32))},
		handle: responds((*conn).describeLogDirs),
	}
}

// folderBackend is a Backend that stores its data in a folder.
type folderBackend interface {
	// DataFolder returns the folder's path, and the size and the free space of its file system.
	DataFolder() (path string, total, free uint64, err error)
}

// describeLogDirs reports the sizes of this node's copies of the partitions.
func (c *conn) describeLogDirs(ctx context.Context, req *kmsg.DescribeLogDirsRequest) kmsg.Response {
	resp, dir := req.ResponseKind().(*kmsg.DescribeLogDirsResponse), kmsg.NewDescribeLogDirsResponseDir()
	selected, err := selectPartitions(ctx, c, req.Topics)
	dir.ErrorCode = c.code(err)
	if b, ok := c.backend.(folderBackend); ok {
		path, total, free, err := b.DataFolder()
		if dir.Dir = path; err != nil {
			dir.ErrorCode = c.code(err)
		} else {
			dir.TotalBytes, dir.UsableBytes = int64(total), int64(free)
		}
	}
	for _, s := range selected {
		topic := kmsg.DescribeLogDirsResponseDirTopic{Topic: s.topic.Name}
		for _, number := range s.numbers {
			p := kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: number}
			if s.topic != offsetsTopic {
				x, err := c.backend.Extent(s.topic.Stream(uint32(number)))
				if err != nil {
					continue // the topic was just deleted, or this node has no copy of the partition
				}
				p.Size = int64(x.Bytes)
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		dir.Topics = append(dir.Topics, topic)
	}
	resp.Dirs = append(resp.Dirs, dir)
	return resp
}
