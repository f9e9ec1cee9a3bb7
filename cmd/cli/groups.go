package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

var groupColumns = columns{narrow: []string{"MEMBERS", "TOPICS", "LAG", "LAG-TIME"}, wide: []string{"PARTITIONS", "EXPIRED", "STRATEGY", "GENERATION", "COORDINATOR"}}

func groupCells(g *v1alpha1.ConsumerGroup, _ time.Time) []string {
	s := &g.Status
	var topics []string
	var expired uint64
	for _, p := range s.Partitions {
		topics = append(topics, p.Topic)
		expired += p.Expired
	}
	lag := unknownCell
	if isLagKnown(s) {
		lag = strconv.FormatUint(s.Lag, 10)
	}
	return []string{
		strconv.Itoa(len(s.Members)),
		shorten(strings.Join(slices.Compact(topics), ",")),
		lag,
		lagTimeCell(s.LagSeconds),
		strconv.Itoa(len(s.Partitions)),
		strconv.FormatUint(expired, 10),
		oneLine(s.Strategy),
		fmt.Sprint(s.Generation),
		s.Coordinator,
	}
}

// isLagKnown also checks the partitions, because an older node or controller omits LagUnknown.
func isLagKnown(s *v1alpha1.GroupStatus) bool {
	return !s.LagUnknown && !slices.ContainsFunc(s.Partitions, func(p v1alpha1.GroupPartition) bool { return p.Lag == nil })
}

func lagTimeCell(seconds *float64) string {
	if seconds == nil {
		return unknownCell
	}
	return duration.HumanDuration(time.Duration(*seconds * float64(time.Second)))
}

func optionalCell(n *uint64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatUint(*n, 10)
}

// describeGroup returns the text that "wiberctl describe" prints for a consumer group.
func describeGroup(item json.RawMessage) (string, error) {
	var g v1alpha1.ConsumerGroup
	if err := json.Unmarshal(item, &g); err != nil {
		return "", fmt.Errorf("the controller's group cannot be read: %w", err)
	}
	s := &g.Status
	members := newTable("Member", "Client", "Host", "Instance", "Partitions")
	partitions := newTable("Topic", "Partition", "Committed", "Next", "Lag", "Lag Time", "Member")
	assigned := map[string]map[string][]int{} // partition numbers, by member id and then by topic
	var warnings strings.Builder
	for _, p := range s.Partitions {
		partitions.add(p.Topic, strconv.Itoa(p.Partition), optionalCell(p.Committed), strconv.FormatUint(p.Next, 10), cmp.Or(optionalCell(p.Lag), unknownCell), lagTimeCell(p.LagSeconds), oneLine(p.Member))
		if assigned[p.Member] == nil {
			assigned[p.Member] = map[string][]int{}
		}
		assigned[p.Member][p.Topic] = append(assigned[p.Member][p.Topic], p.Partition)
		if p.Expired > 0 {
			fmt.Fprintf(&warnings, "  %s/%d: offsets %d to %d were removed before the group read them\n", p.Topic, p.Partition, p.First-p.Expired, p.First-1)
		}
		if p.Committed != nil && p.PastEnd {
			fmt.Fprintf(&warnings, "  %s/%d: the committed offset %d is past the end (%d), so the group may skip messages; correct it with \"wiberctl reset group\"\n", p.Topic, p.Partition, *p.Committed, p.Next)
		}
	}
	for _, m := range s.Members {
		members.add(oneLine(m.ID), oneLine(m.ClientID), m.Host, oneLine(m.InstanceID), partitionList(assigned[m.ID]))
	}

	var b strings.Builder
	line := func(label, value string) { fmt.Fprintf(&b, "%-14s%s\n", label+":", orNone(value)) }
	section := func(label string, t *table) {
		if len(t.rows) == 0 {
			line(label, "")
			return
		}
		b.WriteString(label + ":\n")
		t.indented(&b)
	}
	line("Name", g.Name)
	line("Cluster", g.Namespace)
	line("Coordinator", s.Coordinator)
	line("Generation", fmt.Sprint(s.Generation))
	line("Strategy", oneLine(s.Strategy))
	if isLagKnown(s) {
		line("Lag", strconv.FormatUint(s.Lag, 10))
	} else {
		line("Lag", fmt.Sprintf("%s, at least %d", unknownCell, s.Lag))
	}
	line("Lag Time", lagTimeCell(s.LagSeconds))
	section("Members", members)
	section("Partitions", partitions)
	if warnings.Len() > 0 {
		b.WriteString("Warnings:\n" + warnings.String())
	}
	return b.String(), nil
}

// resetCommand changes the committed offsets of a consumer group.
func (a *app) resetCommand() *cobra.Command {
	var targets []target
	var topic, to string
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "reset group NAME --to POSITION",
		Short: "Set where a consumer group continues to read",
		Long: `Sets the committed offsets of a consumer group, and prints the old and the new ones. Stop
the group's consumers first.

--to takes earliest, latest, an offset, a time such as 10:00 or 2026-11-22T10:00:00Z, or a
relative time such as -10m. An offset needs a single partition, as in --topic orders/3.

Without --topic it resets all topics in which the group has offsets. With --topic it creates
the group if necessary, so you can choose where a new group starts.`,
		Example: `  wiberctl reset group billing --to earliest
  wiberctl reset group billing --topic orders --to -1h --dry-run
  wiberctl reset group billing --topic orders/3 --to 42`,
		Annotations:       map[string]string{outputsKey: "json"},
		Args:              parsed(&targets, parseGroup),
		ValidArgsFunction: a.completeObjects("group"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if to == "" {
				return usage(cmd, errors.New("specify a position: --to earliest, latest, an offset, a time, or a relative time such as -10m"))
			}
			at, err := position("--to", to, a.clock.Now())
			if err != nil {
				return usage(cmd, err)
			}
			query := url.Values{"to": {at.String()}}
			if cmd.Flags().Changed("topic") {
				query.Set("topic", topic)
			}
			if dryRun {
				query.Set("dryRun", "All")
			}
			return a.reset(cmd.Context(), targets[0].names[0], query)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&to, "to", "", "the `position` of the next message to read")
	flags.StringVar(&topic, "topic", "", "reset only this `topic`, or one partition, as in orders/3")
	flags.BoolVar(&dryRun, "dry-run", false, "print the new offsets, but do not store them")
	complete(cmd, "to", oneOf("earliest", "latest"))
	complete(cmd, "topic", a.completeName(v1alpha1.KindTopic))
	return cmd
}

// parseGroup parses arguments that name exactly one consumer group.
func parseGroup(args []string) ([]target, error) {
	targets, err := parseTargets(args)
	if len(args) > 1 && err != nil {
		return nil, err
	}
	if len(targets) != 1 || targets[0].resource != v1alpha1.KindGroup || len(targets[0].names) != 1 {
		return nil, errors.New("specify one consumer group: group NAME or group/NAME")
	}
	return targets, nil
}

func (a *app) reset(ctx context.Context, name string, query url.Values) error {
	var reset v1alpha1.GroupReset
	if _, err := a.controller().Read(ctx, http.MethodPost, resource(v1alpha1.KindGroup).path(name)+"/reset", query, &reset); err != nil {
		return err
	}
	if a.output == "json" {
		return printJSON(a.stdout, reset)
	}
	t := newTable("TOPIC", "PARTITION", "OLD", "NEW", "LAG")
	for _, o := range reset.Offsets {
		t.add(o.Topic, strconv.Itoa(o.Partition), optionalCell(o.Old), strconv.FormatUint(o.New, 10), strconv.FormatUint(o.Lag, 10))
	}
	if err := a.printTable(t); err != nil {
		return err
	}
	result := "reset"
	if reset.Created {
		result = "created"
	}
	if query.Has("dryRun") {
		result += " (dry run)"
	}
	fmt.Fprintf(a.stdout, "group.%s/%s %s\n", v1alpha1.Group, name, result)
	return nil
}
