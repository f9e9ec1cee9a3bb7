package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// faultActions are the actions as "create fault" offers them. It ignores case and hyphens.
var faultActions = []string{"kill", "pause", "partition", "delay", "slow-disk", "full-disk", "drop-response", "delay-response", "kafka-error"}

// faultFlags rewrites the validation errors of a fault, so that they name the command's flags.
var faultFlags = strings.NewReplacer(
	"spec.nodes", "NODE", "spec.leaderOf", "--leader-of", "spec.duration", "--for", "spec.oneWay", "--one-way", "spec.", "--", "metadata.name", "--name",
)

// createFaultCommand creates a fault that is given as arguments and flags.
func (a *app) createFaultCommand() *cobra.Command {
	o := applyOptions{create: true, noStart: true}
	f := v1alpha1.NewFault()
	cmd := &cobra.Command{
		Use:   "fault ACTION [NODE…]",
		Short: "Inject a fault for a limited time",
		Long: `Injects a fault, and returns when it is in effect. It heals after --for, or with "wiberctl
delete fault". The cluster must allow faults: use "wiberctl up --allow-faults", or set
spec.allowFaults.

  kill             SIGKILL; the node restarts when the fault ends
  pause            the node stops working, and its connections stay open
  partition        nothing passes between the node and --peers
  delay            traffic between the node and --peers waits for --delay
  slow-disk        each write to the disk waits for --delay
  full-disk        the disk appears full
  drop-response    a request takes effect, and the connection closes without a response
  delay-response   a request takes effect, and its response waits for --delay
  kafka-error      a Kafka request fails with --error

The last three affect all nodes by default. The others need nodes or --leader-of.`,
		Example: `  wiberctl create fault partition n1 --for 30s
  wiberctl create fault kill --leader-of orders/0 --for 10s
  wiberctl create fault drop-response --topic orders --count 1
  wiberctl create fault slow-disk n2 n3 --delay 200ms --dry-run=client -o yaml`,
		Annotations: map[string]string{outputsKey: writeOutputs},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return faultActions, noFiles
			}
			return slices.DeleteFunc(a.names(cmd, v1alpha1.KindNode), func(id string) bool { return slices.Contains(args, id) }), noFiles
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("count") && f.Spec.Count == 0 {
				return usage(cmd, errors.New("--count: must not be 0; omit it for no limit"))
			}
			generated := f.Name == ""
			if err := cmp.Or(completeFault(f, args), a.checkApplyFlags(cmd, o)); err != nil {
				return usage(cmd, err)
			}
			if generated && o.dryRun != "client" && a.surveyor == nil {
				return a.createNumbered(cmd.Context(), o, f)
			}
			return a.applyDocuments(cmd.Context(), o, []manifests.Document{{Object: f}})
		},
	}
	flags, s := cmd.Flags(), &f.Spec
	flags.DurationVar((*time.Duration)(&s.Duration), "for", s.Duration.Duration(), "how long the fault lasts, at most 10m; also --duration")
	flags.SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "duration" { // the field's name in a manifest
			return "for"
		}
		return pflag.NormalizedName(name)
	})
	flags.StringVar(&f.Name, "name", "", "the `name` of the fault (default: its action and nodes, such as partition-n1, and a number if that is in use)")
	flags.StringVar(&s.LeaderOf, "leader-of", "", "instead of NODE: the node that leads this `topic/partition` now")
	flags.StringSliceVar(&s.Peers, "peers", nil, "the `nodes` at the other end of a partition or delay (default: all others)")
	flags.BoolVar(&s.OneWay, "one-way", false, "affect only the traffic to the peers")
	flags.DurationVar((*time.Duration)(&s.Delay), "delay", 0, "how long each write or response waits")
	flags.StringVar((*string)(&s.Request), "request", "", "the affected requests: `Produce|Fetch|OffsetCommit` (default Produce)")
	flags.StringVar(&s.Topic, "topic", "", "affect only requests for this `topic`")
	flags.IntVar(&s.Count, "count", 0, "affect only this `number` of requests on each node")
	flags.StringVar(&s.Error, "error", "", "the `name` or number of the Kafka error, such as NOT_ENOUGH_REPLICAS")
	flags.DurationVar(&o.timeout, "timeout", time.Minute, "how long to wait for a cluster that is starting")
	dryRunFlag(cmd, &o.dryRun, "client only checks the flags; server also checks them with the controller")
	for _, name := range []string{"for", "name", "leader-of", "delay", "count", "error", "timeout"} {
		complete(cmd, name, cobra.NoFileCompletions)
	}
	complete(cmd, "peers", a.completeName(v1alpha1.KindNode))
	complete(cmd, "topic", a.completeName(v1alpha1.KindTopic))
	complete(cmd, "request", oneOf(string(v1alpha1.RequestProduce), string(v1alpha1.RequestFetch), string(v1alpha1.RequestOffsetCommit)))
	return cmd
}

// createNumbered creates a fault with a generated name, and adds a number while that is in use. It
// tries the names instead of listing them, so that concurrent commands do not collide either.
func (a *app) createNumbered(ctx context.Context, o applyOptions, f *v1alpha1.Fault) error {
	s, query, base := a.controller(), o.query(), f.Name
	s.Timeout = o.timeout
	if o.dryRun == "server" {
		query.Set("dryRun", "All")
	}
	for number := 2; ; number++ {
		answer, err := s.Put(ctx, f, query)
		switch refused, _ := errors.AsType[*apiclient.RefusedError](err); {
		case refused != nil && refused.Reason == string(v1alpha1.ReasonAlreadyExists):
			f.Name = faultName(base, "-"+strconv.Itoa(number))
		case err != nil:
			return err
		case o.dryRun == "server":
			return a.dryRun(ctx, s, []manifests.Document{{Object: f}}, o.query())
		default:
			a.warn(answer.Warnings())
			done := results{app: a}
			done.add(f, answer.Body, answer.Result())
			return done.flush()
		}
	}
}

// faultName appends a suffix to a name, which it shortens if the result would be too long.
func faultName(name, suffix string) string {
	const longest = 63
	return strings.TrimRight(name[:min(len(name), longest-len(suffix))], "-") + suffix
}

// notInName matches what a topic's name may contain, but a fault's may not.
var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// completeFault adds the arguments and the defaults to f, and validates it.
func completeFault(f *v1alpha1.Fault, args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("specify an action: %s", strings.Join(faultActions, ", "))
	}
	plain := func(word string) string { return strings.ReplaceAll(strings.ToLower(word), "-", "") }
	i := slices.IndexFunc(faultActions, func(action string) bool { return plain(action) == plain(args[0]) })
	if i < 0 {
		return fmt.Errorf("unknown action %q: use one of %s", args[0], strings.Join(faultActions, ", "))
	}
	for word := range strings.SplitSeq(faultActions[i], "-") {
		f.Spec.Action += v1alpha1.FaultAction(strings.ToUpper(word[:1]) + word[1:])
	}
	for _, arg := range args[1:] {
		f.Spec.Nodes = append(f.Spec.Nodes, strings.Split(strings.TrimPrefix(arg, "node/"), ",")...)
	}
	if f.Name == "" {
		words := slices.Concat([]string{faultActions[i]}, f.Spec.Nodes, []string{cmp.Or(f.Spec.LeaderOf, f.Spec.Topic)})
		f.Name = faultName(notInName.ReplaceAllString(strings.ToLower(strings.Join(words, "-")), "-"), "")
	}
	f.Default()
	errs := f.Validate()
	if len(f.Spec.Nodes) == 0 && slices.ContainsFunc(errs, func(e v1alpha1.FieldError) bool { return e.Field == "spec.nodes" }) {
		return fmt.Errorf(`specify the nodes or --leader-of, as in "wiberctl create fault %s n1"`, faultActions[i])
	}
	if len(errs) > 0 {
		return errors.New(faultFlags.Replace(errs.Error()))
	}
	return nil
}

var faultColumns = columns{narrow: []string{"ACTION", "NODES", "STATUS", "REMAINING", "HITS", "AGE"}, wide: []string{"DURATION", "SETTINGS", "MESSAGE"}}

func faultCells(f *v1alpha1.Fault, now time.Time) []string {
	s, st := &f.Spec, &f.Status
	var settings []string
	add := func(set bool, name string, value any) {
		if set {
			settings = append(settings, fmt.Sprintf("%s=%v", name, value))
		}
	}
	add(s.LeaderOf != "", "leaderOf", s.LeaderOf)
	add(len(s.Peers) > 0, "peers", strings.Join(s.Peers, ","))
	add(s.OneWay, "oneWay", true)
	add(s.Delay != 0, "delay", s.Delay)
	add(s.Request != "", "request", s.Request)
	add(s.Topic != "", "topic", s.Topic)
	add(s.Count != 0, "count", s.Count)
	add(s.Error != "", "error", s.Error)
	remaining := ""
	if st.Phase != v1alpha1.FaultHealed {
		remaining = st.Remaining.String()
	}
	return []string{
		string(s.Action), strings.Join(st.Nodes, ","), string(st.Phase), remaining, strconv.FormatInt(st.Hits, 10), age(f.CreationTimestamp.Time, now),
		s.Duration.String(), strings.Join(settings, " "), oneLine(st.Message),
	}
}

// activeFaults returns the faults of a cluster that have not healed. It returns none if the client may
// not list them.
func activeFaults(ctx context.Context, s *apiclient.Client, cl *v1alpha1.Cluster) []v1alpha1.Fault {
	if !cl.Spec.AllowFaults {
		return nil
	}
	scoped := *s
	scoped.Cluster = cl.Name
	all, _ := scoped.Faults(ctx)
	return slices.DeleteFunc(all, func(f v1alpha1.Fault) bool { return f.Status.Phase == v1alpha1.FaultHealed })
}

// printFaults prints the faults at the top of status.
func printFaults(b *strings.Builder, faults []v1alpha1.Fault, now time.Time) {
	if len(faults) == 0 {
		return
	}
	t := newTable(append([]string{"FAULT"}, faultColumns.narrow...)...)
	for _, f := range faults {
		t.add(append([]string{f.Name}, faultCells(&f, now)[:len(faultColumns.narrow)]...)...)
	}
	t.print(b, false)
	b.WriteString("To heal them: wiberctl delete faults --all\n\n")
}

// deleteAllFaults implements "delete faults --all". One request heals them together.
func (a *app) deleteAllFaults(ctx context.Context, dryRun string) error {
	s := a.controller()
	var deleted v1alpha1.FaultList
	query := map[string][]string{}
	if dryRun != "none" {
		query["dryRun"] = []string{"All"}
	}
	if _, err := s.Read(ctx, http.MethodDelete, apiclient.Path+"faults", query, &deleted); err != nil {
		return err
	}
	for _, f := range deleted.Items {
		a.printDeleted(v1alpha1.KindFault, f.Name, dryRun)
	}
	if len(deleted.Items) == 0 {
		fmt.Fprintln(a.stderr, "No resources found.")
	}
	return nil
}

// allowFaults sets spec.allowFaults in existing clusters, for "up --allow-faults".
func (a *app) allowFaults(ctx context.Context, s *apiclient.Client, clusters []string) error {
	var changed []manifests.Document
	for _, name := range clusters {
		cl := new(v1alpha1.Cluster)
		if err := s.Get(ctx, apiclient.ObjectPath(v1alpha1.KindCluster, name), nil, cl); err != nil {
			return err
		}
		if !cl.Spec.AllowFaults {
			cl.Spec.AllowFaults = true
			changed = append(changed, manifests.Document{Object: cl})
		}
	}
	return a.send(ctx, s, changed)
}
