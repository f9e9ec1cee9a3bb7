package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

// namedPartitions is how several requests name partitions. A null list of them means all.
type namedPartitions = struct {
	Topic       string
	Partitions  []int32
	UnknownTags kmsg.Tags
}

// selection is some partitions of a topic.
type selection struct {
	topic   *topics.Topic
	numbers []int32 // sorted; shared with other selections
}

// selectPartitions returns those of the named partitions that exist and that the client may read,
// each only once. If named is nil, it returns all such partitions. It reserves the memory for a
// response that lists them.
func selectPartitions[T ~namedPartitions](ctx context.Context, c *conn, named []T) ([]selection, error) {
	if named == nil {
		return c.allPartitions(ctx)
	}
	c.catchUp(ctx, backend.Catalogue)
	wanted := map[string][]int32{}
	for _, n := range named {
		want := namedPartitions(n)
		wanted[want.Topic] = append(wanted[want.Topic], want.Partitions...)
	}
	var selected []selection
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		t, ok := c.topic(name)
		if !ok || t != offsetsTopic && !c.who.MayRead(name) {
			continue
		}
		numbers := slices.DeleteFunc(wanted[name], func(n int32) bool { return uint32(n) >= t.Partitions })
		if slices.Sort(numbers); len(numbers) > 0 {
			selected = append(selected, selection{t, slices.Compact(numbers)})
		}
	}
	return selected, nil
}

// selectedBytes is the memory that a partition needs in a response, as a struct and encoded.
const selectedBytes = 192

func (c *conn) allPartitions(ctx context.Context) ([]selection, error) {
	listed, err := c.allTopics(ctx)
	if err != nil {
		return nil, err
	}
	var numbers []int32
	selected, total := make([]selection, len(listed)), 0
	for i, t := range listed {
		n := int(t.partitions())
		for len(numbers) < n {
			numbers = append(numbers, int32(len(numbers)))
		}
		selected[i], total = selection{t.topic, numbers[:n]}, total+n
	}
	bytes := (total + len(selected)) * selectedBytes
	if int64(bytes) > c.decoded.Total() {
		c.log.Warn("refused a Kafka request: too many partitions for one response; name the topics", "request", c.api.Name(), "partitions", total)
		return nil, errorf(policyViolation, "%d partitions are too many for one response; name the topics", total)
	}
	return selected, c.reserve(ctx, bytes)
}
