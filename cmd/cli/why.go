package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// valueOutputs are the -o formats of commands that print one value that is not an object.
const valueOutputs = "json yaml jsonpath"

func (a *app) whyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "why [NODE | node NODE | shard NUMBER | catalogue | cluster [NAME]]",
		Short: "Explain the state of a cluster, node or shard",
		Long: `Explains a state, and says what you can do about it.

  cluster   everything that prevents Ready; this is the default
  node      what the controller does next and when, the last probe, and recent events
  shard     the leader, the replicas, and the causes of the last elections`,
		Example: `  wiberctl why
  wiberctl why n2
  wiberctl why shard 3
  wiberctl why catalogue -o yaml`,
		Annotations:       map[string]string{outputsKey: valueOutputs},
		ValidArgsFunction: a.completeWhy,
		RunE: func(cmd *cobra.Command, args []string) error {
			kind, name, err := parseWhy(args)
			if err != nil {
				return usage(cmd, err)
			}
			return a.why(cmd.Context(), kind, name)
		},
	}
}

// whyKinds maps the words for what "why" explains to kinds.
var whyKinds = map[string]string{
	"cluster": v1alpha1.KindCluster, "clusters": v1alpha1.KindCluster,
	"node": v1alpha1.KindNode, "nodes": v1alpha1.KindNode,
	"shard": v1alpha1.KindShard, "shards": v1alpha1.KindShard,
}

// parseWhy parses the arguments of "why". name is empty for the current cluster.
func parseWhy(args []string) (kind, name string, err error) {
	if len(args) == 1 && strings.Contains(args[0], "/") {
		args = strings.SplitN(args[0], "/", 2)
	}
	if len(args) == 0 {
		return v1alpha1.KindCluster, "", nil
	}
	kind, name = whyKinds[strings.ToLower(args[0])], args[len(args)-1]
	switch {
	case len(args) > 2:
		return "", "", fmt.Errorf("one object at a time, not %q", strings.Join(args, " "))
	case len(args) == 2 && kind == "":
		return "", "", fmt.Errorf(`why explains a cluster, node or shard, not %q; "wiberctl describe topic NAME" shows the shards of a topic`, args[0])
	case len(args) == 2:
	case kind == v1alpha1.KindCluster:
		return kind, "", nil
	case kind != "":
		return "", "", fmt.Errorf("specify the %s, as in \"wiberctl why node n2\" or \"wiberctl why shard 0\"", strings.ToLower(kind))
	case name == v1alpha1.GroupCatalogue:
		kind = v1alpha1.KindShard
	default:
		kind = v1alpha1.KindNode
	}
	if kind != v1alpha1.KindShard {
		return kind, name, v1alpha1.CheckName(kind, name)
	}
	if _, err := strconv.ParseUint(name, 10, 31); err != nil && name != v1alpha1.GroupCatalogue {
		return "", "", fmt.Errorf("a shard is a number or %q, not %q", v1alpha1.GroupCatalogue, name)
	}
	return kind, name, nil
}

func (a *app) why(ctx context.Context, kind, name string) error {
	s := a.controller()
	var e *v1alpha1.Explanation
	var err error
	if name == "" {
		var cl *v1alpha1.Cluster
		if cl, err = currentCluster(ctx, s); err == nil {
			name = cl.Name
		}
	}
	if err == nil {
		e, err = s.Why(ctx, kind, name)
	}
	if gone, ok := errors.AsType[*apiclient.UnreachableError](err); ok {
		return gone.Advise(`Without a controller, nodes keep running but are not restarted. Start it with "wiberctl up -d", or specify another address with --server.`)
	}
	if err != nil {
		return err
	}
	if a.output != "" {
		return a.printValue(e)
	}
	printExplanation(a.stdout, e)
	return nil
}

// printValue prints a value in the format a.output, which is one of valueOutputs.
func (a *app) printValue(value any) error {
	switch format, template, _ := strings.Cut(a.output, "="); format {
	case "yaml":
		return manifests.EncodeYAML(a.stdout, value)
	case "jsonpath":
		encoded, err := json.Marshal(value)
		if err != nil {
			return err
		}
		return printJSONPath(a.stdout, template, encoded)
	}
	return printJSON(a.stdout, value)
}

func printExplanation(w io.Writer, e *v1alpha1.Explanation) {
	now := e.Time.Time
	title := strings.ToLower(e.Object.Kind) + "/" + e.Object.Name
	if e.Object.Kind == v1alpha1.KindShard && e.Object.Name == v1alpha1.GroupCatalogue {
		title = e.Object.Name
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", title, oneLine(e.State))
	why, next := []string{e.Summary}, []string(nil)
	for _, c := range e.Causes {
		if c.Node != "" && e.Object.Kind != v1alpha1.KindNode {
			c.Message = c.Node + ": " + c.Message
		}
		why = append(why, c.Message)
	}
	for _, step := range e.Next {
		next = append(next, describeStep(step, now))
	}
	if next == nil && e.Shard == nil {
		next = []string{"nothing to do"}
	}
	labelled(&b, "Why:", why...)
	labelled(&b, "Next:", next...)
	if e.Probe != nil {
		labelled(&b, "Probe:", describeProbe(e.Probe, now))
	}
	if e.Shard != nil {
		writeShard(&b, e.Shard, now)
	}
	events := newTable("AGE", "OBJECT", "REASON", "MESSAGE")
	for _, event := range e.Events {
		if event.Count > 1 {
			event.Message += fmt.Sprintf(" (%d times)", event.Count)
		}
		events.add(age(event.LastTimestamp.Time, now), event.InvolvedObject.Name, event.Reason, oneLine(event.Message))
	}
	writeTable(&b, "Events:", events)
	if len(e.Advice) > 0 {
		b.WriteString("\nWhat you can do:\n")
	}
	for _, advice := range e.Advice {
		if advice.Command != "" {
			advice.Text += ": " + advice.Command
		}
		fmt.Fprintf(&b, "  %s\n", oneLine(advice.Text))
	}
	io.WriteString(w, b.String())
}

// labelled writes lines in a column, with the label before the first.
func labelled(b *strings.Builder, label string, lines ...string) {
	for _, line := range lines {
		fmt.Fprintf(b, "%-8s%s\n", label, oneLine(line))
		label = ""
	}
}

// writeTable writes a table with a title, unless it is empty.
func writeTable(b *strings.Builder, title string, t *table) {
	if len(t.rows) > 0 {
		fmt.Fprintf(b, "\n%s\n", title)
		t.indented(b)
	}
}

func describeStep(step v1alpha1.NextStep, now time.Time) string {
	switch {
	case step.Action == v1alpha1.ActionWait:
		return fmt.Sprintf("%s waits: %s", step.Node, step.Reason)
	case step.At.After(now):
		return fmt.Sprintf("%s %s in %s: %s", step.Action, step.Node, age(now, step.At.Add(time.Second-1)), step.Reason)
	}
	return fmt.Sprintf("%s %s now: %s", step.Action, step.Node, step.Reason)
}

func describeProbe(p *v1alpha1.ProbeResult, now time.Time) string {
	when := age(p.At.Time, now) + " ago: "
	switch {
	case p.Ready:
		return when + "ready"
	case p.Answered:
		return when + "not ready: " + p.Message
	}
	return fmt.Sprintf("%sfailed (%s in a row): %s", when, plural(p.Misses, "time"), p.Message)
}

func writeShard(b *strings.Builder, s *v1alpha1.ShardState, now time.Time) {
	if s.Term > 0 {
		labelled(b, "Leader:", fmt.Sprintf("%s, in term %d; %d entries are committed", orNone(s.Leader), s.Term, s.Commit))
	}
	replicas := newTable("NODE", "ROLE", "TERM", "APPLIED", "BEHIND")
	for _, r := range s.Replicas {
		term, applied, behind := "-", "-", "-"
		if r.Term > 0 {
			term, applied = strconv.FormatUint(r.Term, 10), strconv.FormatUint(r.Applied, 10)
		}
		if r.Behind != nil {
			behind = strconv.FormatUint(*r.Behind, 10)
		}
		replicas.add(r.Node, oneLine(r.Role), term, applied, behind)
	}
	writeTable(b, "Replicas:", replicas)
	elections := newTable("AGE", "TERM", "LEADER", "CAUSE")
	for _, e := range s.Elections {
		elections.add(age(e.At.Time, now), strconv.FormatUint(e.Term, 10), oneLine(e.Leader), oneLine(e.Message))
	}
	writeTable(b, "Elections:", elections)
}

func (a *app) completeWhy(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	word, _, slash := strings.Cut(typed, "/")
	prefix := word + "/"
	switch {
	case len(args) == 0 && !slash:
		return slices.Concat([]string{"cluster", "node", "shard", v1alpha1.GroupCatalogue}, a.names(cmd, v1alpha1.KindNode)), noFiles
	case len(args) == 1 && !slash:
		word, prefix = args[0], ""
	case len(args) > 0:
		return nil, noFiles
	}
	var names []string
	switch kind := whyKinds[strings.ToLower(word)]; kind {
	case v1alpha1.KindCluster, v1alpha1.KindNode:
		names = a.names(cmd, resource(kind))
	case v1alpha1.KindShard:
		names = append(a.shardNumbers(cmd), v1alpha1.GroupCatalogue)
	}
	for i := range names {
		names[i] = prefix + names[i]
	}
	return names, noFiles
}

// shardNumbers returns the shards of the current cluster, or nil if the controller does not respond
// in time.
func (a *app) shardNumbers(cmd *cobra.Command) (numbers []string) {
	if a.readSettings(cmd) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	cl, err := currentCluster(ctx, a.controller())
	if err != nil {
		return nil
	}
	for i := range cl.Spec.Shards {
		numbers = append(numbers, strconv.Itoa(i))
	}
	return numbers
}

// currentCluster returns the cluster that the settings select, the only one, or the one named
// "default".
func currentCluster(ctx context.Context, s *apiclient.Client) (*v1alpha1.Cluster, error) {
	clusters, err := apiclient.List[v1alpha1.Cluster](ctx, s, "clusters", nil)
	if err != nil {
		return nil, err
	}
	var names []string
	for i, cl := range clusters {
		if len(clusters) == 1 || cl.Name == manifests.DefaultCluster {
			return &clusters[i], nil
		}
		names = append(names, cl.Name)
	}
	if len(names) == 0 {
		return nil, errors.New(`the controller has no cluster; create one with "wiberctl up" or "wiberctl apply"`)
	}
	return nil, fmt.Errorf("there are several clusters (%s); choose one with --cluster", strings.Join(names, ", "))
}
