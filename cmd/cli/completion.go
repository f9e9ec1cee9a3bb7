package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// completionTimeout is how long completion waits for the controller to list names.
const completionTimeout = 500 * time.Millisecond

// completionCommand prints a completion script.
func (a *app) completionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "completion bash|zsh|fish",
		Short: "Print a completion script for a shell",
		Long: `Prints a script for bash, zsh or fish that completes commands, flags, and the names of
clusters, nodes, topics and consumer groups. The names come from the controller; without a
controller, only commands and flags are completed.`,
		Example: `  source <(wiberctl completion bash)         # in ~/.bashrc
  source <(wiberctl completion zsh)          # in ~/.zshrc, after compinit
  wiberctl completion fish > ~/.config/fish/completions/wiberctl.fish`,
		Args:      arguments(1, 1, "specify a shell: bash, zsh or fish", "one shell at a time"),
		ValidArgs: []string{"bash", "zsh", "fish"},
		RunE: func(cmd *cobra.Command, args []string) error {
			root := cmd.Root()
			write, ok := map[string]func(io.Writer) error{
				"bash": func(w io.Writer) error { return root.GenBashCompletionV2(w, true) },
				"zsh":  root.GenZshCompletion,
				"fish": func(w io.Writer) error { return root.GenFishCompletion(w, true) },
			}[args[0]]
			if !ok {
				return usage(cmd, fmt.Errorf("shell %q is not supported: use bash, zsh or fish", args[0]))
			}
			return write(a.stdout)
		},
	}
}

// noFiles prevents the shell from adding file names.
const noFiles = cobra.ShellCompDirectiveNoFileComp

// oneOf returns a completion function that offers the given words.
func oneOf(words ...string) cobra.CompletionFunc { return cobra.FixedCompletions(words, noFiles) }

// complete sets the completion of a flag's value.
func complete(cmd *cobra.Command, flag string, c cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, c); err != nil {
		panic(err) // the command has no such flag
	}
}

// nodeFlag adds --node.
func (a *app) nodeFlag(cmd *cobra.Command, node *string, help string) {
	cmd.Flags().StringVar(node, "node", "", help)
	complete(cmd, "node", a.completeName(v1alpha1.KindNode))
}

// completeName returns a completion function that offers the names of all objects of kind r.
func (a *app) completeName(r resource) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return a.names(cmd, r), noFiles
	}
}

// completions sets the completion of the flags that all commands have.
func (a *app) completions(root *cobra.Command) {
	complete(root, config.Server, cobra.NoFileCompletions)
	complete(root, config.Cluster, a.completeName(v1alpha1.KindCluster))
	complete(root, config.Output, func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		known := strings.Fields(cmd.Annotations[outputsKey])
		if i := slices.Index(known, "jsonpath"); i >= 0 {
			known[i] = "jsonpath="
		}
		return known, noFiles | cobra.ShellCompDirectiveNoSpace
	})
}

// names returns the names of all objects of kind r. It returns nil if the controller does not
// respond in time.
func (a *app) names(cmd *cobra.Command, r resource) []string {
	if a.readSettings(cmd) != nil {
		return nil
	}
	parent := cmd.Context()
	if parent == nil {
		parent = context.Background()
	}
	ctx, cancel := context.WithTimeout(parent, completionTimeout)
	defer cancel()
	items, err := apiclient.List[json.RawMessage](ctx, a.controller(), r.plural(), nil)
	if err != nil {
		return nil
	}
	var names []string
	for _, item := range items {
		if meta, err := apiclient.MetaOf(item); err == nil {
			names = append(names, meta.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names) // nodes in different clusters may have the same name
}

// completeNode completes a node's name in any of the forms "n2", "node/n2" and "node n2".
func (a *app) completeNode(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 && !strings.Contains(typed, "/") {
		return a.names(cmd, v1alpha1.KindNode), noFiles
	}
	kind, _, _ := strings.Cut(append(args, typed)[0], "/")
	if r, err := resourceOf(kind); err != nil || r != v1alpha1.KindNode || len(args) > 1 {
		return nil, noFiles
	}
	return a.completeObjects()(cmd, args, typed)
}

// completeTopic completes the topic of pub, sub and history.
func (a *app) completeTopic(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, noFiles
	}
	return a.names(cmd, v1alpha1.KindTopic), noFiles
}

// completeObjects returns a completion function for arguments of the form "KIND NAME…" or
// "KIND/NAME…". The parameter kinds has the words to offer for KIND.
func (a *app) completeObjects(kinds ...string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		kind, _, slash := strings.Cut(typed, "/")
		prefix := kind + "/"
		if !slash {
			if len(args) == 0 {
				return kinds, noFiles
			}
			kind, prefix = args[0], ""
		}
		r, err := resourceOf(kind)
		if err != nil {
			return nil, noFiles
		}
		var names []string
		for _, name := range a.names(cmd, r) {
			if name = prefix + name; !slices.Contains(args, name) {
				names = append(names, name)
			}
		}
		return names, noFiles
	}
}

// completeObject returns a completion function for a single KIND/NAME. It first offers the given
// kinds, and after the slash it offers the names of the objects.
func (a *app) completeObject(kinds ...string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		if strings.Contains(typed, "/") {
			return a.completeObjects()(cmd, nil, typed)
		}
		var prefixes []string
		for _, kind := range kinds {
			prefixes = append(prefixes, kind+"/")
		}
		return prefixes, noFiles | cobra.ShellCompDirectiveNoSpace
	}
}
