package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
)

const (
	levelPath = "/v1/level"
	// raiseTimeout is longer than a node waits for the catalogue, so that its reason arrives.
	raiseTimeout = 15 * time.Second
)

func (a *app) rolloutCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rollout",
		Short: "Follow, pause, restart or undo a rollout; finish an upgrade",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return fmt.Errorf(`unknown command %q for "wiberctl rollout": use status, history, pause, resume, restart, undo or finish`, args[0])
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(append(a.revisionCommands(), a.finishCommand())...)
	return cmd
}

func (a *app) finishCommand() *cobra.Command {
	var without []string
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "finish",
		Short: "Raise the feature level after all nodes are upgraded",
		Long: `Raises the cluster's feature level to the highest one that its nodes support. Until then the
nodes keep the formats of the previous level, so each of them can go back to the previous program.

This cannot be undone: afterwards, older programs refuse the nodes' folders. It fails, and changes
nothing, if a node runs an older program or is not connected.`,
		Example: `  wiberctl rollout finish --dry-run
  wiberctl rollout finish
  wiberctl rollout finish --without n3`,
		Args: func(cmd *cobra.Command, args []string) error { return usage(cmd, noArguments(cmd, args)) },
		RunE: func(cmd *cobra.Command, _ []string) error {
			query := url.Values{"without": {strings.Join(without, ",")}, "dry-run": {strconv.FormatBool(dryRun)}}
			raised, err := a.raiseLevel(cmd.Context(), query)
			switch {
			case err != nil:
				return err
			case raised.Level == raised.Previous:
				fmt.Fprintf(a.stdout, "feature level %d unchanged: no node supports a higher one\n", raised.Level)
			case dryRun:
				fmt.Fprintf(a.stdout, "feature level raised from %d to %d (dry run)\n", raised.Previous, raised.Level)
			default:
				fmt.Fprintf(a.stdout, "feature level raised from %d to %d\n", raised.Previous, raised.Level)
			}
			return nil
		},
	}
	cmd.Flags().StringSliceVar(&without, "without", nil, "`nodes` that are down and need not be checked; they can only return with the new program")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only check whether the level can be raised")
	nodesFlag(cmd)
	return cmd
}

// raiseLevel sends the request to the first node that has feature levels and responds.
func (a *app) raiseLevel(ctx context.Context, query url.Values) (raised nodestatus.Raised, err error) {
	nodes, err := a.httpNodes(ctx)
	if err != nil {
		return raised, err
	}
	var errs []error
	for _, n := range nodes {
		s := a.nodeClient(n)
		if err := askLevel(ctx, s, helloTimeout, http.MethodGet, nil, new(nodestatus.Levels)); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", n.ID, err))
			continue
		}
		if err := askLevel(ctx, s, raiseTimeout, http.MethodPost, query, &raised); err != nil {
			if !errors.As(err, new(*apiclient.RefusedError)) {
				err = fmt.Errorf("%s: %w; the feature level may have been raised: try again", n.ID, err)
			}
			return raised, err
		}
		return raised, nil
	}
	return raised, fmt.Errorf("cannot raise the feature level: %w", joinFailures(errs))
}

// askLevel sends one request about the feature level to a node.
func askLevel(ctx context.Context, node *apiclient.Client, timeout time.Duration, method string, query url.Values, into any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errors.New("no response"))
	defer cancel()
	_, err := node.Read(ctx, method, levelPath, query, into)
	if apiclient.RefusalCode(err) == http.StatusNotFound {
		return errors.New("it supports only level 1 (restart its controller, if any, and then the node with the new program)")
	}
	if unreachable, ok := errors.AsType[*apiclient.UnreachableError](err); ok {
		return apiclient.RootCause(unreachable.Err)
	}
	return err
}

// httpNodes returns the nodes of --nodes, each with its address as id, or those of the controller.
func (a *app) httpNodes(ctx context.Context) (nodes []v1alpha1.NodeSpec, err error) {
	given, err := a.settings.Nodes()
	if err != nil || len(given) > 0 {
		return a.nodesAt(ctx, given), err
	}
	listed, err := a.listedNodes(ctx)
	for _, n := range listed {
		nodes = append(nodes, v1alpha1.NodeSpec{ID: n.Name, Host: n.Spec.Host, HTTPPort: n.Spec.HTTPPort})
	}
	return nodes, err
}

// readLevels reads the feature levels from the first node that reports them. Programs without that
// path support only level 1. The result is empty if no node responds.
func readLevels(ctx context.Context, s *apiclient.Client, nodes []v1alpha1.Node) (old nodestatus.Levels) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for i := range nodes {
		n := &nodes[i]
		if !servesReads(n) {
			continue
		}
		var levels nodestatus.Levels
		err := s.Get(ctx, "/nodes/"+url.PathEscape(n.Name)+levelPath, url.Values{"cluster": {n.Namespace}}, &levels)
		if err == nil {
			return levels
		}
		if apiclient.RefusalCode(err) == http.StatusNotFound {
			old.Level, old.Nodes = 1, append(old.Nodes, nodestatus.NodeLevel{Node: n.Name, Supported: 1})
		}
	}
	return old
}

// describeLevel returns the feature level, and what remains to be done if an upgrade is not
// finished.
func describeLevel(l nodestatus.Levels) string {
	highest := max(l.Level, int(topics.HighestLevel()))
	for _, n := range l.Nodes {
		highest = max(highest, n.Supported)
	}
	var older []string
	for _, n := range l.Nodes {
		if n.Supported != 0 && n.Supported < highest {
			older = append(older, n.Node)
		}
	}
	text := strconv.Itoa(l.Level)
	switch {
	case len(older) > 0:
		return fmt.Sprintf("%s; restart %s with the program that supports level %d", text, strings.Join(older, ", "), highest)
	case highest > l.Level && !slices.ContainsFunc(l.Nodes, func(n nodestatus.NodeLevel) bool { return n.Supported == 0 }):
		return fmt.Sprintf(`%s; all nodes support level %d: to raise it, run "wiberctl rollout finish"`, text, highest)
	}
	return text
}
