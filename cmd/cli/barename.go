package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// parseObjects is like parseTargets, but also accepts bare names, as in "describe n1". Their targets
// have no resource until findKinds sets it.
func parseObjects(args []string) ([]target, error) {
	targets, err := parseTargets(args)
	notBare := func(arg string) bool { return arg == "" || strings.ContainsAny(arg, "/,") }
	if err == nil || len(args) == 0 || slices.ContainsFunc(args, notBare) || strings.EqualFold(args[0], "all") {
		return targets, err
	}
	if _, unknown := resourceOf(args[0]); unknown == nil {
		return nil, err
	}
	for _, name := range args {
		targets = append(targets, target{names: []string{name}})
	}
	return targets, nil
}

// parseToChange is like parseObjects, but accepts only one bare name, because the first of several
// may be a misspelt kind.
func parseToChange(args []string) ([]target, error) {
	if len(args) == 1 {
		return parseObjects(args)
	}
	return parseTargets(args)
}

// A kindOrder lists the kinds in which findKinds looks for a name. It looks at the next group of kinds
// only if the previous one has no object of that name.
type kindOrder [][]resource

var (
	// toRead looks at the controller's own objects first, because topics and consumer groups cannot
	// be read while their cluster is down.
	toRead = kindOrder{{v1alpha1.KindNode, v1alpha1.KindCluster}, {v1alpha1.KindTopic, v1alpha1.KindGroup}}
	// toChange accepts only a name that no other object has.
	toChange = kindOrder{slices.Concat(toRead...)}
)

// findKinds returns targets in which each bare name has its kind. It fails unless all of them are
// found, so that the names after a misspelt kind are not used.
func findKinds(ctx context.Context, s *apiclient.Client, targets []target, in kindOrder) ([]target, error) {
	var result []target
	for _, t := range targets {
		if t.resource != "" {
			result = append(result, t)
			continue
		}
		t, err := findKind(ctx, s, t.names[0], in)
		if err != nil {
			return nil, err
		}
		result = appendTarget(result, t)
	}
	return result, nil
}

func findKind(ctx context.Context, s *apiclient.Client, name string, in kindOrder) (target, error) {
	for _, kinds := range in {
		var matches []target
		var names []string
		for _, r := range kinds {
			t, err := newTarget(string(r), name)
			if err != nil {
				continue // no object of this kind can have the name
			}
			switch err := s.Get(ctx, r.path(t.names[0]), nil, new(json.RawMessage)); {
			case err == nil:
				matches, names = append(matches, t), append(names, r.singular()+"/"+name)
			case apiclient.RefusalCode(err) == 0:
				return target{}, err
			case apiclient.RefusalCode(err) != http.StatusNotFound:
				return target{}, fmt.Errorf("%w\nCannot check whether %q is a %s; specify the object as KIND/NAME, as in node/n1", err, name, r.singular())
			}
		}
		switch {
		case len(matches) == 1:
			return matches[0], nil
		case len(matches) > 1:
			return target{}, fmt.Errorf("%q is ambiguous: use %s", name, strings.Join(names, " or "))
		}
	}
	return target{}, fmt.Errorf("%q is neither the name of an object nor a resource type (%s)", name, strings.Join(resourceNames, ", "))
}

// orBareNames returns a completion function that offers the names of nodes and topics if the first
// argument is the beginning of none of the words of kinds.
func (a *app) orBareNames(kinds cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		words, directive := kinds(cmd, args, typed)
		if len(args) > 0 || strings.Contains(typed, "/") || slices.ContainsFunc(words, func(word string) bool { return strings.HasPrefix(word, typed) }) {
			return words, directive
		}
		return append(a.names(cmd, v1alpha1.KindNode), a.names(cmd, v1alpha1.KindTopic)...), noFiles
	}
}
