package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// restoreCommand restores the topics of a backup.
func (a *app) restoreCommand() *cobra.Command {
	dryRun := ""
	cmd := &cobra.Command{
		Use:   "restore DIR|FILE|- [TOPIC…]",
		Short: "Restore topics from a backup",
		Long: `Creates the topics of a backup, or those that you list, with their settings and messages.
A TOPIC may be a pattern, such as 'orders.*'. The backup is a folder, a tar or tar.gz file,
or with - such an archive in standard input.

Messages keep their partitions, offsets, times, keys, ids and headers. None of the topics may
exist: restore never adds messages to other topics. Until the restore is complete, the topics
have the annotation wiber.dev/restoring and take no other messages.

Compacted topics need feature level 6. They are not cleaned until the restore is complete.

Consumer groups get their offsets in these topics back. Stop their consumers first.

Topics keep the retention limits that they set themselves, but those on bytes and messages
are raised if they would remove restored messages. The other limits come from the default of
this cluster, and may remove some: --dry-run=server warns about that.

If the restore is interrupted, run the same command again: it continues. To give up, delete
the topics.`,
		Example: `  wiberctl restore /backups/monday
  wiberctl restore /backups/monday orders
  ssh host 'cat wiber.tar' | wiberctl restore -
  wiberctl restore --dry-run=client /backups/monday`,
		Args:        arguments(1, 1<<30, "specify a backup: restore DIR, or restore - for standard input", ""),
		Annotations: map[string]string{outputsKey: "json"},
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return nil, noFiles
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			patterns, err := topicPatterns(args[1:])
			if err == nil {
				err = checkDryRun(dryRun)
			}
			if err == nil {
				args[0], err = inputPath(args[0])
			}
			if err != nil {
				return usage(cmd, err)
			}
			return uninterrupted(cmd.Context(), args[0] == "-", func() error {
				return a.restore(cmd.Context(), args[0], patterns, dryRun)
			})
		},
	}
	dryRunFlag(cmd, &dryRun, "client only reads and checks the backup; server also checks that the topics can be created")
	nodesFlag(cmd)
	return cmd
}

// restore restores a backup. The argument from is the path of a folder or a file, or "-" for
// standard input.
func (a *app) restore(ctx context.Context, from string, patterns []wire.TopicSelector, dryRun string) error {
	start := a.clock.Mono()
	r, err := a.openBackup(from)
	if err != nil {
		return err
	}
	defer r.Close()
	topics, err := selectTopics(r.Info().Topics, func(t *backup.Topic) string { return t.Object.Name }, patterns)
	if err != nil {
		return err
	}
	sum, err := a.restoreTopics(ctx, r.Info(), topics, r.All, dryRun)
	if err != nil {
		return err
	}
	sum.Seconds = (a.clock.Mono() - start).Seconds()
	return sum.print(a.stdout, doneOrChecked("restored", dryRun), a.output)
}

// restoreTopics creates topics of a backup and publishes their messages. It continues an interrupted
// call that had the same info.ID.
func (a *app) restoreTopics(ctx context.Context, info *backup.Info, topics []backup.Topic, from backup.Messages, dryRun string) (sum copiedTopics, err error) {
	to := &restoring{app: a, id: info.ID, topics: topics, next: map[string][]uint64{}, oldest: map[string]uint64{}, first: map[string][]firstBatch{}, batches: true}
	for i := range topics {
		if len(topics[i].Next) == 0 {
			return sum, fmt.Errorf(`the backup is incomplete: it has no partitions of topic %s; if it is from a cluster of release 21388d6d, back that up again, or use "wiberctl migrate"`, topics[i].Object.Name)
		}
		to.next[topics[i].Object.Name] = make([]uint64, len(topics[i].Next))
		to.first[topics[i].Object.Name] = make([]firstBatch, len(topics[i].Next))
	}
	if dryRun != "client" {
		if err := to.connect(ctx); err != nil {
			return sum, err
		}
		defer to.client.Close()
		if to.groups, err = newGroupRestore(ctx, to.store, topics, dryRun == "server"); err != nil {
			return sum, err
		}
	}
	sum.Topics = len(topics)
	switch {
	case dryRun != "none":
		sum.Messages, err = to.each(ctx, from, func(*wire.Message) error { return nil })
	case to.batches:
		sum.Messages, err = to.run(ctx, backup.Join(from, !info.Batches))
	default:
		sum.Messages, err = to.run(ctx, from)
	}
	for i := 0; err == nil && dryRun == "server" && i < len(topics); i++ {
		err = to.groups.restore(ctx, &topics[i])
	}
	if err == nil && dryRun != "client" {
		a.warn(slices.Concat(to.retentionWarnings(ctx), ageWarnings(topics, to.oldest, a.clock.Now())))
	}
	if dryRun != "client" {
		a.warn(to.groups.warnings())
	}
	return sum, err
}

// doneOrChecked returns the verb for the summary of a restore, which is done unless it was a dry run.
func doneOrChecked(done, dryRun string) string {
	if dryRun != "none" {
		return "valid (" + dryRun + " dry run), checked"
	}
	return done
}

func (a *app) openBackup(from string) (*backup.Reader, error) {
	if from == "-" {
		return backup.NewReader(a.stdin)
	}
	r, _, err := backup.Open(from) // the Closer is r itself
	return r, err
}

// restoring is the state of a restore.
type restoring struct {
	*app
	id     string // the backup's id
	topics []backup.Topic
	// next maps a topic's name to the next offset of each of its partitions. Messages with lower
	// offsets are already restored.
	next   map[string][]uint64
	exists map[string]bool         // topics that an interrupted restore has created
	oldest map[string]uint64       // the lowest timestamp of each topic that has been read so far
	first  map[string][]firstBatch // by topic and partition
	// batches is set if the nodes accept record batches. Otherwise each message is sent alone.
	batches bool

	client *client.Client
	quiet  *quiet
	store  *topicStore
	groups *groupRestore
}

// connect connects to the cluster and checks that the topics to restore do not exist yet. As an
// exception, a topic may exist if an interrupted restore of the same backup has created it. The
// restore of such a topic continues after the messages that the topic already has.
func (r *restoring) connect(ctx context.Context) (err error) {
	r.client, r.quiet, err = r.dial(ctx, "", client.Options{Timeout: leaderTimeout, Deadline: pubDeadline})
	if err != nil {
		return err
	}
	if r.store, err = r.topicStore(ctx); err != nil {
		return err
	}
	topics, err := r.store.list(ctx)
	if err != nil {
		return err
	}
	if err := r.checkCompactionLevel(ctx, r.topics); err != nil {
		return err
	}
	r.batches = r.supportBatches(ctx, r.quiet.addresses)
	r.exists = map[string]bool{}
	finishing := r.isFinishing(topics)
	for i := range topics {
		t := &topics[i]
		next, wanted := r.next[t.Name]
		switch id := t.Annotations[v1alpha1.AnnotationRestoring]; {
		case !wanted:
			continue
		case id == "" && finishing:
		case id == "":
			return topicExistsError(t.Name)
		case id != r.id:
			return fmt.Errorf("topic %s is being restored from another backup: continue with that one, or delete the topic", t.Name)
		}
		r.exists[t.Name] = true
		for p := range min(len(next), len(t.Status.Partitions)) {
			next[p] = t.Status.Partitions[p].Next
		}
	}
	return nil
}

// topicExistsError is the name of a topic that cannot be restored, because the cluster has it.
type topicExistsError string

func (e topicExistsError) Error() string {
	return fmt.Sprintf("topic %s already exists: restore into another cluster, delete the topic, or list the topics to restore", string(e))
}

// isFinishing reports whether a restore of the same backup was interrupted while it removed the
// annotations from the topics. It does that in order, after all messages are restored.
func (r *restoring) isFinishing(existing []v1alpha1.Topic) bool {
	byName, marked := topicsByName(existing), false
	for i := range r.topics {
		want := &r.topics[i]
		t := byName[want.Object.Name]
		if !hasAll(t, want) {
			return false
		}
		spec, wanted := t.Spec, want.Object.Spec
		spec.Retention, wanted.Retention = lifted(spec.Retention), lifted(wanted.Retention) // withRoom may have raised limits
		if t.Annotations[v1alpha1.AnnotationRestoring] == r.id {
			marked = true
		} else if marked || spec != wanted {
			return false
		}
	}
	return marked
}

// run creates the topics, publishes the messages, and finishes the topics.
func (r *restoring) run(ctx context.Context, from backup.Messages) (count int, err error) {
	for i := range r.topics {
		if t := &r.topics[i].Object; !r.exists[t.Name] {
			if err := r.store.put(ctx, marked(t, r.id), true); err != nil {
				return 0, err
			}
		}
	}
	count, err = r.publish(ctx, from)
	if err == nil {
		err = r.finish(ctx)
	}
	if err != nil && ctx.Err() != nil {
		err = errInterrupted
	}
	if err != nil {
		err = fmt.Errorf("%w; the topics are incomplete: run the same command again to continue, or delete them", err)
	}
	return count, err
}

// finish restores the offsets of consumer groups in each topic, and then gives the topic its own
// settings. That removes the annotation wiber.dev/restoring, so it accepts new messages.
func (r *restoring) finish(ctx context.Context) error {
	restored, err := r.restored(ctx)
	for i := 0; err == nil && i < len(r.topics); i++ {
		t := &r.topics[i]
		now := restored[t.Object.Name]
		if now.Annotations[v1alpha1.AnnotationRestoring] == "" {
			continue // an interrupted restore has finished it
		}
		final, warnings := withRoom(&t.Object, now.Status.Partitions, r.first[t.Object.Name])
		if err = r.groups.restore(ctx, t); err == nil {
			r.warn(warnings)
			err = r.store.put(ctx, marked(final, ""), false)
		}
	}
	return err
}

// restored returns the cluster's topics by name, from a node that has all restored messages.
func (r *restoring) restored(ctx context.Context) (byName map[string]*v1alpha1.Topic, err error) {
	limited, cancel := context.WithTimeout(ctx, pubDeadline)
	defer cancel()
	incomplete := -1
	late := until(limited, r.clock, func() bool {
		var all []v1alpha1.Topic
		all, err = r.store.list(ctx)
		byName = topicsByName(all)
		incomplete = slices.IndexFunc(r.topics, func(want backup.Topic) bool { return !hasAll(byName[want.Object.Name], &want) })
		return err != nil || incomplete < 0
	})
	if late != nil {
		return nil, fmt.Errorf("the cluster does not report all messages of topic %s", r.topics[incomplete].Object.Name)
	}
	return byName, err
}

func topicsByName(all []v1alpha1.Topic) map[string]*v1alpha1.Topic {
	byName := map[string]*v1alpha1.Topic{}
	for i := range all {
		byName[all[i].Name] = &all[i]
	}
	return byName
}

// hasAll reports whether each partition of t has reached its end in the backup. t may be nil.
func hasAll(t *v1alpha1.Topic, want *backup.Topic) bool {
	if t == nil || len(t.Status.Partitions) < len(want.Next) {
		return false
	}
	for p, next := range want.Next {
		if t.Status.Partitions[p].Next < next {
			return false
		}
	}
	return true
}

// maxAnnotations is the number of annotations that the catalogue stores for a topic.
const maxAnnotations = 64

// marked returns a copy of t whose annotation wiber.dev/restoring is set to id.
//
// A non-empty id marks the topic as being restored. The copy then also allows messages of the
// largest possible size, because the backup may contain messages from a time when the topic's size
// limit was higher. Its own limits on bytes and messages are lifted; see withRoom. It has no other
// annotations if there would be too many.
//
// An empty id ends the restore: applying such a copy removes the annotation.
func marked(t *v1alpha1.Topic, id string) *v1alpha1.Topic {
	t = t.Clone()
	if id != "" {
		t.Spec.MaxMessageBytes, t.Spec.Retention = v1alpha1.MaxMessageBytes, lifted(t.Spec.Retention)
	}
	if t.Annotations == nil || id != "" && len(t.Annotations) >= maxAnnotations {
		t.Annotations = map[string]string{}
	}
	t.Annotations[v1alpha1.AnnotationRestoring] = id
	return t
}

// publish publishes the messages with their old offsets and stamps.
func (r *restoring) publish(ctx context.Context, from backup.Messages) (int, error) {
	producer, err := r.client.Producer(client.ProducerOptions{})
	if err != nil {
		return 0, err
	}
	defer producer.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.quiet.limit = pubDeadline
	var answered func() bool // set before the first message is sent
	done := func(result client.Result) {
		answered()
		if result.Err != nil {
			cancel(result.Err)
		}
	}
	send := func(m *wire.Message) error {
		if answered == nil {
			answered = r.quiet.soon(ctx)
		}
		for _, out := range restoredMessages(m) {
			if err := producer.Send(ctx, out, done); err != nil {
				return err
			}
		}
		return nil
	}
	// skip advances a partition to the given offset without storing a message. It is used for
	// offsets that are missing from the backup because their messages had expired.
	skip := func(topic string, partition int, offset uint64) error {
		return send(&wire.Message{Topic: topic, Partition: partition, Offset: offset})
	}
	count, err := r.each(ctx, from, func(m *wire.Message) error {
		next, start := r.next[m.Topic][m.Partition], m.Offset-m.Gap
		if next > 0 && next < start {
			if err := skip(m.Topic, m.Partition, start); err != nil {
				return err
			}
		}
		if next == 0 || next < start {
			r.first[m.Topic][m.Partition] = firstBatch{start, m.End() - start, uint64(m.Bytes())}
		}
		return send(m)
	})
	for i := 0; err == nil && i < len(r.topics); i++ {
		t := &r.topics[i]
		for p, next := range t.Next {
			if err == nil && r.next[t.Object.Name][p] < next {
				err = skip(t.Object.Name, p, next)
			}
		}
	}
	if err == nil {
		err = producer.Flush(ctx)
	}
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return count, r.quiet.explain(context.WithoutCancel(ctx), err)
}

// each calls the function do for every message or batch that is not yet restored, and returns the
// number of these messages. It reads the backup to its end.
func (r *restoring) each(ctx context.Context, from backup.Messages, do func(*wire.Message) error) (count int, err error) {
	bar := r.newProgress("messages read")
	defer bar.clear()
	one := func(m *wire.Message) error {
		err := do(m)
		if err == nil {
			r.next[m.Topic][m.Partition], count = m.End(), bar.add(count, m)
		}
		return err
	}
	for m, err := range from {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return count, err
		}
		next, wanted := r.next[m.Topic]
		if !wanted {
			continue
		}
		r.oldest[m.Topic] = min(m.TS, cmp.Or(r.oldest[m.Topic], m.TS))
		if m.End() <= next[m.Partition] {
			continue
		}
		done := next[m.Partition] - min(m.Offset, next[m.Partition])
		m.Offset, m.Records = m.Offset+done, m.Records-int(done)
		m.Gap = min(m.Gap, m.Offset-next[m.Partition])
		if m.Value != nil && (done > 0 || m.Records > 0 && !r.batches) {
			// The batch cannot be sent whole: the partition has its first messages, or the nodes are too old.
			err = backup.Split(m, one)
		} else {
			err = one(m)
		}
		if err != nil {
			return count, err
		}
	}
	return count, nil
}
