package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// eventOptions are the flags of events.
type eventOptions struct {
	watch bool
	of    string   // the value of --for: the object whose events are printed, such as node/n2
	types []string // the value of --types; if it is empty, events of all types are printed
}

// eventsCommand prints events.
func (a *app) eventsCommand() *cobra.Command {
	var o eventOptions
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Print the events of clusters, nodes and topics",
		Long: `Prints events such as starts, exits, restarts and elections, the latest last. An event
that repeats within ten minutes is printed once, with a count. With -w it keeps printing
new events until Ctrl-C.`,
		Example: `  wiberctl events
  wiberctl events -w
  wiberctl events --for node/n2
  wiberctl events --types Warning`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("use --for to select an object: events --for %s", strings.Join(args, "/"))
			}
			return nil
		},
		Annotations: map[string]string{outputsKey: objectOutputs},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.normalize(); err != nil {
				return usage(cmd, err)
			}
			return a.whileRead(cmd.Context(), func(ctx context.Context) error { return a.events(ctx, o) })
		},
	}
	flags := cmd.Flags()
	flags.BoolVarP(&o.watch, "watch", "w", false, "keep printing new events, until Ctrl-C")
	flags.StringVar(&o.of, "for", "", "only events about this `object`, as in node/n2")
	flags.StringSliceVar(&o.types, "types", nil, "only events of these `types`: Normal, Warning")
	complete(cmd, "for", a.completeObject("node", "cluster", "topic", "fault"))
	complete(cmd, "types", oneOf(string(v1alpha1.EventNormal), string(v1alpha1.EventWarning)))
	return cmd
}

// normalize checks the flags and converts them to the form that the controller expects.
func (o *eventOptions) normalize() error {
	for i, given := range o.types {
		known := []string{string(v1alpha1.EventNormal), string(v1alpha1.EventWarning)}
		at := slices.IndexFunc(known, func(k string) bool { return strings.EqualFold(k, given) })
		if at < 0 {
			return fmt.Errorf("--types %s: must be Normal or Warning", given)
		}
		o.types[i] = known[at]
	}
	if o.of == "" {
		return nil
	}
	targets, err := parseTargets([]string{o.of})
	if err == nil && len(targets[0].names) == 0 {
		err = errors.New("specify one object, as in node/n2")
	}
	if err == nil && targets[0].resource == v1alpha1.KindEvent {
		err = errors.New("an event has no events")
	}
	if err == nil && targets[0].resource == v1alpha1.KindGroup {
		err = errors.New("a consumer group has no events")
	}
	if err != nil {
		return fmt.Errorf("--for: %w", err)
	}
	o.of = targets[0].resource.singular() + "/" + targets[0].names[0]
	return nil
}

// query returns the URL query that selects the events of the object in --for. Without --for it
// returns nil, which selects all events.
func (o *eventOptions) query() url.Values {
	if o.of == "" {
		return nil
	}
	return url.Values{"for": {o.of}}
}

// wants reports whether an event matches --types.
func (o *eventOptions) wants(item json.RawMessage) bool {
	var e struct {
		Type string `json:"type"`
	}
	return len(o.types) == 0 || json.Unmarshal(item, &e) == nil && slices.Contains(o.types, e.Type)
}

// events prints the events. With -w it keeps printing new ones until ctx ends.
func (a *app) events(ctx context.Context, o eventOptions) error {
	if o.watch {
		return a.watchTargets(ctx, []target{{resource: v1alpha1.KindEvent}}, func(w *apiclient.Watcher) { w.Query, w.Wants = o.query(), o.wants })
	}
	items, err := apiclient.List[json.RawMessage](ctx, a.controller(), "events", o.query())
	if err != nil {
		return err
	}
	items = slices.DeleteFunc(items, func(item json.RawMessage) bool { return !o.wants(item) })
	return a.printFound([]found{{resource: v1alpha1.KindEvent, items: items}})
}
