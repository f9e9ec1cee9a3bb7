package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// sessionTimeout is how long the consumer group waits for a silent member, such as a killed
	// one, before it gives that member's partitions to the others.
	sessionTimeout = 5 * time.Second
	// heartbeatEvery is the interval of heartbeats to the group's coordinator. It determines how
	// soon a member notices that another member has joined or left.
	heartbeatEvery = 250 * time.Millisecond
	// metadataEvery is how often a member checks for new topics and partitions.
	metadataEvery = 2 * time.Second
	// leaveTimeout is the timeout for each of the two steps after Ctrl-C: committing the last
	// offsets, and leaving the group.
	leaveTimeout = 3 * time.Second
	// maxPolled is the maximum number of messages that one poll returns.
	maxPolled = 10_000
)

// subGroup runs sub --group.
func (a *app) subGroup(cmd *cobra.Command, topics, group string, options client.SubscribeOptions) error {
	if err := v1alpha1.CheckName(v1alpha1.KindGroup, group); err != nil {
		return usage(cmd, fmt.Errorf("--group: %w", err))
	}
	group = v1alpha1.GroupName(group)
	subscription, err := subscribeTo(topics)
	switch {
	case v1alpha1.UnescapeGroupName(group) == "":
		err = errors.New("--group: the group with the empty name cannot have members")
	case options.ByTime:
		err = errors.New("--order time cannot be used with --group, because each member reads only some of the partitions")
	case options.From.Kind != wire.Unset && options.From.Kind != wire.Earliest:
		err = fmt.Errorf(`--from cannot be used with --group: a group continues at its committed offsets; to change them, run "wiberctl reset group %s --topic TOPIC --to %s"`, group, options.From)
	}
	if err != nil {
		return usage(cmd, err)
	}
	return a.whileRead(cmd.Context(), func(ctx context.Context) error {
		m := &groupMember{app: a, group: group, topics: topics, partitioned: map[string]bool{}, next: map[topicPartition]int64{}, first: map[topicPartition]int64{}}
		if err := m.run(ctx, subscription, options.Limit); ctx.Err() == nil {
			return err
		}
		return nil
	})
}

// subscribeTo returns the Kafka client's options for subscribing to a comma-separated list of
// topics and patterns.
func subscribeTo(topics string) ([]kgo.Opt, error) {
	names := strings.Split(topics, ",")
	patterns, err := topicPatterns(names)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(patterns, wire.TopicSelector.IsPattern) {
		return []kgo.Opt{kgo.ConsumeTopics(names...)}, nil
	}
	wildcards := strings.NewReplacer(`\*`, `[^.]+`, `>`, `.+`)
	for i, name := range names {
		names[i] = "^" + wildcards.Replace(regexp.QuoteMeta(name)) + "$"
	}
	return []kgo.Opt{kgo.ConsumeTopics(names...), kgo.ConsumeRegex()}, nil
}

// nodeSpecs returns the nodes in --nodes or, by default, the nodes that the controller knows.
func (a *app) nodeSpecs(ctx context.Context) (nodes []v1alpha1.NodeSpec, err error) {
	given, err := a.settings.Nodes()
	if err != nil || len(given) > 0 {
		return a.nodesAt(ctx, given), err
	}
	listed, err := a.listedNodes(ctx)
	for i := range listed {
		nodes = append(nodes, listed[i].Spec.NodeSpec)
	}
	return nodes, err
}

// groupMember prints the messages of its share of a consumer group's partitions.
type groupMember struct {
	*app
	group, topics string
	text          *client.Client
	routes        *kafkaRoutes
	kafka         *kgo.Client
	partitioned   map[string]bool // tells for each topic whether it has several partitions

	// mu guards the fields below, because the Kafka client's callbacks also use them.
	mu sync.Mutex
	// next holds the offset that is expected next in each partition. It is negative if the group
	// has no committed offset there and this member has not read a message there yet.
	next map[topicPartition]int64
	// first holds the first offset of each partition, according to the latest fetch.
	first map[topicPartition]int64
	said  string // the line that groupMember.say printed last
}

type topicPartition struct {
	topic     string
	partition int32
}

// run joins the group, prints messages until ctx ends or the limit is reached, and leaves the group.
func (m *groupMember) run(ctx context.Context, subscription []kgo.Opt, limit uint64) (err error) {
	var q *quiet
	if m.text, q, err = m.dial(ctx, "", client.Options{Timeout: math.MaxInt64}); err != nil {
		return err
	}
	defer m.text.Close()
	nodes, err := m.nodeSpecs(ctx)
	if err != nil {
		return err
	}
	addresses := kafkaAddresses(nodes)
	// Make a request in the text protocol first, so that a missing password causes a clear error.
	// The Kafka port would just close the connection.
	answered := q.soon(ctx)
	_, err = m.text.Info(ctx)
	if answered(); err != nil {
		return err
	}
	m.routes = m.newKafkaRoutes(ctx, m.text, nodes)
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := m.dialKafka(ctx, network, address)
		if isLockedOut(err) {
			stop(err) // give up, or the Kafka client would retry forever
		}
		return conn, err
	}
	// The Kafka client gets a context that outlives ctx, so that it can still commit offsets and
	// leave the group after Ctrl-C.
	open, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	f, stopCommits := m.newFeeder(running, limit)
	defer stopCommits()
	release := func(context.Context, *kgo.Client, map[string][]int32) { f.release(false) }
	earliest := kgo.NewOffset().AtStart()
	m.kafka, err = kgo.NewClient(append(subscription,
		kgo.WithContext(open), kgo.SeedBrokers(addresses...), kgo.Dialer(dial), kgo.ClientID("wiberctl"),
		kgo.MetadataMinAge(heartbeatEvery), kgo.MetadataMaxAge(metadataEvery),
		// With these balancers, a rebalance revokes all partitions, which feeder.release relies on.
		kgo.ConsumerGroup(v1alpha1.UnescapeGroupName(m.group)), kgo.Balancers(kgo.RoundRobinBalancer(), kgo.RangeBalancer()),
		kgo.SessionTimeout(sessionTimeout), kgo.HeartbeatInterval(heartbeatEvery),
		kgo.ConsumeStartOffset(earliest), kgo.ConsumeResetOffset(earliest), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(m.assigned), kgo.OnPartitionsRevoked(release), kgo.OnPartitionsLost(release),
		kgo.AdjustFetchOffsetsFn(m.startAt),
	)...)
	if err != nil {
		return err
	}
	defer func() {
		defer m.clock.AfterFunc(leaveTimeout, abort).Stop()
		m.kafka.CloseAllowingRebalance()
	}()
	var background sync.WaitGroup
	defer background.Wait()
	defer stop(nil)
	background.Go(func() { m.printMissing(running, m.text, m.topics) })
	background.Go(func() {
		if err := m.kafka.Ping(running); err != nil && running.Err() == nil {
			m.say("cannot connect to the Kafka port at %s: %v; retrying", strings.Join(addresses, ","), apiclient.RootCause(err))
		}
	})
	if err = m.consume(running, f); isLockedOut(context.Cause(running)) {
		return apiclient.RootCause(context.Cause(running))
	}
	return err
}

// dialKafka connects to a Kafka port. Without a password there is no login that could fail, so
// dialKafka then checks that the cluster is still open to clients without a password.
func (m *groupMember) dialKafka(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := m.routes.dial(ctx, network, address)
	if err != nil || !m.passwordNeeded.Load() {
		return conn, err
	}
	if _, _, err := m.login(); err == nil {
		return conn, nil // connectKafka has logged in
	}
	limited, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	if err := checkAccess(limited, m.text); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// denial returns an error with advice for the user if a fetch failed because a permission is
// missing. Otherwise it returns nil.
func (m *groupMember) denial(fetches kgo.Fetches) error {
	for _, f := range fetches.Errors() {
		switch {
		case errors.Is(f.Err, kerr.GroupAuthorizationFailed):
			return fmt.Errorf("no permission to read any topic of group %s: add one in spec.access of the cluster, or use another group", m.group)
		case errors.Is(f.Err, kerr.TopicAuthorizationFailed):
			return fmt.Errorf(`no read permission for topic %s: add %[1]s to the list "read: [...]" in spec.access of the cluster`, f.Topic)
		}
	}
	return nil
}

// consume polls for messages and passes them to the feeder. A rebalance waits only between the poll
// and feeder.add, so that feeder.release sees every message of the previous assignment.
func (m *groupMember) consume(ctx context.Context, f *feeder) error {
	defer f.release(true)
	for ctx.Err() == nil {
		n, err := f.wanted()
		if n == 0 {
			if errors.Is(err, syscall.EPIPE) {
				return nil
			}
			return err
		}
		fetches := m.kafka.PollRecords(ctx, n)
		if err := m.denial(fetches); err != nil {
			return err
		}
		m.noteFirstOffsets(fetches)
		f.add(fetches.Records())
		m.kafka.AllowRebalance()
		fetches.EachError(func(_ string, _ int32, err error) {
			if ctx.Err() == nil {
				m.say("%v; retrying", err)
			}
		})
		f.drain(ctx)
	}
	return nil
}

// newFeeder returns a feeder for standard output that can still commit for a while after ctx has
// ended. The caller must call stop.
func (m *groupMember) newFeeder(ctx context.Context, limit uint64) (_ *feeder, stop func()) {
	committing, abort := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { m.clock.AfterFunc(releaseGrace+leaveTimeout, abort) })
	deleted := newTombstones(ctx, m.text)
	return &feeder{
		out: m.stdout.w, clock: m.clock, say: m.say, limit: limit, done: map[topicPartition]*kgo.Record{},
		commit: func(records ...*kgo.Record) error { return m.kafka.CommitRecords(committing, records...) },
		format: func(b []byte, r *kgo.Record) []byte {
			m.checkGap(r)
			message := messageOf(r)
			message.Partitioned = m.isPartitioned(ctx, r)
			return append(deleted.mark(appendMessage(b, message, m.output), message, m.output), '\n')
		},
	}, abort
}

// messageOf converts a Kafka record to a message. The message has no stamp, because Kafka's
// protocol does not deliver it.
func messageOf(r *kgo.Record) *wire.Message {
	m := &wire.Message{
		Topic: r.Topic, Partition: int(r.Partition), Offset: uint64(r.Offset), Unstamped: true, Key: r.Key, Value: r.Value,
		RecordFields: wire.RecordFields{Created: r.Timestamp.UnixMilli(), HasCreated: true, Null: r.Value == nil},
	}
	for _, h := range r.Headers {
		if h.Key == batch.IDHeader && m.ID == nil && len(h.Value) > 0 && len(h.Value) <= batch.MaxIDBytes {
			m.ID = h.Value
		} else {
			m.Headers = append(m.Headers, wire.Header{Name: []byte(h.Key), Value: h.Value})
		}
	}
	return m
}

// isPartitioned reports whether a record's topic has several partitions.
func (m *groupMember) isPartitioned(ctx context.Context, r *kgo.Record) bool {
	if _, known := m.partitioned[r.Topic]; r.Partition > 0 {
		m.partitioned[r.Topic] = true
	} else if !known {
		limited, cancel := context.WithTimeout(ctx, helloTimeout)
		defer cancel()
		lines, _ := m.text.Topics(limited, r.Topic)
		m.partitioned[r.Topic] = len(lines) != 1
	}
	return m.partitioned[r.Topic]
}

// assigned prints which partitions this member reads. The Kafka client calls it after each
// rebalance and passes all of the member's partitions.
func (m *groupMember) assigned(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
	if list := partitionList(partitions); list != "" {
		m.say("reading %s", list)
	} else {
		m.say("no partitions are assigned to this member; waiting to take over")
	}
}

// startAt records the offset at which each partition continues, so that checkGap can detect missing
// messages. The Kafka client calls it after each rebalance and passes the committed offsets.
func (m *groupMember) startAt(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for topic, partitions := range offsets {
		for partition, offset := range partitions {
			m.next[topicPartition{topic, partition}] = offset.EpochOffset().Offset
		}
	}
	return offsets, nil
}

func (m *groupMember) noteFirstOffsets(fetches kgo.Fetches) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if len(p.Records) > 0 {
			m.first[topicPartition{p.Topic, p.Partition}] = p.LogStartOffset
		}
	})
}

// checkGap prints a notice if messages between the expected offset and r have expired. A gap above
// the partition's first offset comes from compaction, and the group has missed nothing there.
func (m *groupMember) checkGap(r *kgo.Record) {
	key := topicPartition{r.Topic, r.Partition}
	m.mu.Lock()
	expected, ok := m.next[key]
	m.next[key] = r.Offset + 1
	until := min(r.Offset, m.first[key])
	m.mu.Unlock()
	if ok && 0 <= expected && expected < until {
		m.say("%s/%d: offsets %d to %d were removed before the group read them", r.Topic, r.Partition, expected, until-1)
	}
}

// say prints a line to standard error, unless it is the same as the previous one.
func (m *groupMember) say(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if line := fmt.Sprintf(format, args...); line != m.said {
		m.said = line
		fmt.Fprintf(m.stderr, "group %s: %s\n", m.group, line)
	}
}

// partitionList formats the partitions of topics, as in "jobs/0,2 orders/1".
func partitionList[N int | int32](partitions map[string][]N) string {
	var words []string
	for _, topic := range slices.Sorted(maps.Keys(partitions)) {
		var numbers []string
		for _, n := range slices.Sorted(slices.Values(partitions[topic])) {
			numbers = append(numbers, strconv.Itoa(int(n)))
		}
		if len(numbers) > 0 {
			words = append(words, topic+"/"+strings.Join(numbers, ","))
		}
	}
	return strings.Join(words, " ")
}
