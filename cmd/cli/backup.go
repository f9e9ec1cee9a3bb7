package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// backupCommand writes a backup of topics.
func (a *app) backupCommand() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use:   "backup DIR|- [TOPIC…]",
		Short: "Back up topics to a folder or a pipe",
		Long: `Writes all topics, or those that you list, to a new folder, or with - as a tar stream to
standard output. A TOPIC may be a pattern, such as 'orders.*'. The cluster keeps running.

The backup has every message that was acknowledged before the command started, except for
those that expire, or are replaced in a compacted topic, before they are copied.
For each message it has the offset, time, key, id, headers and value; for each topic its
settings, its annotations and the offsets of consumer groups. Messages that are published
while the command starts may be missing.

The messages are lines of JSON, as "history -o json" prints them, compressed with gzip. The
last file, SHA256SUMS, is written at the end: without it the backup is incomplete, and
restore refuses it. Check a folder with "sha256sum -c SHA256SUMS", or with "wiberctl restore
--dry-run=client DIR".

If a majority of the nodes has lost its data, --node copies what one of the others has. Run
that node with "wiberctl node --rescue", or its newest acknowledged messages may be missing.`,
		Example: `  wiberctl backup /backups/monday
  wiberctl backup /backups/orders orders 'payments.*'
  wiberctl backup - | ssh host 'cat > wiber.tar'
  wiberctl backup /backups/rescued --node n3`,
		Args:              arguments(1, 1<<30, "specify a folder: backup DIR, or backup - for standard output", ""),
		ValidArgsFunction: a.completeBackup,
		Annotations:       map[string]string{outputsKey: "json"},
		RunE: func(cmd *cobra.Command, args []string) error {
			patterns, err := topicPatterns(args[1:])
			if err != nil {
				return usage(cmd, err)
			}
			folder, err := outputPath(args[0])
			if err != nil {
				return usage(cmd, err)
			}
			if args[0] == "-" && isTerminal(a.stdout.w) {
				return usage(cmd, errors.New("standard output is a terminal: use a pipe or a file, as in backup - > wiber.tar"))
			}
			return uninterrupted(cmd.Context(), args[0] == "-", func() error {
				return a.backup(cmd.Context(), folder, node, patterns)
			})
		},
	}
	a.nodeFlag(cmd, &node, "copy only what the node with this `id` has, which needs no majority")
	nodesFlag(cmd)
	return cmd
}

// uninterrupted calls the function "do" and returns its error. Set the parameter "pipe" if the
// function reads or writes a pipe, because it cannot notice Ctrl-C while it is blocked there. The
// function then runs in a goroutine. As soon as ctx ends, uninterrupted returns an error without
// waiting for that goroutine.
func uninterrupted(ctx context.Context, pipe bool, do func() error) error {
	if !pipe {
		return do()
	}
	done := make(chan error, 1)
	go func() { done <- do() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: the copy is incomplete; run the same command again", errInterrupted)
	}
}

// completeBackup is the shell completion for backup. It offers file names for the first argument,
// and names of topics for the other arguments.
func (a *app) completeBackup(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return nil, cobra.ShellCompDirectiveDefault
	}
	return slices.DeleteFunc(a.names(cmd, v1alpha1.KindTopic), func(name string) bool { return slices.Contains(args[1:], name) }), noFiles
}

// backup writes a backup to folder, or to standard output if folder is "-". If node is set, it
// copies only the data on that node.
func (a *app) backup(ctx context.Context, folder, node string, patterns []wire.TopicSelector) error {
	start, info := a.clock.Mono(), &backup.Info{ID: rand.Text(), Time: a.clock.Now().UTC()}
	c, q, err := a.dial(ctx, node, client.Options{Timeout: historyTimeout, OnlyNodes: node != ""})
	if err != nil {
		return err
	}
	defer c.Close()
	consistency := wire.ReadLinearizable
	if node != "" {
		consistency = wire.ReadLocal
	}
	store, err := a.topicStore(ctx)
	if err != nil {
		return err
	}
	list := store.listCurrent
	if node != "" {
		list = store.list
	}
	topics, err := list(ctx)
	if err == nil {
		topics, err = selectTopics(topics, func(t *v1alpha1.Topic) string { return t.Name }, patterns)
	}
	if err != nil {
		return err
	}
	// Read the groups first, so that no offset is past the end of its partition in the backup.
	groups, err := store.groups(ctx)
	if err != nil {
		return err
	}
	info.Batches = a.supportBatches(ctx, q.addresses)
	if info.Topics, err = ends(ctx, c, q, client.HistoryOptions{Read: consistency, Batches: info.Batches}, topics); err != nil {
		return err
	}
	addCommits(info.Topics, groups)
	var w *backup.Writer
	out := io.Writer(a.stdout)
	if folder == "-" {
		w, err = backup.NewWriter(a.stdout.w, info)
		out = a.stderr
	} else {
		w, err = backup.Create(folder, info)
	}
	if err != nil {
		return err
	}
	sum := copiedTopics{Topics: len(topics)}
	sum.Messages, err = a.readTopics(ctx, c, w, consistency, info)
	if err == nil {
		err = store.unchanged(ctx, topics)
	}
	if err == nil {
		sum.Bytes, err = w.Close()
	}
	if err != nil {
		return incomplete(ctx, folder, store.explainGap(ctx, topics, err))
	}
	sum.Seconds = (a.clock.Mono() - start).Seconds()
	return sum.print(out, "backed up", a.output)
}

// incomplete returns the error for a backup that failed after writing had begun.
func incomplete(ctx context.Context, folder string, err error) error {
	if ctx.Err() != nil {
		err = errInterrupted
	}
	if folder != "-" {
		err = fmt.Errorf("%w; the backup in %s is incomplete: remove it", err, folder)
	}
	return err
}

var errNoMajority = errors.New("no majority of the nodes is available: start more nodes, or copy what one node has with --node")

// ends returns a backup.Topic for each topic, with the offset at which each partition currently
// ends. If o.Read is wire.ReadLinearizable, every message that was acknowledged before the
// call has a lower offset than the end of its partition.
func ends(ctx context.Context, c *client.Client, q *quiet, o client.HistoryOptions, topics []v1alpha1.Topic) (all []backup.Topic, err error) {
	q.limit = historyTimeout
	answered := q.soon(ctx)
	defer answered()
	for i := range topics {
		t := &topics[i]
		if t.Annotations[v1alpha1.AnnotationRestoring] != "" {
			return nil, fmt.Errorf("topic %s is being restored: complete the restore, delete the topic, or list the other topics", t.Name)
		}
		if wire.CheckNewTopicName(t.Name) != nil {
			return nil, fmt.Errorf(`a topic named %q cannot be restored: list the other topics, or stop the cluster and copy all topics with "wiberctl migrate"`, t.Name)
		}
		to := backup.Topic{Object: v1alpha1.Topic{TypeMeta: t.TypeMeta, ObjectMeta: v1alpha1.ObjectMeta{Name: t.Name, Annotations: t.Annotations}, Spec: t.Spec}, Gaps: hasGaps(t)}
		for p := range t.Spec.Partitions {
			next, err := endOf(ctx, c, t.Name, p, o)
			var refused *wire.Error
			if errors.As(err, &refused) && refused.Code == wire.NoQuorum {
				return nil, errNoMajority
			} else if refused != nil && refused.Code == wire.Range && p >= max(len(t.Status.Partitions), 1) {
				break // the remaining partitions are still being added
			} else if err != nil {
				return nil, inFlags(err)
			}
			answered()
			to.Next = append(to.Next, next)
		}
		all = append(all, to)
	}
	return all, nil
}

// endOf returns the next offset of a partition. Only Read and Batches of o are used.
func endOf(ctx context.Context, c *client.Client, topic string, p int, o client.HistoryOptions) (uint64, error) {
	h := c.History(ctx, fmt.Sprintf("%s/%d", topic, p), client.HistoryOptions{From: wire.Position{Kind: wire.Latest}, Read: o.Read, Batches: o.Batches})
	defer h.Close()
	for h.Next() { // skip messages that were published in the meantime
	}
	return h.End().Next.Offset, h.Err()
}

// readTopics copies the messages of all topics to w and returns the number of messages.
func (a *app) readTopics(ctx context.Context, c *client.Client, w *backup.Writer, consistency wire.Consistency, info *backup.Info) (count int, err error) {
	total, atMost := uint64(0), ""
	for i := range info.Topics {
		if total += info.Topics[i].Messages(); info.Topics[i].Gaps {
			atMost = "at most "
		}
	}
	bar := a.newProgress(fmt.Sprintf("of %s%d messages backed up", atMost, total))
	defer bar.clear()
	written := func(m *wire.Message) { count = bar.add(count, m) }
	for i := range info.Topics {
		t := &info.Topics[i]
		for p, next := range t.Next {
			if next == 0 {
				continue
			}
			o := client.HistoryOptions{Until: wire.OffsetPosition(next), Read: consistency, Batches: info.Batches}
			if t.Gaps {
				err = a.readCompacted(ctx, c, w, &t.Object, p, o, written)
			} else {
				err = readDense(ctx, c, w, t.Object.Name, p, o, written)
			}
			if err != nil {
				return count, inFlags(err)
			}
		}
	}
	return count, nil
}

// readDense is like readPartition, and checks that the messages before the first one have expired.
func readDense(ctx context.Context, c *client.Client, w *backup.Writer, topic string, p int, o client.HistoryOptions, written func(*wire.Message)) error {
	first := o.Until.Offset
	err := readPartition(ctx, c, w, topic, p, o, func(m *wire.Message) {
		first = min(first, m.Offset)
		written(m)
	})
	if err == nil && first > 0 {
		err = checkExpired(ctx, c, fmt.Sprintf("%s/%d", topic, p), first, o.Read)
	}
	return err
}

// readPartition copies messages from partition p to w. The options o select the messages. If some
// of them expire during the copy, readPartition records the gap in the backup and continues after
// the gap. It calls written after each message or batch.
func readPartition(ctx context.Context, c *client.Client, w *backup.Writer, topic string, p int, o client.HistoryOptions, written func(*wire.Message)) (err error) {
	o.Expired = func(g client.Gap) { err = errors.Join(err, w.Expired(topic, p, g.Until)) }
	h := c.History(ctx, fmt.Sprintf("%s/%d", topic, p), o)
	defer h.Close()
	for h.Next() && err == nil {
		m := h.Message()
		m.Topic, m.Partition = topic, p
		err = w.Add(m)
		written(m)
	}
	if refused, ok := errors.AsType[*wire.Error](h.Err()); err == nil && ok && refused.Code == wire.Unreadable && !o.Batches {
		return fmt.Errorf("%s/%d has a batch that the node cannot read, and not all nodes can copy it as it is: upgrade them, or list the other topics", topic, p)
	}
	return cmp.Or(err, h.Err())
}

// checkExpired returns an error unless the node confirms that a partition has no messages below the
// offset first. The backup's writer checks that there is no gap from there on.
func checkExpired(ctx context.Context, c *client.Client, partition string, first uint64, consistency wire.Consistency) error {
	h := c.History(ctx, partition, client.HistoryOptions{From: wire.OffsetPosition(first - 1), Limit: 1, Read: consistency})
	defer h.Close()
	h.Next()
	if firstOffset(h.Err()) >= first {
		return nil
	}
	err := fmt.Errorf("%s: the node has not sent the offsets 0 to %d, and does not report them as expired", partition, first-1)
	if h.Err() != nil {
		err = fmt.Errorf("%w: %w", err, inFlags(h.Err()))
	}
	return err
}

// firstOffset returns a partition's first offset if err says that a read began below it, and otherwise 0.
func firstOffset(err error) uint64 {
	if refused, ok := errors.AsType[*wire.Error](err); ok {
		if _, first, ok := refused.Start(); ok {
			return first
		}
	}
	return 0
}

// newProgress returns a progress indicator, or nil if standard error is not a terminal.
func (a *app) newProgress(what string) *progress {
	if !isTerminal(a.stderr) {
		return nil
	}
	return &progress{w: a.stderr, clock: a.clock, start: a.clock.Mono(), what: what}
}

// add returns count plus the number of messages that m stands for, and shows it now and then.
func (p *progress) add(count int, m *wire.Message) int {
	for range backup.Count(m) {
		count++
		p.showSome(count)
	}
	return count
}

// copiedTopics is the summary of backup and restore.
type copiedTopics struct {
	Topics   int     `json:"topics"`
	Messages int     `json:"messages"`
	Bytes    int64   `json:"bytes,omitempty"` // total size of the backup's files
	Seconds  float64 `json:"seconds"`
}

func (c *copiedTopics) print(w io.Writer, done, format string) error {
	if format == "json" {
		return json.NewEncoder(w).Encode(c)
	}
	size := ""
	if c.Bytes > 0 {
		size = fmt.Sprintf(", %.1f MB", float64(c.Bytes)/1e6)
	}
	elapsed := time.Duration(c.Seconds * float64(time.Second)).Round(time.Millisecond)
	_, err := fmt.Fprintf(w, "%s with %s %s in %s%s\n", plural(c.Topics, "topic"), plural(c.Messages, "message"), done, elapsed, size)
	return err
}

func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
