package promises

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// This file has the questions about a data root. The release answers them when the data is
// recorded, and the current program in every test.

// idempotentTopic has the batches of idempotent Kafka producers in its only partition.
const idempotentTopic = "kafka"

// answers asks for everything that the cluster stores. The retries come first, so that the other
// answers show it if one is stored again.
func (c *cluster) answers(retries string) map[string]any {
	answers := map[string]any{}
	answers["retries"] = c.retry(retries)
	answers["Kafka retry"] = c.retryKafka()
	answers["feature level"] = c.level()
	answers["clusters"] = c.objects("clusters", "generation", "dataRoot", "port", "peerPort", "httpPort", "kafkaPort", "status")
	answers["nodes"] = c.objects("nodes", "generation", "spec", "status")
	answers["groups"] = c.objects("groups", "coordinator", "lagSeconds")
	answers["topics"] = c.objects("topics", "leader")
	for _, topic := range c.topics() {
		for _, node := range c.nodes {
			answers["history of "+topic.Name+" on "+node] = c.history(topic, node)
		}
		answers["Kafka records of "+topic.Name] = c.kafkaRecords(topic)
	}
	answers["Kafka offsets"] = c.kafkaOffsets()
	return answers
}

// restoredAnswers asks for what a backup has.
func (c *cluster) restoredAnswers() map[string]any {
	answers := map[string]any{}
	answers["restored topics"] = c.objects("topics", "uid", "generation", "creationTimestamp", "leader", "shard", "bytes")
	for _, topic := range c.topics() {
		answers["restored history of "+topic.Name] = c.history(topic, "n1")
	}
	return answers
}

// objects returns the objects of a resource, without the fields that a restart may change.
func (c *cluster) objects(resource string, changing ...string) []any {
	var list struct{ Items []any }
	check(c.t, decode(c.run("get", resource, "-o", "json"), &list))
	omit(list.Items, append(changing, "resourceVersion"))
	return list.Items
}

// level returns the cluster's feature level.
func (c *cluster) level() int {
	resp, body := c.request(http.MethodGet, "http://"+c.address("n1", httpPort)+"/v1/level")
	if resp.StatusCode == http.StatusNotFound {
		return 1 // the only level of 0ee8579d
	}
	var answer struct{ Level int }
	check(c.t, decode(body, &answer))
	return answer.Level
}

func (c *cluster) events() []any { return c.objects("events", "count", "lastTimestamp") }

func (c *cluster) topics() []v1alpha1.Topic {
	var list v1alpha1.TopicList
	check(c.t, decode(c.run("get", "topics", "-o", "json"), &list))
	return list.Items
}

// history returns the messages that a node has in each partition of a topic.
func (c *cluster) history(topic v1alpha1.Topic, node string) any {
	partitions := make([][]any, topic.Spec.Partitions)
	for line := range strings.Lines(c.run("history", topic.Name, "--node", node, "-o", "json")) {
		var message map[string]any
		check(c.t, decode(line, &message))
		i := must(message["partition"].(json.Number).Int64())(c.t)
		partitions[i] = append(partitions[i], message)
	}
	return partitions
}

// retry sends publishes of the text protocol, and returns the position and stamp of each receipt,
// and whether it is a duplicate.
func (c *cluster) retry(requests string) (receipts []string) {
	for _, reply := range c.say(requests) {
		words := strings.Fields(reply)
		receipts = append(receipts, fmt.Sprint(words[:4], " duplicate=", slices.Contains(words, "dup=1")))
	}
	return receipts
}

func (c *cluster) kafka(options ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(c.address("n1", kafkaPort)))...))(c.t)
}

func (c *cluster) context() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	c.t.Cleanup(cancel)
	return ctx
}

// kafkaRecords returns the records of each partition of a topic, as a Kafka consumer gets them.
func (c *cluster) kafkaRecords(topic v1alpha1.Topic) any {
	client := c.kafka(kgo.ConsumeTopics(topic.Name))
	defer client.Close()
	var left uint64
	for _, p := range topic.Status.Partitions {
		left += p.Next - p.First
	}
	partitions := make([][]any, topic.Spec.Partitions)
	for ctx := c.context(); left > 0; {
		fetches := client.PollFetches(ctx)
		check(c.t, fetches.Err())
		for r := range fetches.RecordsAll() {
			left--
			partitions[r.Partition] = append(partitions[r.Partition], map[string]any{
				"offset": r.Offset, "time": r.Timestamp.UnixMilli(), "key": r.Key, "value": r.Value, "headers": r.Headers,
				"producer": r.ProducerID, "compression": r.Attrs.CompressionType(),
			})
		}
	}
	return partitions
}

// kafkaOffsets returns the committed offsets of all groups, with their metadata.
func (c *cluster) kafkaOffsets() any {
	admin := kadm.NewClient(c.kafka())
	defer admin.Close()
	offsets := map[string][]string{}
	for _, group := range must(admin.ListGroups(c.context()))(c.t).Groups() {
		for _, o := range must(admin.FetchOffsets(c.context(), group))(c.t).Sorted() {
			offsets[group] = append(offsets[group], fmt.Sprintf("%s/%d@%d %q %v", o.Topic, o.Partition, o.At, o.Metadata, o.Err))
		}
	}
	return offsets
}

// retryKafka sends the last batch of idempotentTopic again, and returns the offset that it gets.
func (c *cluster) retryKafka() (offset int64) {
	client := c.kafka()
	defer client.Close()
	c.eventually("a Kafka batch is sent again", func() error {
		ends, err := kadm.NewClient(client).ListEndOffsets(c.context(), idempotentTopic)
		if err != nil || ends.Error() != nil {
			return fmt.Errorf("list offsets: %v %v", err, ends.Error())
		}
		topics := must(kadm.NewClient(client).ListTopics(c.context(), idempotentTopic))(c.t)
		leader := client.Broker(int(topics[idempotentTopic].Partitions[0].Leader))

		fetch, from := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		from.FetchOffset, from.PartitionMaxBytes = ends[idempotentTopic][0].Offset-1, 1<<20
		fetch.Topics = []kmsg.FetchRequestTopic{{Topic: idempotentTopic, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
		fetched := must(fetch.RequestWith(c.context(), leader))(c.t).Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(fetched.ErrorCode); err != nil {
			return err
		}
		binary.BigEndian.PutUint64(fetched.RecordBatches, 0) // the base offset, which the broker has set

		produce := kmsg.NewPtrProduceRequest()
		produce.Topics = []kmsg.ProduceRequestTopic{{Topic: idempotentTopic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: fetched.RecordBatches}}}}
		produced := must(produce.RequestWith(c.context(), leader))(c.t).Topics[0].Partitions[0]
		offset = produced.BaseOffset
		err = kerr.ErrorForCode(produced.ErrorCode)
		if !kerr.IsRetriable(err) {
			check(c.t, err)
		}
		return err
	})
	return offset
}

// decode is json.Unmarshal without the rounding of large numbers.
func decode(text string, v any) error {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	return d.Decode(v)
}

// omit removes the named fields from a JSON value, at any depth.
func omit(v any, names []string) {
	switch v := v.(type) {
	case map[string]any:
		for name, field := range v {
			if omit(field, names); slices.Contains(names, name) {
				delete(v, name)
			}
		}
	case []any:
		for _, item := range v {
			omit(item, names)
		}
	}
}

// difference describes the first difference between two JSON values, or returns "". The objects in
// got may have additional fields.
func difference(want, got any) string {
	switch want := want.(type) {
	case map[string]any:
		got, _ := got.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(want)) {
			if _, ok := got[name]; !ok {
				return "." + name + " is missing"
			}
			if d := difference(want[name], got[name]); d != "" {
				return "." + name + d
			}
		}
	case []any:
		got, _ := got.([]any)
		if len(got) != len(want) {
			return fmt.Sprintf(" has %d items, want %d", len(got), len(want))
		}
		for i := range want {
			if d := difference(want[i], got[i]); d != "" {
				return fmt.Sprintf("[%d]%s", i, d)
			}
		}
	default:
		if want != got {
			return fmt.Sprintf(" is %.80q, want %.80q", fmt.Sprint(got), fmt.Sprint(want))
		}
	}
	return ""
}

func TestDifference(t *testing.T) {
	t.Parallel()
	const want = `{"a": [1798299543802397001, {"b": null}]}`
	for got, message := range map[string]string{
		`{"a": [1798299543802397001, {"b": null, "c": 1}]}`: "",
		`{"a": [1798299543802397002, {"b": null}]}`:         `.a[0] is "1798299543802397002", want "1798299543802397001"`,
		`{"a": [1798299543802397001, {"b": []}]}`:           `.a[1].b is "[]", want "<nil>"`,
		`{"a": [1798299543802397001, {}]}`:                  ".a[1].b is missing",
		`{"a": []}`:                                         ".a has 0 items, want 2",
	} {
		var w, g any
		check(t, decode(want, &w))
		check(t, decode(got, &g))
		if d := difference(w, g); d != message {
			t.Errorf("%s: got %q, want %q", got, d, message)
		}
	}
}
