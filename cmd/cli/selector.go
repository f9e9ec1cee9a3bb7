package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/wiber/wiber/cmd/internal/apiclient"
)

// selectorFlag adds -l. The command passes its targets to withSelector.
func selectorFlag(cmd *cobra.Command) {
	cmd.Flags().StringP("selector", "l", "", "only clusters or nodes whose labels match this `selector`, as in zone=a,!spare or 'zone in (a,b)'")
	complete(cmd, "selector", cobra.NoFileCompletions)
}

// withSelector is like parsed, and gives the targets the selector of the flag -l.
func withSelector(to *[]target, parse func(args []string) ([]target, error)) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) (err error) {
		if *to, err = parse(args); err != nil {
			return err
		}
		text := cmd.Flag("selector").Value.String()
		if strings.TrimSpace(text) == "" {
			return nil
		}
		selector, err := labels.Parse(text)
		if err != nil {
			return fmt.Errorf("--selector %q: %w", text, err)
		}
		for i, t := range *to {
			if len(t.names) > 0 {
				return errors.New("specify names or --selector, not both")
			}
			(*to)[i].selector = selector
		}
		return nil
	}
}

// matches reports whether an object's labels match the target's selector, if it has one.
func (t target) matches(item json.RawMessage) bool {
	if t.selector == nil {
		return true
	}
	meta, err := apiclient.MetaOf(item)
	return err == nil && t.selector.Matches(labels.Set(meta.Labels))
}

// addLabels adds the column LABELS to a table that has a row for each of the items.
func addLabels(t *table, items ...json.RawMessage) {
	t.header = append(t.header, "LABELS")
	for i, item := range items {
		meta, _ := apiclient.MetaOf(item) // the row was made from the same JSON
		t.rows[i] = append(t.rows[i], labels.Set(meta.Labels).String())
	}
}
