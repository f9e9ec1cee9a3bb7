package kafkaload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/cmd/internal/verify/history"
)

// patience is how long the cluster may stay unavailable before and after the workload.
const patience = history.StuckAfter

// CreateTopic creates the topic with up to three replicas, of which a majority must be in sync, and
// waits until its partitions have leaders.
func CreateTopic(ctx context.Context, o Options, s history.Setup) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cl, err := o.client(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := cl.Ping(ctx); err != nil { // unlike other requests, it does not retry
		return fmt.Errorf("connect to the Kafka cluster: %w", err)
	}
	cluster, err := metadata(ctx, cl)
	if err != nil {
		return fmt.Errorf("list the brokers: %w", err)
	}
	replicas := min(len(cluster.Brokers), 3)
	topic := kmsg.CreateTopicsRequestTopic{Topic: s.Topic, NumPartitions: int32(s.Partitions), ReplicationFactor: int16(replicas)}
	// The cluster's defaults must not delete messages during the run.
	for _, c := range [][2]string{{"min.insync.replicas", fmt.Sprint(replicas/2 + 1)}, {"cleanup.policy", "delete"}, {"retention.ms", "86400000"}, {"retention.bytes", "-1"}} {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c[0], Value: &c[1]})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics, req.TimeoutMillis = []kmsg.CreateTopicsRequestTopic{topic}, int32(requestTimeout.Milliseconds())
	resp, err := req.RequestWith(ctx, cl)
	if err == nil && len(resp.Topics) == 1 {
		err = explained(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
	}
	if err == nil {
		_, err = o.ends(ctx, cl, s)
	}
	if err != nil {
		return fmt.Errorf("create topic %s: %w", s.Topic, err)
	}
	return nil
}

// Delete deletes the topic and the group. It is no error if they do not exist.
func Delete(ctx context.Context, o Options, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cl, err := o.client(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	var problems []error
	topics := kmsg.NewPtrDeleteTopicsRequest()
	topics.TopicNames, topics.Topics = []string{topic}, []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	topics.TimeoutMillis = int32(requestTimeout.Milliseconds())
	resp, err := topics.RequestWith(ctx, cl)
	if err == nil && len(resp.Topics) == 1 {
		err = explained(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
	}
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		problems = append(problems, fmt.Errorf("delete topic %s: %w", topic, err))
	}
	if err := o.deleteGroup(ctx, cl); err != nil {
		problems = append(problems, fmt.Errorf("delete group %s: %w", o.Group, err))
	}
	return errors.Join(problems...)
}

// deleteGroup waits for the sessions of members that could not leave.
func (o Options) deleteGroup(ctx context.Context, cl *kgo.Client) error {
	for {
		resp, err := (&kmsg.DeleteGroupsRequest{Groups: []string{o.Group}}).RequestWith(ctx, cl)
		if err == nil && len(resp.Groups) == 1 {
			err = kerr.ErrorForCode(resp.Groups[0].ErrorCode)
		}
		if errors.Is(err, kerr.GroupIDNotFound) {
			return nil
		}
		if !errors.Is(err, kerr.NonEmptyGroup) || !o.sleep(ctx, retryAfter) {
			return err
		}
	}
}

// ReadLogs reads each partition from its leader, and records it as the final log. A partition that
// cannot be read is recorded with the error.
func ReadLogs(ctx context.Context, o Options, rec *history.Recorder) {
	logs := make([]history.Log, rec.Setup().Partitions)
	done := make([]bool, len(logs))
	err := o.readLogs(ctx, rec, logs, done)
	for p, l := range logs {
		if l.Partition = p; !done[p] {
			l.Err = err
		}
		rec.AddLog(l)
	}
}

func (o Options) readLogs(ctx context.Context, rec *history.Recorder, logs []history.Log, done []bool) error {
	s := rec.Setup()
	cl, err := o.client(ctx, kgo.ConsumeTopics(s.Topic), kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer cl.Close()
	ends, err := o.settledEnds(ctx, cl, rec)
	if err != nil {
		return err
	}
	left := 0
	for p, end := range ends {
		if done[p] = end == 0; !done[p] {
			left++
		}
	}
	for left > 0 {
		limited, cancel := context.WithTimeout(ctx, patience)
		fetches := cl.PollFetches(limited)
		cancel()
		if err := fetches.Err(); err != nil && fetches.NumRecords() == 0 {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if p := int(r.Partition); p < len(logs) && !done[p] {
				logs[p].Messages = append(logs[p].Messages, rec.Observe(messageOf(r)))
				if done[p] = r.Offset+1 >= ends[p]; done[p] {
					left--
				}
			}
		})
	}
	return nil
}

// settledEnds is like ends, but gives the cluster time to reach the acknowledged offsets. With
// acks=1, a message is acknowledged before it is replicated, and only then can it be read.
func (o Options) settledEnds(ctx context.Context, cl *kgo.Client, rec *history.Recorder) ([]int64, error) {
	want := map[int]int64{}
	for _, p := range rec.Record().Publishes {
		if p.Outcome == history.Acknowledged && !p.Receipt.Duplicate {
			want[p.Receipt.Partition] = max(want[p.Receipt.Partition], int64(p.Receipt.Offset)+1)
		}
	}
	for deadline := o.Clock.Mono() + patience; ; {
		ends, err := o.ends(ctx, cl, rec.Setup())
		behind := false
		for p, end := range ends {
			behind = behind || end < want[p]
		}
		if !behind || o.Clock.Mono() > deadline {
			return ends, err
		}
		if !o.sleep(ctx, retryAfter) {
			return nil, ctx.Err()
		}
	}
}

// ends returns the offset after the last readable message of each partition. It waits for leaders.
func (o Options) ends(ctx context.Context, cl *kgo.Client, s history.Setup) ([]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		ends, err := listEnds(ctx, cl, s)
		if err == nil || errors.Is(err, kerr.TopicAuthorizationFailed) || !o.sleep(ctx, retryAfter) {
			return ends, err
		}
	}
}

func listEnds(ctx context.Context, cl *kgo.Client, s history.Setup) ([]int64, error) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: s.Topic}
	for p := range s.Partitions {
		const latest = -1
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: int32(p), CurrentLeaderEpoch: -1, Timestamp: latest})
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{topic}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}
	found := map[int]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, fmt.Errorf("partition %d: %w", p.Partition, err)
			}
			found[int(p.Partition)] = p.Offset
		}
	}
	ends := make([]int64, s.Partitions)
	for p := range ends {
		end, ok := found[p]
		if ends[p] = end; !ok || end < 0 {
			return nil, fmt.Errorf("the cluster returned no offset for partition %d", p)
		}
	}
	return ends, nil
}

// watchLeaders records the leaders that the cluster's metadata names, and closes cl.
func (l *Load) watchLeaders(cl *kgo.Client) {
	defer cl.Close()
	for ok := true; ok; ok = l.o.sleep(l.running, 250*time.Millisecond) {
		resp, err := metadata(l.running, cl, l.topic)
		if err != nil || len(resp.Topics) != 1 {
			continue
		}
		for _, p := range resp.Topics[0].Partitions {
			leader := ""
			if p.Leader >= 0 {
				leader = fmt.Sprint("broker ", p.Leader)
			}
			l.rec.SeeLeader(int(p.Partition), leader)
		}
	}
}

// metadata returns the brokers and the given topics.
func metadata(ctx context.Context, cl *kgo.Client, topics ...string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would ask for all
	for _, t := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &t})
	}
	return req.RequestWith(ctx, cl)
}

// explained returns the error of a code with the broker's message, or nil.
func explained(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err != nil && message != nil {
		return fmt.Errorf("%w (%q)", err, *message)
	}
	return err
}
