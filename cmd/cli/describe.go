package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// describedEvents is the maximum number of events that describe shows.
const describedEvents = 20

// describeCommand shows the details of objects.
func (a *app) describeCommand() *cobra.Command {
	var targets []target
	cmd := &cobra.Command{
		Use:   "describe KIND [NAME…] | NAME…",
		Short: "Show the details of a cluster, node, topic, consumer group or fault",
		Long: `Shows the details of an object: its spec, status and conditions, how a node's last
process exited, and related events. Without a name it shows every object of that kind.
Without a kind it looks for a node or cluster of that name, and then for a topic or group.

For a consumer group it shows the members, and the offset and the lag in each partition.`,
		Example: `  wiberctl describe n2
  wiberctl describe nodes -l zone=a
  wiberctl describe cluster/demo
  wiberctl describe group billing
  wiberctl describe topics`,
		ValidArgsFunction: a.orBareNames(a.completeObjects("cluster", "node", "topic", "group", "fault", "event")),
		Args:              withSelector(&targets, parseObjects),
		RunE:              func(cmd *cobra.Command, _ []string) error { return a.describe(cmd.Context(), targets) },
	}
	selectorFlag(cmd)
	directFlag(cmd)
	return cmd
}

// describe prints the details of the objects that targets select. If some of them do not exist, it
// prints the others and then returns an error.
func (a *app) describe(ctx context.Context, targets []target) error {
	s := a.controller()
	targets, err := findKinds(ctx, s, targets, toRead)
	if err != nil {
		return err
	}
	all, err := a.findAll(ctx, s, targets)
	if err != nil {
		return err
	}
	if isEmpty(all) && !a.failed {
		fmt.Fprintln(a.stderr, "No resources found.")
	}
	separator := ""
	for _, f := range all {
		for _, item := range f.items {
			text, err := describeObject(ctx, s, f.resource, item)
			if err != nil {
				return err
			}
			fmt.Fprint(a.stdout, separator, text)
			separator = "\n\n"
		}
	}
	return a.failure()
}

// describeObject returns the text that "wiberctl describe" prints for one object.
func describeObject(ctx context.Context, s *apiclient.Client, r resource, item json.RawMessage) (string, error) {
	if r == v1alpha1.KindGroup {
		return describeGroup(item)
	}
	d, err := newDescription(r, item)
	if err != nil {
		return "", err
	}
	if d.events, err = eventsOf(ctx, s, d); err != nil {
		return "", err
	}
	if d.compacted {
		d.partitions = withProblems(ctx, s, d.meta, d.partitions)
	}
	if r == v1alpha1.KindNode {
		d.load = readLoad(ctx, s, d.meta.Namespace, d.meta.Name)
	}
	return d.text(s.Clock.Now())
}

// description is what "wiberctl describe" shows for an object. JSON fields that need special
// formatting are decoded into their own struct fields. All other JSON fields are kept unchanged in
// the struct field "parts".
type description struct {
	resource   resource
	meta       v1alpha1.ObjectMeta
	parts      []field
	observed   int64
	conditions []v1alpha1.Condition
	partitions []v1alpha1.PartitionStatus
	retention  v1alpha1.Retention // the retention limits that apply to a topic
	inherited  v1alpha1.Retention // those of the limits that come from the cluster's default
	compacted  bool               // a topic has a compaction policy
	gaps       bool               // see hasGaps
	kafka      string             // a cluster's bootstrap servers for Kafka clients
	last       *v1alpha1.Termination
	load       *nodestatus.Load // a node's load; nil if the node does not respond
	events     []v1alpha1.Event
}

// field is one field of a JSON object.
type field struct {
	name  string
	value json.RawMessage
}

// fieldsOf returns the fields of a JSON object, in the order in which they appear.
func fieldsOf(object json.RawMessage) ([]field, error) {
	decoder := json.NewDecoder(bytes.NewReader(object))
	if open, err := decoder.Token(); err != nil || open != json.Delim('{') {
		return nil, fmt.Errorf("it is not a JSON object: %w", err)
	}
	var fields []field
	for decoder.More() {
		name, err := decoder.Token()
		if err != nil {
			return nil, err
		}
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return nil, err
		}
		fields = append(fields, field{name.(string), value}) // the name of a JSON field is always a string
	}
	return fields, nil
}

// objectOf returns the JSON object with these fields.
func objectOf(fields []field) json.RawMessage {
	b := []byte{'{'}
	for i, f := range fields {
		if i > 0 {
			b = append(b, ',')
		}
		name, _ := json.Marshal(f.name) // encoding a string cannot fail
		b = append(append(append(b, name...), ':'), f.value...)
	}
	return append(b, '}')
}

// newDescription decodes an object from the controller's JSON.
func newDescription(r resource, item json.RawMessage) (*description, error) {
	d := &description{resource: r}
	var status json.RawMessage
	parts, err := extract(item, map[string]any{"apiVersion": nil, "kind": nil, "metadata": &d.meta, "status": &status})
	if err == nil && status != nil {
		var rest []field
		rest, err = extract(status, map[string]any{
			"observedGeneration": &d.observed, "conditions": &d.conditions, "partitions": &d.partitions, "retention": &d.retention, "lastTermination": &d.last,
		})
		if len(rest) > 0 {
			parts = append(parts, field{"status", objectOf(rest)})
		}
	}
	if err == nil && r == v1alpha1.KindTopic {
		var t v1alpha1.Topic
		err = json.Unmarshal(item, &t)
		d.inherited = d.retention.StricterThan(t.Spec.Retention)
		d.compacted, d.gaps = t.Spec.Compacted(), hasGaps(&t)
	}
	if err == nil && r == v1alpha1.KindCluster {
		var c v1alpha1.Cluster
		err = json.Unmarshal(item, &c)
		d.kafka = c.Spec.KafkaBootstrap()
	}
	if err != nil {
		return nil, fmt.Errorf("the controller's %s cannot be read: %w", r.singular(), err)
	}
	d.parts = parts
	return d, nil
}

// extract decodes selected fields of a JSON object and returns the other fields. The map "values"
// selects the fields: it maps a field's name to the pointer that receives the value. If the map has
// nil instead of a pointer, the field is discarded.
func extract(object json.RawMessage, values map[string]any) (others []field, err error) {
	fields, err := fieldsOf(object)
	for _, f := range fields {
		value, ok := values[f.name]
		switch {
		case !ok:
			others = append(others, f)
		case value != nil:
			err = errors.Join(err, json.Unmarshal(f.value, value))
		}
	}
	return others, err
}

// eventsOf reads the events of an object.
func eventsOf(ctx context.Context, s *apiclient.Client, d *description) ([]v1alpha1.Event, error) {
	if d.resource == v1alpha1.KindEvent {
		return nil, nil
	}
	query := url.Values{"for": {d.resource.singular() + "/" + d.meta.Name}}
	if d.meta.Namespace != "" {
		query.Set("cluster", d.meta.Namespace)
	}
	return apiclient.List[v1alpha1.Event](ctx, s, "events", query)
}

// text returns the text that "wiberctl describe" prints for the object.
func (d *description) text(now time.Time) (string, error) {
	var b strings.Builder
	line := func(label, value string) { fmt.Fprintf(&b, "%-14s%s\n", label+":", orNone(value)) }
	line("Name", d.meta.Name)
	if d.meta.Namespace != "" {
		line("Cluster", d.meta.Namespace)
	}
	if d.resource != v1alpha1.KindTopic { // topics have no labels
		line("Labels", pairs(d.meta.Labels))
	}
	line("Annotations", pairs(d.meta.Annotations))
	if d.kafka != "" {
		line("Kafka", d.kafka)
	}
	if d.meta.UID != "" {
		line("UID", d.meta.UID)
	}
	if d.meta.Generation > 0 {
		generation := strconv.FormatInt(d.meta.Generation, 10)
		if d.observed > 0 { // topics have no observed generation
			generation += fmt.Sprintf(", observed %d", d.observed)
		}
		line("Generation", generation)
	}
	if at := d.meta.CreationTimestamp; !at.IsZero() {
		line("Created", moment(at.Time, now))
	}
	if at := d.meta.DeletionTimestamp; at != nil {
		line("Deleting", "since "+moment(at.Time, now))
	}
	for _, part := range d.parts {
		if err := printPart(&b, part); err != nil {
			return "", err
		}
	}
	if d.compacted {
		line("Kept", keptCompacted(d.retention))
	} else if d.resource == v1alpha1.KindTopic {
		line("Kept", kept(d.retention, d.inherited))
	}
	if d.load != nil && d.load.DiskFreeBytes != nil {
		line("Disk", fmt.Sprintf("%s used by this node, free: %s", bytesCell(d.load.DiskBytes), freeCell(d.load)))
	}
	if d.last != nil {
		fmt.Fprintf(&b, "Last Termination:\n  Reason:     %s\n  Exit Code:  %d\n  Signal:     %s\n  At:         %s\n",
			orNone(oneLine(d.last.Reason)), d.last.ExitCode, orNone(d.last.Signal), moment(d.last.At.Time, now))
	}
	if len(d.partitions) > 0 {
		b.WriteString("Partitions:\n")
		t := newTable("Partition", "Leader", countHeader(d.gaps), "Size", "First", "Next", "Oldest", "Shard")
		for _, p := range d.partitions {
			oldest := ""
			if !p.Oldest.IsZero() {
				oldest = age(p.Oldest.Time, now)
			}
			t.add(strconv.Itoa(p.Partition), p.Leader, strconv.FormatUint(p.Next-p.First, 10), bytesCell(p.Bytes),
				strconv.FormatUint(p.First, 10), strconv.FormatUint(p.Next, 10), oldest, strconv.Itoa(p.Shard))
		}
		t.indented(&b)
		if d.compacted {
			printCleaning(&b, d.partitions, now)
		}
	}
	if len(d.conditions) > 0 {
		b.WriteString("Conditions:\n")
		t := newTable("Type", "Status", "Reason", "Age", "Message")
		for _, c := range d.conditions {
			status := string(c.Status)
			if c.ObservedGeneration != d.meta.Generation {
				status += fmt.Sprintf(" (of generation %d)", c.ObservedGeneration)
			}
			t.add(c.Type, status, c.Reason, age(c.LastTransitionTime.Time, now), oneLine(c.Message))
		}
		t.indented(&b)
	}
	if d.resource != v1alpha1.KindEvent {
		d.printEvents(&b, now)
	}
	return b.String(), nil
}

// kept describes in words which messages a topic keeps. r has the topic's retention limits, and
// inherited has those of them that come from the cluster's default.
func kept(r, inherited v1alpha1.Retention) string {
	all := r.Limits()
	if len(all) == 0 {
		return "all messages"
	}
	for i, limit := range all {
		var notes []string
		if slices.Contains(inherited.Limits(), limit) {
			notes = append(notes, "the cluster's default")
		}
		if i == 0 && r.Age > 0 {
			notes = append(notes, "without time in which the cluster is off")
		}
		if len(notes) > 0 {
			all[i] += " (" + strings.Join(notes, ", ") + ")"
		}
	}
	text := "the newest messages of each partition: " + strings.Join(all, ", ")
	if len(all) > 1 {
		text += "; the limit that is reached first applies"
	}
	return text
}

func (d *description) printEvents(b *strings.Builder, now time.Time) {
	if len(d.events) == 0 {
		b.WriteString("Events:       <none>\n")
		return
	}
	b.WriteString("Events:\n")
	shown := d.events
	if earlier := len(shown) - describedEvents; earlier > 0 {
		shown = shown[earlier:]
		fmt.Fprintf(b, "  (%d earlier events: wiberctl events --for %s/%s)\n", earlier, d.resource.singular(), d.meta.Name)
	}
	t := newTable("Type", "Reason", "Age", "From", "Message")
	for i := range shown {
		e := &shown[i]
		t.add(string(e.EventType), e.Reason, lastSeen(e, now), e.Source.Component, oneLine(e.Message))
	}
	t.indented(b)
}

// printPart prints a field: a scalar on one line, an object or list as indented YAML.
func printPart(b *strings.Builder, part field) error {
	label := strings.ToUpper(part.name[:min(1, len(part.name))]) + part.name[min(1, len(part.name)):]
	text, err := manifests.JSONToYAML(part.value)
	if err != nil {
		return err
	}
	value := strings.TrimRight(string(text), "\n")
	if len(part.value) > 0 && part.value[0] != '{' && part.value[0] != '[' {
		fmt.Fprintf(b, "%-14s%s\n", label+":", value)
		return nil
	}
	fmt.Fprintf(b, "%s:\n", label)
	for line := range strings.SplitSeq(value, "\n") {
		fmt.Fprintf(b, "  %s\n", line)
	}
	return nil
}

// moment formats a time, followed by how long ago it was.
func moment(at, now time.Time) string {
	if at.IsZero() {
		return "<unknown>"
	}
	return fmt.Sprintf("%s (%s ago)", at.UTC().Format(time.RFC3339), age(at, now))
}

// pairs formats labels or annotations on one line.
func pairs(m map[string]string) string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(m)) {
		all = append(all, name+"="+oneLine(m[name]))
	}
	return strings.Join(all, ", ")
}

func orNone(s string) string { return cmp.Or(s, "<none>") }
