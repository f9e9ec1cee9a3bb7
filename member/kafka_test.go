package member

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/batch"
)

// askKafka sends a request to a node's Kafka port and returns the response. The request must not
// use one of Kafka's "flexible" versions, because askKafka cannot parse their response headers.
func askKafka[R kmsg.Response](t *testing.T, node v1alpha1.NodeSpec, req kmsg.Request) R {
	t.Helper()
	var conn net.Conn
	eventually(t, 10*time.Second, func() bool {
		conn, _ = net.Dial("tcp", fmt.Sprint("127.0.0.1:", node.KafkaPort))
		return conn != nil
	})
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(busy * 20 * time.Second))
	_, _ = conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, req, 1))
	var head [8]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		t.Fatal(err)
	}
	body, resp := make([]byte, binary.BigEndian.Uint32(head[:])-4), req.ResponseKind()
	_, err := io.ReadFull(conn, body)
	if resp.IsFlexible() {
		body = body[1:] // the tags of the header
	}
	if err != nil || resp.ReadFrom(body) != nil {
		t.Fatalf("response %x, %v", body, err)
	}
	return resp.(R)
}

// The old commit waits behind a fetch, so the node reads it only after the later one.
func TestCommitFromAClosedConnectionIsDropped(t *testing.T) {
	parallel(t)
	c := testCluster(t, 1)
	c.Spec.Shards = 1
	spec := c.Spec.Nodes[0]
	defer startNode(t, c, spec.ID).end(t)
	commit := func(offset int64) *kmsg.OffsetCommitRequest {
		return &kmsg.OffsetCommitRequest{Version: 7, Group: "g", Generation: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}}
	}
	commits := func(offset int64) bool {
		return askKafka[*kmsg.OffsetCommitResponse](t, spec, commit(offset)).Topics[0].Partitions[0].ErrorCode == 0
	}
	eventually(t, 20*time.Second, func() bool {
		askKafka[*kmsg.MetadataResponse](t, spec, &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}})
		return commits(1)
	})

	old, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", spec.KafkaPort))
	must(t, err)
	defer old.Close()
	fetch := &kmsg.FetchRequest{Version: 4, MaxWaitMillis: 60_000, MinBytes: 1, MaxBytes: 1,
		Topics: []kmsg.FetchRequestTopic{{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{{}}}}}
	for _, req := range []kmsg.Request{fetch, commit(5)} {
		_, err = old.Write(new(kmsg.RequestFormatter).AppendRequest(nil, req, 1))
		must(t, err)
	}
	must(t, old.(*net.TCPConn).CloseWrite())
	eventually(t, 20*time.Second, func() bool { return commits(10) })
	askKafka[*kmsg.ProduceResponse](t, spec, &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 60_000, // ends the fetch
		Topics: []kmsg.ProduceRequestTopic{{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.AppendRecord(nil, &batch.Record{})}}}}})
	_, _ = io.Copy(io.Discard, old)

	got := askKafka[*kmsg.OffsetFetchResponse](t, spec, &kmsg.OffsetFetchRequest{Version: 5, Group: "g",
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}).Topics[0].Partitions[0]
	if got.ErrorCode != 0 || got.Offset != 10 {
		t.Errorf("offset %d with error code %d, want offset 10", got.Offset, got.ErrorCode)
	}
}

// Three kinds of Kafka state must survive a change of leader: the sequence numbers and epochs of
// idempotent producers, the deletion of records, and committed offsets.
func TestKafkaStateSurvivesItsLeader(t *testing.T) {
	parallel(t)
	c := testCluster(t, 3)
	c.Spec.Shards = 1
	nodes, running := c.Spec.Nodes, map[string]*testNode{}
	for _, n := range nodes {
		running[n.ID] = startNode(t, c, n.ID)
	}
	defer func() {
		for _, n := range running {
			n.stop()
		}
		for _, n := range running {
			_ = n.end(t)
		}
	}()
	want := func(what string, got any, want string) {
		t.Helper()
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %v, want %s", what, got, want)
		}
	}
	leader := 0 // nodes[leader] is the node that gave the latest answer
	// retry calls ask for each node in turn, and starts over while all nodes return Kafka error
	// codes that a client would retry. It returns the first other answer as "CODE NUMBER", where
	// NUMBER is the second result of ask, such as an offset.
	retry := func(ask func(v1alpha1.NodeSpec) (int16, int64)) (answer string) {
		eventually(t, 20*time.Second, func() bool {
			leader = slices.IndexFunc(nodes, func(n v1alpha1.NodeSpec) bool {
				code, number := ask(n)
				answer = fmt.Sprint(code, number)
				return !slices.Contains([]int16{3, 5, 6, 7, 14, 15, 16, 19}, code)
			})
			return leader >= 0
		})
		return answer
	}
	produce := func(epoch int16, sequence int32, timestamps ...int64) string {
		var records []batch.Record
		for _, ms := range timestamps {
			records = append(records, batch.Record{Timestamp: ms})
		}
		b, _ := batch.Build(nil, records)
		batch.Batch(b).SetProducer(batch.Producer{ID: 7, Epoch: epoch, Sequence: sequence})
		return retry(func(n v1alpha1.NodeSpec) (int16, int64) {
			p := askKafka[*kmsg.ProduceResponse](t, n, &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 10_000,
				Topics: []kmsg.ProduceRequestTopic{{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}}}}).Topics[0].Partitions[0]
			return p.ErrorCode, p.BaseOffset
		})
	}
	offsetAt := func(ms int64) string {
		return retry(func(n v1alpha1.NodeSpec) (int16, int64) {
			p := askKafka[*kmsg.ListOffsetsResponse](t, n, &kmsg.ListOffsetsRequest{Version: 5,
				Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: ms}}}}}).Topics[0].Partitions[0]
			return p.ErrorCode, p.Offset
		})
	}
	create := func() string {
		return retry(func(n v1alpha1.NodeSpec) (int16, int64) {
			return askKafka[*kmsg.MetadataResponse](t, n, &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}).Topics[0].ErrorCode, 0
		})
	}
	want("create", create(), "0 0")
	const future = 4_000_000_000_000
	want("a second batch before the first", produce(1, 3, 200), "45 -1")
	want("the first batch", produce(1, 0, 300, 100, future), "0 0")
	want("the second batch", produce(1, 3, 200, future+5), "0 3")
	want("commit", retry(func(n v1alpha1.NodeSpec) (int16, int64) {
		return askKafka[*kmsg.OffsetCommitResponse](t, n, &kmsg.OffsetCommitRequest{Version: 7, Group: "g", Generation: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 4}}}}}).Topics[0].Partitions[0].ErrorCode, 0
	}), "0 0")
	want("delete inside a batch", retry(func(n v1alpha1.NodeSpec) (int16, int64) {
		p := askKafka[*kmsg.DeleteRecordsResponse](t, n, &kmsg.DeleteRecordsRequest{
			Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "orders", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}}}}).Topics[0].Partitions[0]
		return p.ErrorCode, p.LowWatermark
	}), "0 1")
	want("end", offsetAt(-1), "0 5")

	gone := running[nodes[leader].ID]
	delete(running, nodes[leader].ID)
	want("shutdown", gone.end(t), "<nil>")
	nodes = []v1alpha1.NodeSpec{nodes[(leader+1)%3], nodes[(leader+2)%3]}

	want("a repeated batch", produce(1, 3, 200, future+5), "0 3")
	want("a gap", produce(1, 6, 1), "45 -1")
	want("an old epoch", produce(0, 5, 1), "47 -1")
	want("start, and three times", []string{offsetAt(-2), offsetAt(150), offsetAt(future + 1), offsetAt(future + 6)}, "[0 1 0 2 0 4 0 -1]")
	want("committed offset", retry(func(n v1alpha1.NodeSpec) (int16, int64) {
		p := askKafka[*kmsg.OffsetFetchResponse](t, n, &kmsg.OffsetFetchRequest{Version: 5, Group: "g",
			Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}).Topics[0].Partitions[0]
		return p.ErrorCode, p.Offset
	}), "0 4")
	want("the producer's last sequence number", retry(func(n v1alpha1.NodeSpec) (int16, int64) {
		p := askKafka[*kmsg.DescribeProducersResponse](t, n, &kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}).Topics[0].Partitions[0]
		if len(p.ActiveProducers) != 1 {
			return p.ErrorCode, -1
		}
		return p.ErrorCode, int64(p.ActiveProducers[0].LastSequence)
	}), "0 4")

	eventually(t, 20*time.Second, func() bool {
		code := askKafka[*kmsg.DeleteTopicsResponse](t, nodes[0], &kmsg.DeleteTopicsRequest{Version: 3, TimeoutMillis: 10_000, TopicNames: []string{"orders"}}).Topics[0].ErrorCode
		return code == 0 || code == 3
	})
	want("create again", create(), "0 0")
	want("the next batch, in the new topic", produce(1, 5, 1), "0 0")
}
