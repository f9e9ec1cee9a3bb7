package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/client"
)

// The modes of a run.
const (
	Pub      = "pub"
	Sub      = "sub"
	EndToEnd = "e2e"
)

// The protocols.
const (
	Kafka = "kafka"
	Text  = "text"
)

const (
	maxBatchBytes = 16 << 20
	maxCount      = 100_000 // the highest value of Options.Batch, Inflight, Publishers and Topics
	maxRate       = 1_000_000_000
	maxKeys       = 1_000_000_000
)

// Options describe a run. The fields have no defaults. They correspond to the flags of "wiberctl
// bench". The help of that command explains what each flag means for each protocol.
type Options struct {
	Mode       string
	Protocol   string
	Size       int    // bytes of payload per message
	Batch      int    // the largest number of messages in a batch
	Inflight   int    // the largest number of unanswered batches per publisher
	Publishers int    // number of concurrent publishers
	Topic      string // the name of the topic; with several topics, the prefix of their names
	Topics     int    // number of topics; they must exist
	Rate       int    // messages per second of all publishers together; 0: no limit
	Duration   time.Duration
	Keys       int // number of different keys; 0: messages have no key
}

// Env connects a run to a cluster and to its user.
type Env struct {
	Clock timesvc.Clock
	// Connect returns a client of the named node, or of any node if the name is empty. Run closes
	// the client.
	Connect func(ctx context.Context, node string, o client.Options) (*client.Client, error)
	// KafkaAddresses are the addresses of the Kafka ports of one or more nodes. Dial opens a
	// connection to the Kafka port of any node.
	KafkaAddresses []string
	Dial           func(ctx context.Context, network, address string) (net.Conn, error)
	// ServerCPU returns the processor time that all nodes have used, or false if it is unknown.
	ServerCPU func(context.Context) (seconds float64, ok bool)
	// Progress is called twice a second, from one goroutine. The activity is a word such as "reading".
	Progress func(activity string, sofar Result)
}

// Check returns an error that names the first invalid flag.
func (o *Options) Check() error {
	for _, c := range []struct {
		flag  string
		value int
	}{{"batch", o.Batch}, {"inflight", o.Inflight}, {"publishers", o.Publishers}, {"topics", o.Topics}} {
		if c.value < 1 || c.value > maxCount {
			return fmt.Errorf("--%s must be between 1 and %d", c.flag, maxCount)
		}
	}
	switch {
	case o.Mode != Pub && o.Mode != Sub && o.Mode != EndToEnd:
		return fmt.Errorf("unknown benchmark %q: use pub, sub or e2e", o.Mode)
	case o.Protocol != Kafka && o.Protocol != Text:
		return fmt.Errorf("--protocol %s: must be kafka or text", o.Protocol)
	case o.Size < 0 || o.Size > batch.MaxRecordBytes:
		return fmt.Errorf("--size must be between 0 and %d", batch.MaxRecordBytes)
	case o.Mode == EndToEnd && o.Size < stampBytes:
		return fmt.Errorf("--size must be at least %d for e2e, because each message contains its send time", stampBytes)
	case o.Batch*o.Size > maxBatchBytes:
		return fmt.Errorf("--batch times --size must be at most %d bytes", maxBatchBytes)
	case o.Rate < 0 || o.Rate > maxRate:
		return fmt.Errorf("--rate must be between 0 and %d", maxRate)
	case o.Rate > 0 && o.Mode == Sub:
		return errors.New("--rate applies only to pub and e2e: sub reads as fast as it can")
	case o.Keys < 0 || o.Keys > maxKeys:
		return fmt.Errorf("--keys must be between 0 and %d", maxKeys)
	case o.Keys > 0 && o.Mode == EndToEnd:
		return errors.New("--keys applies only to pub and sub: e2e waits for every message, and compaction removes some")
	case o.Duration <= 0:
		return errors.New("--duration must be more than 0")
	}
	return nil
}

// TopicNames returns the names of the topics.
func (o *Options) TopicNames() []string {
	if o.Topics == 1 {
		return []string{o.Topic}
	}
	names := make([]string, o.Topics)
	for i := range names {
		names[i] = o.Topic + "." + strconv.Itoa(i)
	}
	return names
}

// pattern returns a name or a pattern that matches all topics of the run.
func (o *Options) pattern() string {
	if o.Topics == 1 {
		return o.Topic
	}
	return o.Topic + ".*"
}
