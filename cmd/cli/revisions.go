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

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// revisionCommands returns the commands of "wiberctl rollout" that the controller serves.
func (a *app) revisionCommands() []*cobra.Command {
	var to int64
	undo := a.changeRolloutCommand(apiserver.RolloutUndo, "rolled back", "Return to a previous revision", `Restores the settings and ports of the previous revision, and restarts the nodes that have others,
those that are not ready first. Until the feature level is raised, it also returns to that
revision's program. Nodes, hosts and permissions stay as they are.

It does not change your manifest: correct it before you apply it again.`, &to)
	undo.Flags().Int64Var(&to, "to-revision", 0, "the `revision` to return to; 0 is the previous one")
	undo.Example = "  wiberctl rollout undo\n  wiberctl rollout undo cluster/demo --to-revision=3"
	return []*cobra.Command{
		a.rolloutStatusCommand(),
		a.rolloutHistoryCommand(),
		a.changeRolloutCommand(apiserver.RolloutPause, "paused", "Pause rollouts", `Restarts no more nodes for a new revision until "wiberctl rollout resume". A node that exits is
still restarted, and gets the current revision.`, nil),
		a.changeRolloutCommand(apiserver.RolloutResume, "resumed", "Resume paused rollouts", "", nil),
		a.changeRolloutCommand(apiserver.RolloutRestart, "restarted", "Restart all nodes, one at a time", `Restarts the nodes one at a time, with the controller's program. To upgrade, install the new
wiberctl, restart the controller, and run this command. It returns at once; follow the rollout with
"wiberctl rollout status".`, nil),
		undo,
	}
}

// aboutCluster completes a command whose only argument is an optional cluster. run gets a client for
// that cluster, and the cluster's current state.
func (a *app) aboutCluster(cmd *cobra.Command, run func(context.Context, *apiclient.Client, *v1alpha1.Cluster) error) *cobra.Command {
	var name string
	cmd.Use += " [cluster/NAME]"
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		return usage(cmd, parsed(&name, parseCluster)(cmd, args))
	}
	cmd.ValidArgsFunction = a.completeObject("cluster")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if name != "" && a.cluster != "" && name != a.cluster {
			return usage(cmd, fmt.Errorf("cluster/%s contradicts --cluster %s", name, a.cluster))
		}
		s, cl := a.controller(), new(v1alpha1.Cluster)
		s.Cluster = cmp.Or(name, s.Cluster)
		if err := s.Get(cmd.Context(), apiserver.RolloutPath, nil, cl); err != nil {
			return explainNoRollouts(s, err)
		}
		s.Cluster = cl.Name
		return run(cmd.Context(), s, cl)
	}
	return cmd
}

// parseCluster returns the cluster in "cluster/demo", "cluster demo" or "demo", or "" if there is none.
func parseCluster(args []string) (string, error) {
	if len(args) == 0 {
		return "", nil
	}
	if _, err := resourceOf(args[0]); err != nil && len(args) == 1 && !strings.Contains(args[0], "/") {
		args = []string{"cluster", args[0]}
	}
	targets, err := parseTargets(args)
	switch {
	case err == nil && targets[0].resource == v1alpha1.KindNode:
		return "", errors.New(`a rollout concerns a whole cluster; "wiberctl restart NODE" restarts one node`)
	case err != nil || len(targets) > 1 || targets[0].resource != v1alpha1.KindCluster || len(targets[0].names) > 1:
		return "", fmt.Errorf("specify one cluster, as in cluster/demo, not %q", strings.Join(args, " "))
	}
	return cmp.Or(targets[0].names...), nil
}

// explainNoRollouts replaces the error of a controller that is too old to know the path.
func explainNoRollouts(s *apiclient.Client, err error) error {
	if apiclient.RefusalCode(err) != http.StatusNotFound || !strings.Contains(err.Error(), apiserver.RolloutPath) {
		return err
	}
	return fmt.Errorf("the controller at %s runs an older program, which has no rollouts; restart the controller with this one first", s.Base)
}

// changeRolloutCommand returns a command that changes the cluster, and prints that it was done.
// toRevision is nil unless the command has that flag.
func (a *app) changeRolloutCommand(command, done, short, long string, toRevision *int64) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{Use: command, Short: short, Long: long}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only check the command, and print the settings that it would change")
	return a.aboutCluster(cmd, func(ctx context.Context, s *apiclient.Client, before *v1alpha1.Cluster) error {
		query := url.Values{}
		if dryRun {
			query.Set("dryRun", "All")
		}
		if toRevision != nil {
			query.Set("to-revision", strconv.FormatInt(*toRevision, 10))
		}
		response, err := s.Do(ctx, http.MethodPost, apiserver.RolloutPath+"/"+command, query, nil)
		if err != nil {
			return err
		}
		var after v1alpha1.Cluster
		if err := json.Unmarshal(response.Body, &after); err != nil {
			return fmt.Errorf("read the response from %s: %w", s.Base, err)
		}
		a.warn(response.Warnings())
		switch {
		case response.Result() == "unchanged" && toRevision != nil:
			fmt.Fprintf(a.stdout, "%s skipped rollback (it already has revision %d)\n", nameOf(before), *toRevision)
		case dryRun:
			fmt.Fprintf(a.stdout, "%s %s (server dry run)\n", nameOf(before), done)
			printChanges(a.stdout, manifests.Changes(written{Spec: before.Spec}, written{Spec: after.Spec}))
		default:
			fmt.Fprintf(a.stdout, "%s %s\n", nameOf(before), done)
		}
		return nil
	})
}

func (a *app) rolloutHistoryCommand() *cobra.Command {
	var number int64
	cmd := &cobra.Command{
		Use:   "history",
		Short: "List the last ten revisions",
		Long: `Lists the cluster's revisions; the last one is current. A revision is the settings that need a
restart, and the time of the last "rollout restart". PROGRAM tells builds with the same version apart.`,
		Example:     "  wiberctl rollout history\n  wiberctl rollout history cluster/demo --revision=2",
		Annotations: map[string]string{outputsKey: "json yaml"},
	}
	cmd.Flags().Int64Var(&number, "revision", 0, "print this `revision` with its settings")
	return a.aboutCluster(cmd, func(ctx context.Context, s *apiclient.Client, _ *v1alpha1.Cluster) error {
		var list v1alpha1.RevisionList
		if err := s.Get(ctx, apiserver.RolloutPath+"/history", nil, &list); err != nil {
			return err
		}
		var value any = list
		if number != 0 {
			i := slices.IndexFunc(list.Items, func(r v1alpha1.Revision) bool { return r.Number == number })
			if i < 0 {
				return fmt.Errorf("unable to find revision %d in the history", number)
			}
			value = list.Items[i]
		}
		switch {
		case a.output == "json":
			return printJSON(a.stdout, value)
		case a.output == "yaml" || number != 0:
			return manifests.EncodeYAML(a.stdout, value)
		}
		t := newTable("REVISION", "AGE", "VERSION", "PROGRAM", "CHANGE-CAUSE")
		for _, r := range list.Items {
			t.add(strconv.FormatInt(r.Number, 10), age(r.CreationTimestamp.Time, a.clock.Now()), r.Version, r.Program, oneLine(r.Cause))
		}
		return a.printTable(t)
	})
}

func (a *app) rolloutStatusCommand() *cobra.Command {
	var watch bool
	var timeout time.Duration
	var revision int64
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Follow a rollout until it is complete",
		Long: `Prints the progress of the current rollout, and returns when every node has the revision and is
ready. Exits with status 1 if the rollout stops, which it does when a node cannot run with the
revision, or after a minute without progress.`,
		Example: "  wiberctl rollout status\n  wiberctl rollout status cluster/demo --timeout=5m",
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", true, "wait until the rollout is complete")
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "how long to wait; 0 waits forever")
	cmd.Flags().Int64Var(&revision, "revision", 0, "fail if the cluster has another `revision`; 0 follows the latest")
	return a.aboutCluster(cmd, func(ctx context.Context, s *apiclient.Client, cl *v1alpha1.Cluster) error {
		ctx, stop := a.readContext(ctx)
		defer stop()
		if timeout <= 0 {
			timeout = waitForever
		}
		w := &waiter{app: a, server: s, deadline: a.clock.Mono() + timeout}
		for printed := ""; ; {
			line, complete, err := rolloutLine(cl, revision)
			if err != nil {
				return err
			}
			if line != printed && (cl.Status.ObservedGeneration >= cl.Generation || !watch) {
				fmt.Fprintln(a.stdout, line)
				printed = line
			}
			if complete || !watch {
				return nil
			}
			if more, err := w.pause(ctx); !more {
				return cmp.Or(err, errors.New("timed out waiting for the condition"))
			}
			if err := w.refresh(ctx, cl); err != nil {
				return err
			}
		}
	})
}

// refresh reads a cluster again. It leaves cl as it is while the controller does not respond.
func (w *waiter) refresh(ctx context.Context, cl *v1alpha1.Cluster) error {
	object, err := w.look(ctx, v1alpha1.KindCluster, cl.Name)
	switch {
	case ctx.Err() != nil:
		return errInterrupted
	case errors.As(err, new(*apiclient.UnreachableError)), apiclient.RefusalCode(err) == http.StatusServiceUnavailable:
		if !w.lost {
			fmt.Fprintf(w.app.stderr, "the controller at %s does not respond; retrying\n", w.server.Base)
		}
		w.lost = true
		return nil
	case err != nil:
		return err
	case object == nil:
		return fmt.Errorf("cluster %q has been deleted", cl.Name)
	}
	w.lost, *cl = false, v1alpha1.Cluster{}
	return json.Unmarshal(object, cl)
}

// rolloutLine describes the progress of a cluster's rollout. It returns an error if the rollout has
// stopped, or if revision is neither 0 nor the current one.
func rolloutLine(cl *v1alpha1.Cluster, revision int64) (line string, complete bool, err error) {
	r := cl.Status.Rollout
	switch {
	case cl.Status.ObservedGeneration < cl.Generation || r.Phase == "":
		return "Waiting for the cluster's spec to be observed...", false, nil
	case revision != 0 && revision != r.Revision:
		return "", false, fmt.Errorf("desired revision (%d) is different from the running revision (%d)", revision, r.Revision)
	case r.Phase == v1alpha1.RolloutComplete:
		return fmt.Sprintf("cluster %q successfully rolled out", cl.Name), true, nil
	case r.Phase == v1alpha1.RolloutStopped:
		return "", false, fmt.Errorf("the rollout of cluster %q has stopped with %d of %d nodes updated: %s", cl.Name, r.Updated, r.Total, oneLine(r.Message))
	}
	return fmt.Sprintf("Waiting for cluster %q rollout to finish: %d of %d nodes updated; %s", cl.Name, r.Updated, r.Total, oneLine(r.Message)), false, nil
}
