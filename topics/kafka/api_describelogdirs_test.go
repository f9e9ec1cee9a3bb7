package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DescribeLogDirs] = example{versions: "0-5", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: "orders", Partitions: []int32{0, 1}}}}
	}}
}

func (*node) DataFolder() (string, uint64, uint64, error) { return "/data/n1", 9000, 5000, nil }

func TestDescribeLogDirs(t *testing.T) {
	serve(t, func(r *rig) {
		b := records(100, 1000)
		r.Append("orders", 1, b)
		r.allow(testRules)
		r.set(func(s *nodeState) { s.leader = 2 }) // a follower has copies too
		describe := func(name string, topics []kmsg.DescribeLogDirsRequestTopic) kmsg.DescribeLogDirsResponseDir {
			return ask[*kmsg.DescribeLogDirsResponse](r.logIn(name), &kmsg.DescribeLogDirsRequest{Topics: topics}).Dirs[0]
		}
		second, offsets := fmt.Sprintf("{Partition:1 Size:%d}", len(b)), "{Topic:__consumer_offsets Partitions:[{}]}"
		named := []kmsg.DescribeLogDirsRequestTopic{{Topic: "orders", Partitions: []int32{1, 7, -1}}, {Topic: "orders", Partitions: []int32{1}}, {Topic: "missing", Partitions: []int32{0}}}
		r.equal("all", show(describe("reader", nil).Topics), "[{Topic:orders Partitions:[{} "+second+"]} "+offsets+"]")
		r.equal("named", show(describe("reader", named).Topics), "[{Topic:orders Partitions:["+second+"]}]")
		r.equal("none", show(describe("reader", named[:0])), "{Dir:/data/n1 TotalBytes:9000 UsableBytes:5000}")
		r.equal("all, without permission", show(describe("shop", nil).Topics), "["+offsets+"]")
		r.equal("named, without permission", show(describe("shop", named).Topics), "[]")
		r.create("wide", 10_000)
		r.equal("more than the memory allows", describe("reader", nil).ErrorCode, policyViolation)
	})
}
