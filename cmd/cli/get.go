package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// getCommand prints objects.
func (a *app) getCommand() *cobra.Command {
	var watch bool
	var targets []target
	cmd := &cobra.Command{
		Use:   "get clusters|nodes|topics|groups|faults|events|all [NAME…]",
		Short: "Print clusters, nodes, topics, consumer groups, faults or events",
		Long: `Prints clusters, nodes, topics, consumer groups, faults or events. "get node/n2",
"get node n2", "get nodes n2" and "get n2" are the same. "get all" prints clusters, nodes and
topics. With -o wide, TERM and COMMIT of a node are those of the catalogue, which has the
settings of topics, not messages.

-l selects clusters, nodes and faults by their labels. A selector has requirements that must
all be met: KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY, !KEY, KEY>N and KEY<N.

The LAG of a group is the number of unread messages in its topics, and LAG-TIME is the age of
the oldest of them. In a partition without a committed offset, all messages count as unread.
In a compacted topic, LAG counts offsets, including those whose messages were removed. So does
the column MESSAGES of topics, which is then called OFFSETS.

With -w it prints a new row for every change until Ctrl-C, and reconnects if the
controller restarts.

With --nodes it asks the nodes instead of a controller. There are no labels or events then,
and the cluster's spec has only the nodes and the shards.`,
		Example: `  wiberctl get nodes
  wiberctl get node n2 -o yaml
  wiberctl get nodes -w
  wiberctl get nodes -l 'zone in (a,b)' --show-labels
  wiberctl get groups
  wiberctl get nodes -o jsonpath='{.items[*].status.pid}'`,
		Annotations:       map[string]string{outputsKey: objectOutputs},
		Args:              withSelector(&targets, parseObjects),
		ValidArgsFunction: a.orBareNames(a.completeObjects("clusters", "nodes", "topics", "groups", "faults", "events", "all")),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if watch && a.surveyor != nil {
				return usage(cmd, errors.New(`-w needs a controller; with --nodes, use "wiberctl status -w"`))
			}
			targets, err := findKinds(cmd.Context(), a.controller(), targets, toRead)
			if err != nil {
				return err
			}
			if watch {
				return a.whileRead(cmd.Context(), func(ctx context.Context) error { return a.watchTargets(ctx, targets, nil) })
			}
			return a.get(cmd.Context(), targets)
		},
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "print a new row for every change, until Ctrl-C")
	cmd.Flags().BoolVar(&a.showLabels, "show-labels", false, "print the labels in the last column")
	selectorFlag(cmd)
	directFlag(cmd)
	return cmd
}

// found holds objects of one kind, each as the JSON that the controller sent.
type found struct {
	resource resource
	items    []json.RawMessage
	one      bool // a single object was requested by name
}

// get prints the objects that targets select. If some of them do not exist, it prints the others
// and then returns an error.
func (a *app) get(ctx context.Context, targets []target) error {
	all, err := a.findAll(ctx, a.controller(), targets)
	if err != nil {
		return err
	}
	if !a.failed || !isEmpty(all) {
		if err := a.printFound(all); err != nil {
			return err
		}
	}
	return a.failure()
}

// findAll reads the objects that targets select. If the controller refuses a request, findAll
// reports that with a.fail and continues.
func (a *app) findAll(ctx context.Context, s *apiclient.Client, targets []target) ([]found, error) {
	var all []found
	for _, t := range targets {
		f, errs := findObjects(ctx, s, t)
		for _, err := range errs {
			if apiclient.RefusalCode(err) == 0 {
				return nil, err
			}
			a.fail(err)
		}
		f.one = len(targets) == 1 && len(t.names) == 1
		all = append(all, f)
	}
	return all, nil
}

func isEmpty(all []found) bool {
	return !slices.ContainsFunc(all, func(f found) bool { return len(f.items) > 0 })
}

// findObjects reads the objects that t selects. It returns an error for each request that failed;
// there is one request for each name in t.
func findObjects(ctx context.Context, s *apiclient.Client, t target) (found, []error) {
	f := found{resource: t.resource}
	var errs []error
	if len(t.names) == 0 {
		items, err := apiclient.List[json.RawMessage](ctx, s, t.resource.plural(), nil)
		if err != nil {
			errs = append(errs, err)
		}
		f.items = slices.DeleteFunc(items, func(item json.RawMessage) bool { return !t.matches(item) })
	}
	for _, name := range t.names {
		var item json.RawMessage
		if err := s.Get(ctx, t.resource.path(name), nil, &item); err != nil {
			errs = append(errs, err)
			continue
		}
		f.items = append(f.items, item)
	}
	return f, errs
}

// findNames returns the names of the objects that t selects.
func findNames(ctx context.Context, s *apiclient.Client, t target) (names []string, err error) {
	f, errs := findObjects(ctx, s, t)
	if len(errs) > 0 {
		return nil, errs[0]
	}
	for _, item := range f.items {
		meta, err := apiclient.MetaOf(item)
		if err != nil {
			return nil, err
		}
		names = append(names, meta.Name)
	}
	return names, nil
}

// printFound prints objects in the format of -o.
func (a *app) printFound(all []found) error {
	format, template, _ := strings.Cut(a.output, "=")
	switch format {
	case "", "wide", "name":
		if isEmpty(all) {
			fmt.Fprintln(a.stderr, "No resources found.")
			return nil
		}
		return a.printTables(all, format)
	}
	value, err := combine(all)
	if err != nil {
		return err
	}
	switch format {
	case "yaml":
		return manifests.EncodeYAML(a.stdout, value)
	case "jsonpath":
		return printJSONPath(a.stdout, template, value)
	}
	return printJSON(a.stdout, value)
}

// combine merges the objects into one JSON value. If a single object was requested by name, the
// value is that object. Otherwise it is a list.
func combine(all []found) (json.RawMessage, error) {
	if len(all) == 1 && all[0].one && len(all[0].items) == 1 {
		return all[0].items[0], nil
	}
	kind, items := "", []json.RawMessage{}
	if len(all) == 1 {
		kind = string(all[0].resource)
	}
	for _, f := range all {
		items = append(items, f.items...)
	}
	return json.Marshal(v1alpha1.NewList(kind, items))
}

// printTables prints a table for each kind of object. If format is "name", it prints only the names
// instead.
func (a *app) printTables(all []found, format string) error {
	all = slices.DeleteFunc(all, func(f found) bool { return len(f.items) == 0 })
	for i, f := range all {
		rows, err := rowsOf(f, a.clock.Now())
		if err != nil {
			return err
		}
		if format == "name" {
			for _, name := range rows.names {
				fmt.Fprintf(a.stdout, "%s/%s\n", f.resource.singular(), name)
			}
			continue
		}
		if i > 0 {
			fmt.Fprintln(a.stdout)
		}
		t := rows.table(f.resource, len(all) > 1, format == "wide")
		if a.showLabels {
			addLabels(t, f.items...)
		}
		if err := a.printTable(t); err != nil {
			return err
		}
	}
	return nil
}
