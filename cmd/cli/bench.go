package cli

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/bench"
	"github.com/wiber/wiber/topics/client"
)

const (
	// benchBatchBytes is the maximum payload of a batch if --batch is not set. For large messages,
	// the default of --batch is reduced to fit.
	benchBatchBytes = 1 << 20
	// benchRetention limits the total size, in bytes, of the topics that bench creates. The limit
	// is divided evenly among their partitions, but each partition gets at least
	// benchPartitionRetention bytes.
	benchRetention          = 1 << 30
	benchPartitionRetention = 16 << 20
	benchDeleteTimeout      = 15 * time.Second
)

// benchFlags are the flags of bench.
type benchFlags struct {
	bench.Options
	partitions int
	keep       bool
}

const benchHelp = `Measures the throughput and latency of the cluster. Payloads are random and not compressed.
Any error ends the run without a result.

  pub  publishes, and counts messages that are acknowledged: on disk on a majority of the
       nodes. Latency is the time until the message's batch is acknowledged.
  sub  reads the topics from start to end, again and again, with one reader per leader.
       Empty topics are filled first, with up to 1,000,000 messages or 256 MiB. Latency is
       the time of one fetch (kafka), or the time to receive --batch messages (text).
  e2e  publishes, and counts the messages that a subscriber receives. Latency is the time
       until it receives them.

With --rate, each message has an intended send time. A batch contains the messages that are
due, and latency starts at the intended time, even if the cluster delays the publisher.
Without --rate, batches are full, and latency starts when there is room to send the batch.

Each publisher sends its batches to all partitions in turn, at most --inflight at a time:

  kafka  A batch is one record batch in its own request, from an idempotent producer with
         acks=all. A publisher has a connection to each leader. The client is minimal, to
         save processor time, and does not retry: a change of leader ends the run.
  text   A batch is --batch PUBN requests, which are passed to a producer of the Go client
         together. The producer combines waiting requests into one write. A publisher has
         one connection, to the leader of its first partition.

bench creates the topic bench-RANDOM and deletes it at the end, also after Ctrl-C, unless
--keep or --topic is set. Topics that it creates keep only the newest 1 GiB of messages in
total, but at least 16 MiB per partition. With --keys they are compacted instead, and each
message has a random one of that many keys. To compare with a topic that is not compacted,
create it first and name it with --topic.

MB are millions of bytes of payload. Server CPU is the processor time of all nodes during the
run, from their /metrics; it includes the work for other clients.`

// benchCommand measures the cluster.
func (a *app) benchCommand() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{
		Use:   "bench pub|sub|e2e",
		Short: "Measure throughput and latency",
		Long:  benchHelp,
		Example: `  wiberctl bench pub
  wiberctl bench pub --protocol text --publishers 64 --batch 1 --inflight 1
  wiberctl bench pub --topic load --size 1024 && wiberctl bench sub --topic load
  wiberctl bench pub --keys 1000000 --size 1024
  wiberctl bench e2e --rate 10000 --duration 30s -o json`,
		Annotations: map[string]string{outputsKey: "json"},
		Args:        arguments(1, 1, "specify a benchmark: pub, sub or e2e", "one benchmark at a time"),
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, noFiles
			}
			return []string{bench.Pub, bench.Sub, bench.EndToEnd}, noFiles
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			f.Mode = args[0]
			if !cmd.Flags().Changed("batch") {
				f.Batch = max(1, min(f.Batch, benchBatchBytes/max(f.Size, 1)))
			}
			if f.Topic != "" {
				f.keep = true
			} else {
				f.Topic = "bench-" + strings.ToLower(rand.Text()[:8])
			}
			topics, err := f.topics()
			if err != nil {
				return usage(cmd, err)
			}
			return a.bench(cmd.Context(), &f, topics)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.Protocol, "protocol", bench.Kafka, "`kafka|text`: the protocol to use")
	flags.IntVar(&f.Size, "size", 128, "the payload of each message, in `bytes`")
	flags.IntVar(&f.Batch, "batch", 1000, "the largest `number` of messages in a batch; the default is reduced to fit 1 MiB")
	flags.IntVar(&f.Inflight, "inflight", 5, "the largest `number` of unanswered batches per publisher")
	flags.IntVar(&f.Publishers, "publishers", 1, "the `number` of concurrent publishers")
	flags.IntVar(&f.Topics, "topics", 1, "the `number` of topics; several are named NAME.0, NAME.1 and so on")
	flags.IntVar(&f.partitions, "partitions", 1, "the `number` of partitions of each topic that is created")
	flags.IntVar(&f.Keys, "keys", 0, "the `number` of different keys; topics that are created are compacted (default: no keys)")
	flags.IntVar(&f.Rate, "rate", 0, "`messages` per second, of all publishers together (default: as fast as possible)")
	flags.DurationVar(&f.Duration, "duration", 10*time.Second, "how long to publish or read")
	flags.StringVar(&f.Topic, "topic", "", "use the topic with this `name` and keep it; it is created if it does not exist")
	flags.BoolVar(&f.keep, "keep", false, "do not delete the topics at the end")
	for _, name := range []string{"size", "batch", "inflight", "publishers", "topics", "partitions", "keys", "rate", "duration"} {
		complete(cmd, name, cobra.NoFileCompletions)
	}
	complete(cmd, "protocol", oneOf(bench.Kafka, bench.Text))
	complete(cmd, "topic", a.completeName(v1alpha1.KindTopic))
	nodesFlag(cmd)
	return cmd
}

// topics checks the flags and returns the topics to create.
func (f *benchFlags) topics() (topics []*v1alpha1.Topic, err error) {
	if err := f.Check(); err != nil {
		return nil, err
	}
	spec := v1alpha1.DefaultTopicSpec()
	spec.Partitions = f.partitions
	spec.MaxMessageBytes = max(spec.MaxMessageBytes, f.Size)
	spec.DeletionPolicy = v1alpha1.DeletionDelete
	if f.Keys > 0 {
		spec.Compaction.Policy = v1alpha1.Compact
	} else {
		spec.Retention.Bytes = int64(max(benchRetention/f.Topics/max(f.partitions, 1), benchPartitionRetention))
	}
	for _, name := range f.TopicNames() {
		t := v1alpha1.NewTopic()
		t.Name, t.Spec = name, spec
		if errs := t.Validate(); len(errs) > 0 {
			return nil, errors.New(topicFlags.Replace(strings.ReplaceAll(errs.Error(), "spec.maxMessageBytes", "--size")))
		}
		topics = append(topics, t)
	}
	return topics, nil
}

// bench creates the topics, runs the benchmark, prints the result and deletes the topics.
func (a *app) bench(ctx context.Context, f *benchFlags, topics []*v1alpha1.Topic) error {
	// Connect first, because dial returns helpful errors if there is no controller or no cluster.
	text, _, err := a.dial(ctx, "", client.Options{})
	if err != nil {
		return err
	}
	defer text.Close()
	env, err := a.benchEnv(ctx, text)
	if err != nil {
		return err
	}
	store, err := a.topicStore(ctx)
	if err != nil {
		return err
	}
	var temporary []string
	defer func() {
		if err := store.deleteTemporary(ctx, temporary); err != nil {
			a.warn([]string{err.Error()})
		}
	}()
	for _, t := range topics {
		err := store.put(ctx, t, true)
		// Without --keep, delete the topic at the end. Skip this only if the request to create it
		// was refused. After any other error, such as Ctrl-C, the topic may exist.
		if !f.keep && apiclient.RefusalCode(err) == 0 {
			temporary = append(temporary, t.Name)
		}
		if err != nil && (!f.keep || apiclient.RefusalCode(err) != http.StatusConflict) {
			return err
		}
	}

	line := &progress{w: a.stderr}
	watched := isTerminal(a.stderr)
	env.Progress = func(activity string, r bench.Result) {
		if watched {
			line.clear()
			line.shown = true
			fmt.Fprintf(line.w, "%s: %.0fs, %.0f messages/s, p99 %.1f ms", activity, r.Seconds, r.MessagesPerSecond, r.LatencyMs.P99)
		}
	}
	result, err := bench.Run(ctx, f.Options, env)
	line.clear()
	if err != nil && f.Protocol == bench.Kafka {
		err = cmp.Or(checkAccess(ctx, text), err)
	}
	if err != nil {
		return err
	}
	if due := int64(float64(f.Rate) * f.Duration.Seconds()); result.Messages < due-1 {
		a.warn([]string{fmt.Sprintf("--rate %d was not reached: only %d of %d messages were sent", f.Rate, result.Messages, due)})
	}
	if a.output == "json" {
		return printJSON(a.stdout, result)
	}
	printBench(a.stdout, result, f.keep)
	return nil
}

// deleteTemporary deletes topics, even if ctx has ended.
func (s *topicStore) deleteTemporary(ctx context.Context, names []string) error {
	for _, name := range names {
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), benchDeleteTimeout)
		_, err := s.servers[0].Do(limited, http.MethodDelete, s.root+"topics/"+url.PathEscape(name), nil, nil)
		cancel()
		if err != nil && apiclient.RefusalCode(err) != http.StatusNotFound {
			return fmt.Errorf(`topic %s was not deleted; use "wiberctl delete topic": %w`, name, err)
		}
	}
	return nil
}

func printBench(w io.Writer, r bench.Result, kept bool) {
	cpu, fate := "unknown", "temporary"
	if r.ServerCPUMicrosPerMessage != nil {
		cpu = fmt.Sprintf("%.2f µs per message", *r.ServerCPUMicrosPerMessage)
	}
	if kept {
		fate = "kept"
	}
	l := r.LatencyMs
	fmt.Fprintf(w, "Messages:    %d in %.2fs\n", r.Messages, r.Seconds)
	fmt.Fprintf(w, "Throughput:  %.0f messages/s, %.2f MB/s\n", r.MessagesPerSecond, r.MBPerSecond)
	fmt.Fprintf(w, "Latency:     p50 %.2f ms, p99 %.2f ms, p99.9 %.2f ms, max %.2f ms\n", l.P50, l.P99, l.P999, l.Max)
	fmt.Fprintf(w, "Server CPU:  %s\n", cpu)
	fmt.Fprintf(w, "Topic:       %s (%s)\n", r.Topic, fate)
}

// benchEnv returns what the benchmark needs to connect to the nodes and to read their processor
// time.
func (a *app) benchEnv(ctx context.Context, text *client.Client) (bench.Env, error) {
	env := bench.Env{Clock: a.clock}
	env.Connect = func(ctx context.Context, node string, o client.Options) (*client.Client, error) {
		c, _, err := a.dial(ctx, node, o)
		return c, err
	}
	nodes, complete, err := a.benchNodes(ctx, text)
	if err != nil {
		return env, err
	}
	env.KafkaAddresses, env.Dial = kafkaAddresses(nodes), a.newKafkaRoutes(ctx, text, nodes).dial
	env.ServerCPU = func(ctx context.Context) (sum float64, ok bool) {
		for _, n := range nodes {
			seconds, ok := a.cpuSeconds(ctx, n)
			if !ok {
				return 0, false
			}
			sum += seconds
		}
		return sum, complete
	}
	return env, nil
}

// benchNodes returns the nodes to use, and whether they include all running nodes of the cluster.
func (a *app) benchNodes(ctx context.Context, text *client.Client) (nodes []v1alpha1.NodeSpec, complete bool, err error) {
	given, _ := a.settings.Nodes() // a.dial has already checked --nodes
	if len(given) == 0 {
		listed, err := a.listedNodes(ctx)
		for i := range listed {
			if listed[i].Status.PID != 0 {
				nodes = append(nodes, listed[i].Spec.NodeSpec)
			}
		}
		return nodes, true, err
	}
	all, err := text.Info(ctx)
	return a.nodesAt(ctx, given), len(all) == len(given), err
}

// cpuSeconds returns the processor time that a node's process has used.
func (a *app) cpuSeconds(ctx context.Context, n v1alpha1.NodeSpec) (seconds float64, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	metrics, err := a.nodeClient(n).Open(ctx, "/metrics", nil)
	if err != nil {
		return 0, false
	}
	defer metrics.Close()
	for lines := bufio.NewScanner(metrics); lines.Scan(); {
		if value, found := strings.CutPrefix(lines.Text(), "process_cpu_seconds_total "); found {
			seconds, err = strconv.ParseFloat(value, 64)
			return seconds, err == nil
		}
	}
	return 0, false
}
