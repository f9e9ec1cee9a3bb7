package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// createOptions are the flags of create.
type createOptions struct {
	applyOptions
	spec v1alpha1.TopicSpec
}

// topicFlags rewrites the validation errors of a topic, so that they name the command's flags
// instead of the fields of a manifest.
var topicFlags = strings.NewReplacer(
	"spec.partitions", "--partitions", "spec.dedupWindow", "--dedup-window",
	"spec.maxMessageBytes", "--max-message-bytes", "spec.deletionPolicy", "--deletion-policy",
	"spec.retention.age", "--retention-age", "spec.retention.bytes", "--retention-bytes", "spec.retention.messages", "--retention-messages",
	"spec.compaction.policy", "--compaction", "spec.compaction.minLag", "--compaction-min-lag", "spec.compaction.maxLag", "--compaction-max-lag",
	"spec.compaction.keepTombstones", "--keep-tombstones", "spec.compaction.dirtyPercent", "--dirty-percent", "spec.compaction.interval", "--compaction-interval",
	"metadata.name: ", "",
)

// retentionFlags are the flags for retention limits. If a flag is not set, the cluster's limit
// applies.
var retentionFlags = []string{"retention-age", "retention-bytes", "retention-messages"}

// compactionFlags are the flags for the settings of a compaction policy.
var compactionFlags = []string{"compaction-min-lag", "compaction-max-lag", "keep-tombstones", "dirty-percent", "compaction-interval"}

var errNoPolicy = errors.New("--compaction is required for the settings of compaction: add --compaction Compact or --compaction CompactAndExpire")

// createCommand creates a topic with the settings that are given as flags, or the objects in files.
func (a *app) createCommand() *cobra.Command {
	o := createOptions{applyOptions: applyOptions{create: true}, spec: v1alpha1.DefaultTopicSpec()}
	cmd := &cobra.Command{
		Use:   "create topic NAME | fault ACTION | -f FILE|FOLDER|-",
		Short: "Create a topic or a fault, or the objects in files",
		Long: `Creates a topic and returns when messages can be published to it. It is an error if the
topic exists; to change its settings, use edit or apply.

With --dry-run=client -o yaml it prints the topic as a file for apply.

"create -f" is like "apply -f", but does not change objects that exist: each of them is an
error, and the others are created. For faults, see "wiberctl create fault --help".`,
		Example: `  wiberctl create topic orders --partitions 3
  wiberctl create topic events --dedup-window 0s --deletion-policy Delete
  wiberctl create topic logs --retention-age 7d --retention-bytes 10GB
  wiberctl create topic prices --compaction Compact
  wiberctl create topic orders --partitions 3 --dry-run=client -o yaml > orders.yaml
  wiberctl create -f cluster.yaml`,
		Annotations: map[string]string{outputsKey: writeOutputs, helpArgumentKey: " topic"},
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			return []string{"topic"}[:max(0, 1-len(args))], noFiles
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(o.files) > 0 {
				if err := cmp.Or(checkCreateFiles(cmd, args), checkDryRun(o.dryRun)); err != nil {
					return usage(cmd, err)
				}
				return orOtherPort(a.apply(cmd.Context(), o.applyOptions))
			}
			t, err := o.topic(args)
			if err == nil {
				err = o.checkCompaction(cmd)
			}
			if err == nil {
				err = checkDryRun(o.dryRun)
			}
			r := o.spec.Retention
			for i, limit := range []int64{int64(r.Age), r.Bytes, r.Messages} {
				if name := retentionFlags[i]; err == nil && cmd.Flags().Changed(name) && limit == 0 {
					err = fmt.Errorf("--%s: must not be 0; omit it to use the limit of the cluster; to keep all messages, override each limit of the cluster with -1", name)
				}
			}
			if err != nil {
				return usage(cmd, err)
			}
			if cmd.Flags().Changed("max-message-bytes") && t.Spec.MaxMessageBytes == v1alpha1.DefaultMaxMessageBytes {
				t.Annotations = map[string]string{v1alpha1.AnnotationKafkaPrefix + "max.message.bytes": fmt.Sprint(t.Spec.MaxMessageBytes)}
			}
			o.noStart = true // a new controller would have no cluster for the topic
			return a.applyDocuments(cmd.Context(), o.applyOptions, []manifests.Document{{Object: t}})
		},
	}
	cmd.AddCommand(a.createFaultCommand())
	filesFlag(cmd, &o.files, ", with the objects to create")
	flags := cmd.Flags()
	flags.IntVar(&o.spec.Partitions, "partitions", o.spec.Partitions, "the `number` of partitions; it can grow later, but not shrink")
	flags.Func("dedup-window", fmt.Sprintf("minimum `duration` for which message ids are remembered; 0s turns deduplication off (default %s)", o.spec.DedupWindow), durationInto(&o.spec.DedupWindow))
	flags.Func("max-message-bytes", fmt.Sprintf("the largest message, in `bytes` or as a size such as 2MiB: payload, key and headers together (default %d)", o.spec.MaxMessageBytes), o.setMaxMessageBytes)
	flags.StringVar((*string)(&o.spec.DeletionPolicy), "deletion-policy", string(o.spec.DeletionPolicy), "`Retain|Delete`: with Retain, the topic can only be deleted with --allow-data-loss")
	flags.Func("retention-age", "remove messages after this `duration`, such as 12h or 7d, or -1 for never (default: the cluster's)", o.setAge)
	flags.Func("retention-bytes", "keep only the newest messages of each partition, of this `size`, such as 10GB, or -1 for no limit (default: the cluster's)", o.setBytes)
	flags.Int64Var(&o.spec.Retention.Messages, "retention-messages", 0, "keep only the newest messages of each partition, this `number` of them, or -1 for no limit (default: the cluster's)")
	flags.StringVar((*string)(&o.spec.Compaction.Policy), "compaction", "", "`Compact|CompactAndExpire`: keep only the newest message of each key; the second also applies --retention-age and --retention-bytes")
	c := &o.spec.Compaction
	flags.Func("compaction-min-lag", "keep replaced messages for this `duration` (default 0s)", durationInto(&c.MinLag))
	flags.Func("compaction-max-lag", "clean a partition when an uncleaned message is older than this `duration` (default: no limit)", durationInto(&c.MaxLag))
	flags.Func("keep-tombstones", "keep null values for this `duration` after they were first cleaned (default 24h)", durationInto(&c.KeepTombstones))
	flags.IntVar(&c.DirtyPercent, "dirty-percent", 0, "clean a partition when this `percentage` of it is uncleaned (default 50)")
	flags.Func("compaction-interval", "let less than 8 MiB of uncleaned messages wait for this `duration` (default 1h)", durationInto(&c.Interval))
	dryRunFlag(cmd, &o.dryRun, "client only checks the flags or files; server also checks them with the controller")
	flags.DurationVar(&o.timeout, "timeout", time.Minute, "how long to wait for a cluster that is starting")
	for _, name := range slices.Concat([]string{"partitions", "dedup-window", "max-message-bytes", "timeout"}, retentionFlags, compactionFlags) {
		complete(cmd, name, cobra.NoFileCompletions)
	}
	complete(cmd, "compaction", oneOf(string(v1alpha1.Compact), string(v1alpha1.CompactAndExpire)))
	complete(cmd, "deletion-policy", oneOf(string(v1alpha1.DeletionRetain), string(v1alpha1.DeletionDelete)))
	return cmd
}

// checkCreateFiles returns an error if "create -f" has arguments or flags that it would ignore.
func checkCreateFiles(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return errors.New("specify what to create with -f or by name, not both")
	}
	for _, name := range slices.Concat([]string{"partitions", "dedup-window", "max-message-bytes", "deletion-policy", "compaction"}, retentionFlags, compactionFlags) {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("--%s cannot be used with -f; set it in the file", name)
		}
	}
	return nil
}

// checkCompaction refuses compaction flags that are 0, which in a spec means that they are not set.
func (o *createOptions) checkCompaction(cmd *cobra.Command) error {
	c, given := o.spec.Compaction, cmd.Flags().Changed
	if c.Policy == "" && slices.ContainsFunc(compactionFlags, given) {
		return errNoPolicy
	}
	for _, f := range []struct {
		name, least string
		zero        bool
	}{
		{"compaction-max-lag", "1ms", c.MaxLag == 0},
		{"keep-tombstones", "1ms", c.KeepTombstones == 0},
		{"dirty-percent", "1", c.DirtyPercent == 0},
		{"compaction-interval", "1ms", c.Interval == 0},
	} {
		if f.zero && given(f.name) {
			return fmt.Errorf("--%s: must not be 0; the minimum is %s; omit it to use the default", f.name, f.least)
		}
	}
	return nil
}

// spelled returns the choice that differs from value only in case, or else value.
func spelled[T ~string](value T, choices ...T) T {
	for _, choice := range choices {
		if strings.EqualFold(string(choice), string(value)) {
			return choice
		}
	}
	return value
}

// durationInto returns the parser of a flag whose value is a duration.
func durationInto(field *v1alpha1.Duration) func(string) error {
	return func(text string) error {
		d, err := time.ParseDuration(v1alpha1.ExpandDays(text))
		*field = v1alpha1.Duration(d)
		return err
	}
}

func (o *createOptions) setMaxMessageBytes(text string) error {
	n, err := parseBytes(text)
	o.spec.MaxMessageBytes = int(n)
	return err
}

func (o *createOptions) setAge(text string) error {
	if text == "-1" {
		o.spec.Retention.Age = v1alpha1.Forever
		return nil
	}
	return o.spec.Retention.Age.UnmarshalText([]byte(text))
}

func (o *createOptions) setBytes(text string) (err error) {
	o.spec.Retention.Bytes, err = parseBytes(text)
	return err
}

// parseBytes accepts a number of bytes, or a size with a unit.
func parseBytes(text string) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, nil
	}
	size, err := v1alpha1.ParseSize(text)
	return int64(size), err
}

// topic returns the topic that the arguments and flags describe.
func (o *createOptions) topic(args []string) (*v1alpha1.Topic, error) {
	if len(args) == 0 {
		return nil, errors.New("specify what to create: topic NAME, fault ACTION, or -f FILE")
	}
	if kind, name, ok := strings.Cut(args[0], "/"); ok {
		args = slices.Concat([]string{kind, name}, args[1:])
	}
	r, err := resourceOf(args[0])
	switch {
	case err != nil:
		return nil, err
	case r == v1alpha1.KindCluster:
		return nil, errors.New("clusters are created from a file: wiberctl create -f FILE")
	case r == v1alpha1.KindFault:
		return nil, errors.New("a fault is created from its action: wiberctl create fault ACTION NODE")
	case r != v1alpha1.KindTopic:
		return nil, fmt.Errorf("only topics and faults can be created, not %s", r.plural())
	case len(args) < 2:
		return nil, errors.New("specify a name for the topic: topic NAME")
	case len(args) > 2:
		return nil, fmt.Errorf("one topic at a time, not %q", strings.Join(args[1:], " "))
	}
	t := v1alpha1.NewTopic()
	t.Name, t.Spec = args[1], o.spec
	c := &t.Spec.Compaction
	if c.Policy == "" && *c != (v1alpha1.Compaction{}) {
		return nil, errNoPolicy
	}
	c.Policy = spelled(c.Policy, v1alpha1.Compact, v1alpha1.CompactAndExpire)
	t.Spec.DeletionPolicy = spelled(t.Spec.DeletionPolicy, v1alpha1.DeletionRetain, v1alpha1.DeletionDelete)
	if errs := t.Validate(); len(errs) > 0 {
		return nil, errors.New(topicFlags.Replace(errs.Error()))
	}
	return t, nil
}
