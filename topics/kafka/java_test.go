package kafka

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These tests send what the Java clients of Kafka 3 and 4 send, in the same order and in the newest
// versions that both sides support. The requests are written from the protocol's specification,
// without kmsg. They were not recorded from a Java client.

type (
	raw   []byte // bytes that encode appends unchanged, without a length
	items int    // the length of an array, in Kafka's compact (varint) encoding
)

const (
	null = uint8(0) // a null string or array
	end  = uint8(0) // the empty list of tagged fields that ends a struct
)

// encode concatenates the encodings of fields. Strings and byte slices get Kafka's compact
// encoding, in which the length is a varint.
func encode(fields ...any) (b []byte) {
	for _, f := range fields {
		switch f := f.(type) {
		case raw:
			b = append(b, f...)
		case items:
			b = binary.AppendUvarint(b, uint64(f+1))
		case string:
			b = append(b, encode(items(len(f)), raw(f))...)
		case []byte:
			b = append(b, encode(items(len(f)), raw(f))...)
		default:
			var err error
			if b, err = binary.Append(b, binary.BigEndian, f); err != nil {
				panic(err)
			}
		}
	}
	return b
}

// sendJava sends a request. version must be one that Kafka calls flexible, which means that it has
// compact lengths and tagged fields.
func (c *client) sendJava(key, version int16, fields ...any) {
	c.sent++
	b := encode(key, version, c.sent, int16(6), raw("java-1"), end, raw(encode(fields...)), end)
	c.outc <- encode(int32(len(b)), raw(b))
}

func askJava[R kmsg.Response](c *client, key, version int16, fields ...any) R {
	c.t.Helper()
	c.sendJava(key, version, fields...)
	return receive[R](c, version)
}

// dialJava opens a connection as a Java client does, with ApiVersions v4.
func (r *rig) dialJava() *client {
	c := r.dial()
	r.equal("APIs", len(askJava[*kmsg.ApiVersionsResponse](c, 18, 4, "apache-kafka-java", "4.0.0").ApiKeys), len(apis))
	return c
}

var noID [16]byte

func TestJavaProducer(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dialJava()
		cluster := askJava[*kmsg.MetadataResponse](c, 3, 12, items(0), true, false)
		r.equal("brokers and topics", []int{len(cluster.Brokers), len(cluster.Topics)}, "[2 0]")
		id := askJava[*kmsg.InitProducerIDResponse](c, 22, 4, null, int32(1<<31-1), int64(-1), int16(-1))
		topic := askJava[*kmsg.MetadataResponse](c, 3, 12, items(1), noID, "events", end, true, false).Topics[0]
		r.equal("leader, and whether there is an id", []any{topic.Partitions[0].Leader, topic.TopicID != noID}, "[1 true]")

		c = r.dialJava() // the client opens a new connection to the partition's leader
		r.Hold()
		for sequence := range int32(5) {
			c.sendJava(0, 9, null, int16(-1), int32(30_000), items(1), "events", items(1), int32(0), []byte(idempotent(id.ProducerID, sequence)), end, end)
		}
		r.WaitHeld(5)
		r.Release()
		for i := range int64(5) {
			got, err := c.readFrame()
			want := encode(int32(2+i), end, items(1), "events", items(1), int32(0), int16(0), i, int64(-1), int64(0), items(0), null, end, end, int32(0), end)
			if err != nil || !bytes.Equal(got[4:], want) {
				t.Errorf("response %d is %x, %v; want %x", i, got, err, want)
			}
		}
	})
}

func TestJavaConsumer(t *testing.T) {
	orders := raw(encode(int32(1), int16(6), raw("orders")))
	// The last four fields say that the subscription has no user data, no owned partitions, no
	// generation and no rack.
	subscription := encode(int16(3), orders, int32(-1), int32(0), int32(-1), int16(-1))
	assignment := encode(int16(3), orders, int32(1), int32(0), int32(-1))
	serve(t, func(r *rig) {
		r.Append("orders", 0, records(5, 1, 2, 3))
		leader := r.dialJava()
		epoch := askJava[*kmsg.MetadataResponse](leader, 3, 12, items(1), noID, "orders", end, true, false).Topics[0].Partitions[0].LeaderEpoch
		r.equal("coordinator", show(askJava[*kmsg.FindCoordinatorResponse](leader, 10, 3, "g", int8(0))), "{NodeID:1 Host:n1 Port:9401}")

		c := r.dialJava() // the Java client opens a separate connection to the coordinator
		join := func(id string) *kmsg.JoinGroupResponse {
			return askJava[*kmsg.JoinGroupResponse](c, 11, 7, "g", int32(45_000), int32(300_000), id, null, "consumer",
				items(2), "range", subscription, end, "cooperative-sticky", subscription, end)
		}
		invitation := join("")
		r.equal("first join", invitation.ErrorCode, memberIDRequired)
		id := invitation.MemberID
		joined := join(id)
		r.equal("second join", []any{joined.Generation, *joined.ProtocolType, *joined.Protocol, joined.LeaderID, joined.Members[0].ProtocolMetadata}, []any{1, "consumer", "range", id, subscription})
		synced := askJava[*kmsg.SyncGroupResponse](c, 14, 5, "g", int32(1), id, null, "consumer", "range", items(1), id, assignment, end)
		r.equal("sync", []any{*synced.ProtocolType, *synced.Protocol, synced.MemberAssignment}, []any{"consumer", "range", assignment})
		stored, _ := r.ConsumerGroup("g")
		protocol, members := Members(stored.Membership)
		r.equal("stored", []any{protocol, members[0].Client, members[0].Partitions}, "[range {java-1 127.0.0.1} map[orders:[0]]]")

		committed := func() []any {
			p := askJava[*kmsg.OffsetFetchResponse](c, 9, 7, "g", items(1), "orders", items(1), int32(0), end, true).Topics[0].Partitions[0]
			return []any{p.ErrorCode, p.Offset, p.LeaderEpoch}
		}
		r.equal("no commit", committed(), "[0 -1 -1]")
		first := askJava[*kmsg.ListOffsetsResponse](leader, 2, 6, int32(-1), int8(0), items(1), "orders", items(1), int32(0), epoch, int64(-2), end, end)
		r.equal("earliest", show(first.Topics[0].Partitions), "[{Timestamp:-1 LeaderEpoch:1}]")
		// In this table, session is what Kafka calls the fetch session epoch. The client sends 0 to
		// ask for a fetch session, and -1 to close it.
		for _, x := range []struct {
			session int32
			offset  int64
			want    string
		}{{0, 0, "[0] after 0s"}, {0, 3, "[] after 500ms"}, {-1, 3, "[] after 500ms"}} {
			leader.sendJava(1, 12, int32(-1), int32(500), int32(1), int32(50<<20), int8(0), int32(0), x.session,
				items(1), "orders", items(1), int32(0), epoch, x.offset, int32(-1), int64(-1), int32(1<<20), end, end, items(0), "")
			r.equal("fetch", leader.fetched(), x.want)
		}

		// A heartbeat and an asynchronous commit may be in flight together.
		c.sendJava(8, 8, "g", int32(1), id, null, items(1), "orders", items(1), int32(0), int64(3), epoch, "", end, end)
		c.sendJava(12, 4, "g", int32(1), id, null)
		r.equal("commit", receive[*kmsg.OffsetCommitResponse](c, 8).Topics[0].Partitions[0].ErrorCode, none)
		r.equal("heartbeat", receive[*kmsg.HeartbeatResponse](c, 4).ErrorCode, none)
		r.equal("leave", show(askJava[*kmsg.LeaveGroupResponse](c, 13, 4, "g", items(1), id, null, end)), "{Members:[{MemberID:"+id+"}]}")
		r.equal("committed", committed(), "[0 3 1]")
	})
}

func TestJavaAdminClient(t *testing.T) {
	const timeout, topic = int32(30_000), int8(2)
	serve(t, func(r *rig) {
		r.furnish()
		c := r.dialJava()
		r.equal("controller", askJava[*kmsg.MetadataResponse](c, 3, 12, items(0), true, false).ControllerID, 1)
		r.equal("cluster", askJava[*kmsg.DescribeClusterResponse](c, 60, 0, false).ClusterID, "demo")
		created := askJava[*kmsg.CreateTopicsResponse](c, 19, 7, items(1), "events", int32(3), int16(-1), items(0), items(1), "retention.ms", "3600000", end, end, timeout, false).Topics[0]
		r.equal("created", []any{created.ErrorCode, created.NumPartitions, created.ReplicationFactor}, "[0 3 3]")
		r.equal("partitions", show(askJava[*kmsg.CreatePartitionsResponse](c, 37, 3, items(1), "events", int32(4), null, end, timeout, false)), "{Topics:[{Topic:events}]}")
		r.equal("list", topicsOf(askJava[*kmsg.MetadataResponse](c, 3, 12, null, true, false)), "[events:4 orders:2 __consumer_offsets:1]")
		// When the Java client asks for a topic by id, it sends an empty name instead of a null one.
		r.equal("describe by id", topicsOf(askJava[*kmsg.MetadataResponse](c, 3, 12, items(1), created.TopicID, "", end, false, false)), "[events:4]")

		altered := askJava[*kmsg.IncrementalAlterConfigsResponse](c, 44, 1, items(1), topic, "events", items(1), "retention.ms", int8(1), null, end, end, false)
		r.equal("alter", altered.Resources[0].ErrorCode, none)
		configs := askJava[*kmsg.DescribeConfigsResponse](c, 32, 4, items(2), topic, "events", null, end, int8(4), "1", null, end, true, false).Resources
		r.equal("configs", []any{*configs[0].Configs[31].Value, configs[1].ErrorCode}, "[-1 0]")

		r.equal("groups", show(askJava[*kmsg.ListGroupsResponse](c, 16, 4, items(0))), "{Groups:[{Group:g ProtocolType:consumer GroupState:Stable} {Group:idle GroupState:Empty}]}")
		r.equal("member", askJava[*kmsg.DescribeGroupsResponse](c, 15, 5, items(1), "g", false).Groups[0].Members[0].MemberID, "m1")
		reset := askJava[*kmsg.OffsetCommitResponse](c, 8, 8, "idle", int32(-1), "", null, items(1), "orders", items(1), int32(0), int64(2), int32(-1), "", end, end)
		r.equal("reset", reset.Topics[0].Partitions[0].ErrorCode, none)
		r.equal("all offsets", askJava[*kmsg.OffsetFetchResponse](c, 9, 7, "idle", null, false).Topics[0].Partitions[0].Offset, 2)
		r.equal("delete group", show(askJava[*kmsg.DeleteGroupsResponse](c, 42, 2, items(1), "idle")), "{Groups:[{Group:idle}]}")
		trimmed := askJava[*kmsg.DeleteRecordsResponse](c, 21, 2, items(1), "orders", items(1), int32(0), int64(1), end, end, timeout)
		r.equal("delete records", show(trimmed.Topics[0].Partitions), "[{LowWatermark:1}]")
		r.equal("delete topic", show(askJava[*kmsg.DeleteTopicsResponse](c, 20, 5, items(1), "events", timeout)), "{Topics:[{Topic:events}]}")
	})
}
