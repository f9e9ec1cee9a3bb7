package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// deleteOptions are the flags of delete.
type deleteOptions struct {
	files          []string
	dryRun         string
	all            bool
	purge          bool
	allowDataLoss  bool
	ignoreNotFound bool
}

// deleteCommand deletes clusters, topics, consumer groups and faults.
func (a *app) deleteCommand() *cobra.Command {
	var o deleteOptions
	cmd := &cobra.Command{
		Use:   "delete -f FILE|FOLDER|- | KIND NAME…",
		Short: "Delete clusters, topics, consumer groups and faults",
		Long: `Deletes clusters and topics, by name or as listed in files, and returns when they are
deleted. Faults are deleted first, then topics. -l selects clusters or faults by their labels.
The kind may be left out for a single name that no other object has.

Deleting a cluster drains and stops its nodes but keeps their data, which is used again
if you apply the same cluster later. --purge-data also deletes the data, but keeps and
lists files that do not belong to the cluster. A cluster on several machines is deleted on
all of them; a machine that is down follows when it is back.

Deleting a topic deletes its messages. It therefore needs the deletionPolicy Delete or
--allow-data-loss.

Deleting a consumer group deletes its committed offsets. Stop its consumers first.

Deleting a fault heals it.`,
		Example: `  wiberctl delete topic orders --allow-data-loss
  wiberctl delete group billing
  wiberctl delete faults --all
  wiberctl delete cluster/demo
  wiberctl delete clusters -l stage=test --dry-run
  wiberctl delete -f cluster.yaml --purge-data`,
		ValidArgsFunction: a.completeObjects("cluster", "topic", "group", "fault"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.all {
				if err := cmp.Or(checkDryRun(o.dryRun), o.checkAll(cmd, args)); err != nil {
					return usage(cmd, err)
				}
				return a.deleteAllFaults(cmd.Context(), o.dryRun)
			}
			documents, err := a.toDelete(cmd, o.files, args)
			if documents == nil || err != nil {
				return err
			}
			if err := cmp.Or(checkDryRun(o.dryRun), o.check(documents)); err != nil {
				return usage(cmd, err)
			}
			return a.delete(cmd.Context(), o, documents)
		},
	}
	filesFlag(cmd, &o.files, ", with the objects to delete")
	flags := cmd.Flags()
	flags.BoolVar(&o.all, "all", false, "delete all faults of the cluster")
	flags.BoolVar(&o.purge, "purge-data", false, "also delete the data folders of the cluster's nodes, with all messages")
	flags.BoolVar(&o.allowDataLoss, "allow-data-loss", false, "delete a topic and its messages even if its deletionPolicy is Retain")
	flags.BoolVar(&o.ignoreNotFound, "ignore-not-found", false, "ignore objects that do not exist")
	selectorFlag(cmd)
	dryRunFlag(cmd, &o.dryRun, "client only lists the objects; server also checks that they can be deleted")
	return cmd
}

// checkAll returns an error unless --all is used for faults, and nothing else selects objects.
func (o *deleteOptions) checkAll(cmd *cobra.Command, args []string) error {
	if r, _ := resourceOf(strings.Join(args, " ")); r != v1alpha1.KindFault || len(o.files) > 0 || cmd.Flags().Changed("selector") {
		return errors.New(`--all can only be used as in "wiberctl delete faults --all", without names, -f or --selector`)
	}
	return o.check(nil)
}

// toDelete returns a document for each object that the command line selects, or nil if there is none.
func (a *app) toDelete(cmd *cobra.Command, files, args []string) ([]manifests.Document, error) {
	ctx, s := cmd.Context(), a.controller()
	switch {
	case len(files) > 0 && len(args) > 0:
		return nil, usage(cmd, errors.New("specify what to delete with -f or by name, not both"))
	case len(files) > 0 && cmd.Flags().Changed("selector"):
		return nil, usage(cmd, errors.New("specify what to delete with -f or --selector, not both"))
	case len(files) > 0:
		return a.documents(ctx, "delete", files)
	}
	var targets []target
	if err := withSelector(&targets, parseToChange)(cmd, args); err != nil {
		return nil, usage(cmd, err)
	}
	for _, t := range targets {
		switch {
		case t.selector != nil && t.resource != v1alpha1.KindCluster && t.resource != v1alpha1.KindFault:
			// Topics and groups have no labels, so a selector such as !keep would match all of them.
			return nil, usage(cmd, fmt.Errorf("--selector can only be used to delete clusters and faults, not %s", t.resource.plural()))
		case t.selector == nil && len(t.names) == 0 && t.resource == v1alpha1.KindFault:
			return nil, usage(cmd, errors.New("specify which faults to delete: fault NAME, or --all"))
		case t.selector == nil && len(t.names) == 0:
			return nil, usage(cmd, fmt.Errorf("specify which %s to delete: %s NAME", t.resource.plural(), t.resource.singular()))
		}
	}
	targets, err := findKinds(ctx, s, targets, toChange)
	if err != nil {
		return nil, err
	}
	var all []manifests.Document
	for _, t := range targets {
		if t.selector != nil {
			if t.names, err = findNames(ctx, s, t); err != nil {
				return nil, err
			}
		}
		for _, name := range t.names {
			all = append(all, manifests.Document{Object: refer(t.resource, name)})
		}
	}
	if all == nil {
		fmt.Fprintln(a.stderr, "No resources found.")
	}
	return all, nil
}

// check returns an error if an object cannot be deleted or a flag has no effect. It also sorts
// documents so that faults come first, because they may prevent the rest, and clusters last.
func (o *deleteOptions) check(documents []manifests.Document) error {
	clusters, topics := 0, 0
	for _, d := range documents {
		switch d.Object.Type().Kind {
		case v1alpha1.KindCluster:
			clusters++
		case v1alpha1.KindTopic:
			topics++
		case v1alpha1.KindGroup, v1alpha1.KindFault:
		case v1alpha1.KindNode:
			return fmt.Errorf(`a node is part of its cluster and cannot be deleted separately; to keep it stopped, run "wiberctl stop %s"`, d.Object.Meta().Name)
		default:
			return errors.New("events cannot be deleted; old events are removed automatically")
		}
	}
	switch {
	case o.purge && clusters == 0:
		return errors.New("--purge-data can only be used to delete clusters")
	case o.allowDataLoss && topics == 0:
		return errors.New("--allow-data-loss can only be used to delete topics")
	}
	slices.SortStableFunc(documents, func(x, y manifests.Document) int {
		order := []string{v1alpha1.KindFault, v1alpha1.KindTopic, v1alpha1.KindGroup, v1alpha1.KindCluster}
		return slices.Index(order, x.Object.Type().Kind) - slices.Index(order, y.Object.Type().Kind)
	})
	return nil
}

func (a *app) printDeleted(r resource, name, dryRun string) {
	fmt.Fprintf(a.stdout, "%s.%s %q deleted%s\n", r.singular(), v1alpha1.Group, name, dryRunSuffix(dryRun))
}

// delete deletes the objects in order. If the controller refuses to delete one, it continues with
// the next.
func (a *app) delete(ctx context.Context, o deleteOptions, documents []manifests.Document) error {
	s := a.controller()
	for _, d := range documents {
		r, meta := resource(d.Object.Type().Kind), d.Object.Meta()
		query := url.Values{}
		switch {
		case r == v1alpha1.KindCluster && o.purge:
			query.Set("purge-data", "true")
		case r == v1alpha1.KindTopic && o.allowDataLoss:
			query.Set("allow-data-loss", "true")
		}
		if o.dryRun == "server" {
			query.Set("dryRun", "All")
		}
		var answer apiclient.Response
		var err error
		if o.dryRun != "client" {
			answer, err = s.Delete(ctx, d.Object, query)
		}
		a.warn(answer.Warnings())
		code := apiclient.RefusalCode(err)
		switch {
		case err == nil:
			a.printDeleted(r, meta.Name, o.dryRun)
		case code == 0:
			return err
		case code == http.StatusNotFound && o.ignoreNotFound:
		case code == http.StatusNotFound && r == v1alpha1.KindFault && len(o.files) > 0: // it removes itself
			fmt.Fprintf(a.stderr, "fault %q is not active\n", meta.Name)
		case code == http.StatusConflict && slices.Contains(clusterNames(documents), meta.Namespace):
			fate := "is kept with the data of its cluster"
			if o.purge {
				fate = "is deleted with the data of its cluster"
			}
			fmt.Fprintf(a.stderr, "topic %q %s\n", meta.Name, fate)
		default:
			a.fail(err)
			if code == http.StatusConflict && r == v1alpha1.KindTopic && !o.allowDataLoss {
				fmt.Fprintln(a.stderr, "Use --allow-data-loss to delete the topic and its messages.")
			}
		}
	}
	return a.failure()
}
