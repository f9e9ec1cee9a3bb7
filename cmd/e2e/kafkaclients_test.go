package e2e

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file gives four Kafka clients the same interface. The clients mostly keep their default
// settings. However, they commit offsets and send heartbeats more often, and they have longer
// timeouts and more retries to allow for a busy machine.

// kafkaClient is a Kafka client library or program. The brokers argument of its functions is a list
// of addresses, separated by commas.
type kafkaClient struct {
	name       string
	idempotent bool
	need       func(*testing.T) // skips the test if the client is not installed
	// produce sends a record for each line of input, which has the form KEY:VALUE. It returns nil
	// if all records were acknowledged.
	produce func(ctx context.Context, brokers, topic, codec string, lines io.Reader) error
	// consume joins a consumer group, calls got for each record that it reads, and commits its
	// offsets. When ctx ends, it leaves the group.
	consume func(ctx context.Context, brokers, topic, group string, got func(kafkaRecord)) error
}

type kafkaRecord struct {
	partition int32
	offset    int64
	value     string
}

var kafkaClients = []kafkaClient{
	{"kcat", true, func(t *testing.T) { need(t, "kcat") }, kcatProduce, kcatConsume},
	{"kafka-python", false, needKafkaPython, pythonProduce, pythonConsume},
	{"franz-go", true, func(*testing.T) {}, franzProduce, franzConsume},
	{"sarama", true, func(*testing.T) {}, saramaProduce, saramaConsume},
}

// codecs are the names of the compression codecs, indexed by the number that identifies a codec in
// a record batch.
var codecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

const (
	commitInterval = 200 * time.Millisecond
	// heartbeatInterval is shorter than the time that a node needs to restart, so that some
	// heartbeats fail whenever the coordinator of a group restarts.
	heartbeatInterval = 500 * time.Millisecond
	sessionTimeout    = 2 * time.Minute
)

// debianPython is the Python interpreter that can import the modules installed by Debian's
// packages. The python3 in the PATH may be another interpreter, which does not find those modules.
const debianPython = "/usr/bin/python3"

func needKafkaPython(t *testing.T) {
	t.Helper()
	if exec.Command(debianPython, "-c", "import kafka, snappy, lz4, zstandard").Run() != nil {
		t.Skip("NOT TESTED: python3-kafka, python3-snappy, python3-lz4 or python3-zstandard is not installed")
	}
}

// kcat returns a command that runs the program kcat. The flag -E keeps kcat from exiting when it
// has lost all its connections.
func kcat(ctx context.Context, brokers string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "kcat", append([]string{"-b", brokers, "-E", "-m", "60", "-X", "reconnect.backoff.max.ms=500"}, args...)...)
}

func kcatProduce(ctx context.Context, brokers, topic, codec string, lines io.Reader) error {
	return runProducer(kcat(ctx, brokers, "-P", "-t", topic, "-K:", "-X", "compression.codec="+codec, "-X", "enable.idempotence=true"), lines)
}

func kcatConsume(ctx context.Context, brokers, topic, group string, got func(kafkaRecord)) error {
	return runConsumer(kcat(ctx, brokers, "-u", "-f", `%p %o %s\n`, "-X", "auto.offset.reset=earliest",
		"-X", fmt.Sprint("session.timeout.ms=", sessionTimeout.Milliseconds()),
		"-X", fmt.Sprint("heartbeat.interval.ms=", heartbeatInterval.Milliseconds()),
		"-X", fmt.Sprint("auto.commit.interval.ms=", commitInterval.Milliseconds()), "-G", group, topic), got)
}

func pythonProduce(ctx context.Context, brokers, topic, codec string, lines io.Reader) error {
	return runProducer(exec.CommandContext(ctx, debianPython, "testdata/kafka_client.py", "produce", brokers, topic, codec), lines)
}

func pythonConsume(ctx context.Context, brokers, topic, group string, got func(kafkaRecord)) error {
	return runConsumer(exec.CommandContext(ctx, debianPython, "testdata/kafka_client.py", "consume", brokers, topic, group), got)
}

func runProducer(cmd *exec.Cmd, lines io.Reader) error {
	cmd.Stdin = lines
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

// runConsumer runs a consumer program, and calls got for each line that the program prints. A line
// has the form PARTITION OFFSET VALUE. When the context of cmd ends, the program gets SIGTERM.
func runConsumer(cmd *exec.Cmd, got func(kafkaRecord)) error {
	var stderr bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &stderr, 10*time.Second*busy
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	var malformed error
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var r kafkaRecord
		if _, err := fmt.Sscan(lines.Text(), &r.partition, &r.offset, &r.value); err != nil {
			malformed = fmt.Errorf("line %q: %w", lines.Text(), err)
			continue
		}
		got(r)
	}
	if err := cmd.Wait(); !errors.Is(err, context.Canceled) {
		return fmt.Errorf("%v\n%s", err, &stderr)
	}
	return malformed
}

func newFranz(brokers string, options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(strings.Split(brokers, ",")...),
		kgo.MetadataMinAge(250 * time.Millisecond), // by default, franz-go looks for a new leader only every 5 s
		kgo.FetchMaxWait(500 * time.Millisecond),
	}, options...)...)
}

func franzProduce(ctx context.Context, brokers, topic, codec string, lines io.Reader) error {
	compression := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	cl, err := newFranz(brokers, kgo.ProducerBatchCompression(compression[codec]))
	if err != nil {
		return err
	}
	defer cl.Close()
	var first kgo.FirstErrPromise
	for s := bufio.NewScanner(lines); s.Scan(); {
		key, value, _ := strings.Cut(s.Text(), ":")
		cl.Produce(ctx, &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}, first.Promise())
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	return first.Err()
}

func franzConsume(ctx context.Context, brokers, topic, group string, got func(kafkaRecord)) error {
	cl, err := newFranz(brokers, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group), kgo.AutoCommitInterval(commitInterval),
		kgo.SessionTimeout(sessionTimeout), kgo.HeartbeatInterval(heartbeatInterval), kgo.Dialer(dialRetryably))
	if err != nil {
		return err
	}
	defer cl.Close()
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got(kafkaRecord{r.Partition, r.Offset, string(r.Value)}) })
	}
	return nil
}

// dialRetryably connects like net.Dialer, but replaces every error with one that franz-go retries.
// Otherwise franz-go would give up its partitions and start a rebalance when all nodes refuse its
// connections.
func dialRetryably(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: io.ErrUnexpectedEOF}
	}
	return conn, nil
}

// saramaConfig returns a configuration with many retries, because Sarama would use up its default
// of three retries before a new leader is elected.
func saramaConfig() *sarama.Config {
	c := sarama.NewConfig()
	c.Metadata.Retry.Max = 200
	c.Net.MaxOpenRequests = 1
	c.Producer.Idempotent = true
	c.Producer.RequiredAcks = sarama.WaitForAll
	c.Producer.Retry.Max = 1000
	c.Consumer.Offsets.Initial = sarama.OffsetOldest
	c.Consumer.Offsets.AutoCommit.Interval = commitInterval
	c.Consumer.Group.Session.Timeout = sessionTimeout
	c.Consumer.Group.Heartbeat.Interval = heartbeatInterval
	c.Consumer.Retry.Backoff = 250 * time.Millisecond
	return c
}

func saramaProduce(ctx context.Context, brokers, topic, codec string, lines io.Reader) error {
	config := saramaConfig()
	config.Producer.Return.Successes = true
	if err := config.Producer.Compression.UnmarshalText([]byte(codec)); err != nil {
		return err
	}
	p, err := sarama.NewAsyncProducer(strings.Split(brokers, ","), config)
	if err != nil {
		return err
	}
	countc := make(chan int, 1)
	go func() {
		count := 0
		for s := bufio.NewScanner(lines); s.Scan(); count++ {
			key, value, _ := strings.Cut(s.Text(), ":")
			p.Input() <- &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value)}
		}
		countc <- count
	}()
	for sent, acknowledged := -1, 0; acknowledged != sent; {
		select {
		case sent = <-countc:
		case <-p.Successes():
			acknowledged++
		case err := <-p.Errors():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	// Close the producer only after all records are acknowledged, because Close would fail any
	// record that is still being retried.
	return p.Close()
}

func saramaConsume(ctx context.Context, brokers, topic, group string, got func(kafkaRecord)) error {
	config := saramaConfig()
	// Sarama retries a failed heartbeat up to Metadata.Retry.Max times without a pause, and then
	// starts a rebalance. Set the limit so high that it is never reached.
	config.Metadata.Retry.Max = 1 << 30
	g, err := sarama.NewConsumerGroup(strings.Split(brokers, ","), group, config)
	if err != nil {
		return err
	}
	defer g.Close()
	for ctx.Err() == nil {
		if err := g.Consume(ctx, []string{topic}, saramaHandler(got)); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

type saramaHandler func(kafkaRecord)

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (got saramaHandler) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		got(kafkaRecord{m.Partition, m.Offset, string(m.Value)})
		s.MarkMessage(m, "")
	}
	return nil
}

// groupMember is a consumer that runs in the background.
type groupMember struct {
	stop func() // returns when the member has left its group

	mu      sync.Mutex
	records []kafkaRecord
}

// join starts a consumer in the background. The consumer runs until its stop function is called or
// the test ends.
func (k kafkaClient) join(t *testing.T, brokers, topic, group string) *groupMember {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	m := &groupMember{stop: func() { cancel(); running.Wait() }}
	t.Cleanup(m.stop)
	running.Go(func() {
		err := k.consume(ctx, brokers, topic, group, func(r kafkaRecord) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.records = append(m.records, r)
		})
		if err != nil {
			t.Errorf("the consumer of %s: %v", k.name, err)
		}
	})
	return m
}

// received returns the records that have arrived so far.
func (m *groupMember) received() []kafkaRecord {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.records
}

// await waits until at least n records have arrived, and returns all records received so far.
func (m *groupMember) await(t *testing.T, n int) []kafkaRecord {
	t.Helper()
	eventually(t, 30*time.Second, "the consumer has all records", func() error {
		if got := len(m.received()); got < n {
			return fmt.Errorf("it has %d of %d", got, n)
		}
		return nil
	})
	return m.received()
}
