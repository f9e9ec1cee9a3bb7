// Package verify runs a workload against a cluster, injects faults, and records what the clients saw
// and what each replica has stored.
//
// It does not judge the record (package history does), print it (package report), or start the
// cluster (package scratch). It uses only the ports and APIs that any client has. It heals only its
// own faults, and deletes only its own topics and group. Runs with real nodes are tested in cmd/e2e.
//
// Invariants, each with a test of the same name:
//
//	SeedFixesTheSchedule:  a seed always gives the same plays with the same faults.
//	SlowMachineIsNotStuck: time in which this process did not run is not held against a client.
//
// Start reading at Run, and then at plays.
package verify

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/cmd/internal/verify/kafkaload"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

const (
	// SegmentBytes is the size of segments at which the plays make the nodes save checkpoints.
	SegmentBytes = 1 << 20
	// Partitions is the number of the topic's partitions. By default, each shard gets one.
	Partitions = 4

	minRate, maxRate = 100, 100_000
	// maxMessages limits the memory of a run, whose record grows by about 1.5 KB for each message.
	maxMessages = 2_000_000
	// progressEvery is the time between two progress lines of a run without faults.
	progressEvery = 5 * time.Second
	// Patience is how long the final read waits for a replica. It waits only for hurry if the user has
	// interrupted the run, or if a node is already known to have failed.
	Patience, hurry = time.Minute, 5 * time.Second
)

// Options describe a run.
type Options struct {
	// Duration is the time after which no new play starts. The last one is completed.
	Duration time.Duration
	Seed     uint64
	Rate     int      // messages per second, of all publishers together
	Plays    []string // the names of the plays; empty means all
	Target   string   // the cluster, in words for the report
	// Kafka says how to reach the Kafka ports. The run sets its Group and Rate.
	Kafka kafkaload.Options
	// KeepTopic leaves the topic and the group, for a cluster that exists only for this run.
	KeepTopic bool
	Log       Log
}

// Log receives the messages for the user.
type Log struct {
	Progress func(line string)
	Warn     func(error)
}

// Check returns an error that names the flag if an option is invalid.
func (o *Options) Check() error {
	switch {
	case o.Duration < time.Second:
		return fmt.Errorf("--duration %s: must be at least 1s", o.Duration)
	case o.Rate < minRate || o.Rate > maxRate:
		return fmt.Errorf("--rate %d: must be from %d to %d", o.Rate, minRate, maxRate)
	}
	if longest := time.Duration(maxMessages/o.Rate) * time.Second; o.Duration > longest {
		return fmt.Errorf("--duration %s: a run keeps at most %d messages in memory, which is %s at --rate %d; lower the rate, or make several runs with different seeds", o.Duration, maxMessages, longest, o.Rate)
	}
	if _, _, err := choosePlays(o.Plays, 3, true); err != nil {
		return fmt.Errorf("--plays: %w", err)
	}
	return nil
}

// Run verifies a Wiber cluster, with faults if it allows them, and returns the record. If ctx ends,
// Run heals the faults and completes the record early. An error means that there is no record.
func Run(ctx context.Context, c *Cluster, o Options) (*history.Record, error) {
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	nodes, chosen, unchecked, err := prepare(limited, c, o.Plays)
	if err != nil {
		return nil, err
	}
	name := newName()
	if !o.KeepTopic {
		defer func() {
			if err := c.deleteTopics(context.WithoutCancel(ctx), name); err != nil {
				o.Log.Warn(err)
			}
		}()
	}
	// An interrupt does not cancel the request, which could otherwise overtake the deletion.
	shards, err := c.createTopic(context.WithoutCancel(ctx), name, func(s *v1alpha1.TopicSpec) {
		s.Partitions = Partitions
		s.Retention = v1alpha1.Retention{Age: v1alpha1.Forever, Bytes: v1alpha1.NoLimit, Messages: v1alpha1.NoLimit}
	})
	if err != nil {
		return nil, err
	}
	rec := history.NewRecorder(c.API.Clock, history.Setup{Seed: o.Seed, Target: o.Target, Topic: name, Partitions: Partitions, Nodes: c.Names(), WantFaults: len(chosen) > 0})
	for _, sentence := range unchecked {
		rec.AddUnchecked(sentence)
	}
	if err := c.createTable(context.WithoutCancel(ctx), rec); err != nil {
		return nil, err
	}
	r := &run{Options: o, clock: c.API.Clock, rec: rec}
	return r.wiber(ctx, newObserver(c, rec, shards, nodes), chosen)
}

// prepare returns the cluster's nodes, the plays that it allows, and what the run cannot check.
func prepare(ctx context.Context, c *Cluster, names []string) (nodes []v1alpha1.Node, chosen []play, unchecked []string, err error) {
	var object v1alpha1.Cluster
	if err := c.API.Get(ctx, apiclient.ObjectPath(v1alpha1.KindCluster, c.API.Cluster), nil, &object); err != nil {
		return nil, nil, nil, err
	}
	if nodes, err = apiclient.List[v1alpha1.Node](ctx, c.API, "nodes", nil); err != nil {
		return nil, nil, nil, err
	}
	local := !slices.ContainsFunc(nodes, func(n v1alpha1.Node) bool { return n.Status.Elsewhere })
	if !local {
		unchecked = append(unchecked, "Exits of the nodes on other machines were not seen.")
	}
	if !object.Spec.AllowFaults {
		if len(names) > 0 {
			return nil, nil, nil, fmt.Errorf("--plays needs faults, but cluster %s does not have spec.allowFaults", object.Name)
		}
		return nodes, nil, append(unchecked, "No faults were injected, because the cluster does not have spec.allowFaults."), nil
	}
	chosen, skipped, err := choosePlays(names, len(nodes), local)
	return nodes, chosen, append(unchecked, skipped...), err
}

// newName returns a name for the topic and the group. It does not depend on the seed, so runs never
// share a topic.
func newName() string { return "wiber-verify-" + strings.ToLower(rand.Text()[:10]) }

// run is a run whose topic exists.
type run struct {
	Options
	clock timesvc.Clock
	rec   *history.Recorder
}

func (r *run) wiber(ctx context.Context, seen *observer, chosen []play) (*history.Record, error) {
	var observing sync.WaitGroup
	defer observing.Wait()
	open, stopObserving := context.WithCancel(context.Background())
	defer stopObserving()
	observing.Go(func() { seen.run(open) })

	workload, err := StartWorkload(seen.cluster, r.rec, r.Rate-r.Rate/2)
	if err != nil {
		return nil, err
	}
	kafka, err := r.startKafka(r.Rate / 2)
	if err != nil {
		workload.Stop()
		return nil, err
	}
	d := &director{observer: seen, ctx: ctx, workload: workload, log: r.Log}
	r.perform(d, chosen)

	r.progress("waiting for all clients")
	conclusive := workload.Settle(r.settleLimit(ctx), func() bool { return seen.crashed() || d.err != nil })
	stuck := len(r.rec.Waiting()) > 0
	kafka.Stop()
	for _, err := range workload.Stop() {
		r.Log.Warn(err)
	}
	if d.err != nil {
		return nil, d.err
	}

	r.progress("reading the replicas")
	patience := Patience
	if ctx.Err() != nil || seen.crashed() || stuck && conclusive {
		patience = hurry
	}
	var tableErr error
	var reading sync.WaitGroup
	reading.Go(func() { tableErr = replayReplicas(seen.cluster, r.rec, patience) })
	err = ReadReplicas(seen.cluster, r.rec, patience)
	reading.Wait()
	err = cmp.Or(err, retry(open, r.clock, patience, seen.lookForExits))
	record := r.record(conclusive)
	record.Table.Err = tableErr
	return record, err
}

// perform runs plays until the time is up. It ends early if a node crashes, which decides the verdict.
func (r *run) perform(d *director, chosen []play) {
	if len(chosen) == 0 {
		r.idle(d.ctx)
		return
	}
	// The first fault should find all clients at work.
	awaitProgress(r.clock, r.rec, history.StuckAfter, func() bool { return d.ctx.Err() != nil || d.crashed() })
	end := r.rec.Now() + r.Duration
	for p, random := range schedule(r.Seed, chosen) {
		if d.ctx.Err() != nil || d.err != nil || d.crashed() || r.rec.Now() >= end {
			return
		}
		r.progress(p.name)
		d.perform(p, random)
	}
}

// RunKafka verifies any Kafka cluster, with only the Kafka workload and without faults. With
// leaderAcks, the producers use acks=1. Otherwise it is like Run.
func RunKafka(ctx context.Context, o Options, leaderAcks bool) (*history.Record, error) {
	setup := history.Setup{Seed: o.Seed, Target: o.Target, Topic: newName(), Partitions: Partitions, Foreign: true, LeaderAcks: leaderAcks}
	o.Kafka.Group = setup.Topic
	detached := context.WithoutCancel(ctx)
	if err := kafkaload.CreateTopic(ctx, o.Kafka, setup); err != nil {
		limited, cancel := context.WithTimeout(detached, time.Second)
		defer cancel()
		kafkaload.Delete(limited, o.Kafka, setup.Topic) // the topic most likely does not exist
		return nil, err
	}
	defer func() {
		if err := kafkaload.Delete(detached, o.Kafka, setup.Topic); err != nil {
			o.Log.Warn(err)
		}
	}()
	r := &run{Options: o, clock: o.Kafka.Clock, rec: history.NewRecorder(o.Kafka.Clock, setup)}
	r.rec.AddUnchecked("compaction: the run has no compacted topic with --bootstrap")
	kafka, err := r.startKafka(o.Rate)
	if err != nil {
		return nil, err
	}
	r.idle(ctx)
	r.progress("waiting for all clients")
	_, conclusive := awaitProgress(r.clock, r.rec, r.settleLimit(ctx), func() bool { return false })
	kafka.Stop()
	r.progress("reading the partitions")
	kafkaload.ReadLogs(detached, o.Kafka, r.rec)
	return r.record(conclusive), nil
}

func (r *run) startKafka(rate int) (*kafkaload.Load, error) {
	o := r.Kafka
	o.Group, o.Rate = r.rec.Setup().Topic, rate
	return kafkaload.Start(o, r.rec)
}

// idle lets the workload run without faults until the time is up.
func (r *run) idle(ctx context.Context) {
	end := r.rec.Now() + r.Duration
	for ok := true; ok && r.rec.Now() < end; ok = pause(ctx, r.clock, min(progressEvery, end-r.rec.Now())) {
		r.progress("publishing")
	}
}

// settleLimit returns how long the clients have to progress at the end. It records an interrupt.
func (r *run) settleLimit(ctx context.Context) time.Duration {
	if ctx.Err() == nil {
		return history.StuckAfter
	}
	r.rec.AddUnchecked(fmt.Sprintf("The run was interrupted after %s of %s.", r.rec.Now().Round(time.Second), r.Duration))
	return hurry
}

// record returns the record. Unless the wait for the clients was conclusive, none counts as stuck.
func (r *run) record(conclusive bool) *history.Record {
	record := r.rec.Record()
	if !conclusive {
		record.Healed = 0
	}
	return record
}

func (r *run) progress(activity string) {
	r.Log.Progress(fmt.Sprintf("%4.0fs  %8d acknowledged  %s", r.rec.Now().Seconds(), r.rec.Acknowledged(), activity))
}
