package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/migrate"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/wire"
)

// migrateOptions are the flags of migrate.
type migrateOptions struct {
	migrate.Options
	dryRun string
}

// migrateCommand copies the topics of a data root of release 21388d6d.
func (a *app) migrateCommand() *cobra.Command {
	var o migrateOptions
	cmd := &cobra.Command{
		Use:   "migrate DIR [TOPIC…]",
		Short: "Copy topics from the data of release 21388d6d",
		Long: `Copies all topics, or those that you list, from a data root of release 21388d6d, whose node
folders contain meta.db. Stop the old cluster first. DIR is only read, and is checked
completely before anything is created.

If there is no cluster, migrate starts a controller in the background and creates a cluster
with the settings of the old one. Otherwise it uses the cluster that exists, and none of the
topics may exist in it.

Topics keep their settings and annotations. Messages keep their partitions, offsets, times,
keys, ids and headers. The topics . and .. are renamed to _. and _..

DIR must have the folders of a majority of the nodes; copy those of other machines into it.
What is damaged in one of them is read from another.

If the migration is interrupted, run the same command again: it continues.`,
		Example: `  mv .data .data.old && wiberctl migrate .data.old
  wiberctl migrate /srv/wiber.old --data-root /srv/wiber
  wiberctl migrate --dry-run=client .data`,
		Args:        arguments(1, 1<<30, "specify the old data root: migrate DIR", ""),
		Annotations: map[string]string{outputsKey: "json"},
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return nil, cobra.ShellCompDirectiveFilterDirs
			}
			return nil, noFiles
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			patterns, err := topicPatterns(args[1:])
			if err = cmp.Or(err, checkDryRun(o.dryRun)); err != nil {
				return usage(cmd, err)
			}
			return a.migrate(cmd.Context(), args[0], patterns, o)
		},
	}
	cmd.Flags().String(config.DataRoot, "", "the `folder` for the data of the new cluster, if migrate creates one (default "+v1alpha1.DefaultDataRoot+")")
	cmd.Flags().BoolVar(&o.AllowDataLoss, "allow-data-loss", false, "copy what can be read, even if acknowledged messages may be missing")
	dryRunFlag(cmd, &o.dryRun, "client only reads and checks DIR; server also checks that the topics can be created in a running cluster")
	nodesFlag(cmd)
	return cmd
}

func (a *app) migrate(ctx context.Context, dir string, patterns []wire.TopicSelector, o migrateOptions) error {
	start := a.clock.Mono()
	dir, err := inputPath(dir)
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return err
	}
	source, err := migrate.Open(ctx, dir, o.Options)
	if err != nil {
		return err
	}
	defer source.Close()
	a.warn(source.Warnings)
	topics, err := selectTopics(source.Topics, func(t *backup.Topic) string { return t.Object.Name }, patterns)
	if err == nil && o.dryRun == "none" {
		err = a.ensureCluster(ctx, dir, source)
	}
	if err != nil {
		return err
	}
	sum, err := a.restoreTopics(ctx, &backup.Info{ID: source.ID}, topics, source.Messages(ctx), o.dryRun)
	if name, ok := errors.AsType[topicExistsError](err); ok {
		return fmt.Errorf("topic %s already exists: if an earlier run has migrated it, it is complete; otherwise delete it, or list the other topics", string(name))
	}
	if err != nil {
		return err
	}
	sum.Messages = 0 // count those of an interrupted run too
	for i := range topics {
		sum.Messages += int(topics[i].Messages())
	}
	sum.Seconds = (a.clock.Mono() - start).Seconds()
	return sum.print(a.stdout, doneOrChecked("migrated", o.dryRun), a.output)
}

// ensureCluster creates a cluster like the one in source, unless there is a cluster already.
func (a *app) ensureCluster(ctx context.Context, dir string, source *migrate.Source) error {
	if nodes, err := a.settings.Nodes(); len(nodes) > 0 || err != nil {
		return err
	}
	s := a.controller()
	who, err := s.Look(ctx)
	if err = cmp.Or(err, checkPort(s, who)); err != nil {
		return err
	}
	if who != apiclient.Controller {
		if err := a.startForMigration(ctx, s, dir); err != nil {
			return err
		}
	}
	clusters, err := apiclient.List[v1alpha1.Cluster](ctx, s, "clusters", nil)
	if err != nil {
		return err
	}
	if len(clusters) == 0 {
		return a.createLike(ctx, s, dir, source)
	}
	if len(clusters) > 1 { // the next request uses the default one, or asks for --cluster
		return nil
	}
	cl := &clusters[0]
	if root, _ := a.settings.DataRoot(); root != "" {
		if root, _ = filepath.Abs(root); dataroot.Resolve(root) != cl.Spec.DataRoot {
			return fmt.Errorf("cluster %s exists and has its data in %s, not in %s; to copy the topics to it, omit --data-root", cl.Name, cl.Spec.DataRoot, root)
		}
	}
	for _, n := range cl.Spec.Nodes {
		if err := dataroot.CheckNode(filepath.Join(cl.Spec.DataRoot, n.ID)); err != nil {
			return errors.New(err.Error()) // without the exit status of a node
		}
	}
	// An interrupted migration may have created the cluster a moment ago.
	return a.awaitQuorum(ctx, s, cl.Name)
}

// startForMigration starts a controller, unless its state folder would be in the old data root.
func (a *app) startForMigration(ctx context.Context, s *apiclient.Client, dir string) error {
	state, err := a.stateFolder()
	if err = cmp.Or(err, checkOutside(dir, state, "the controller's state")); err != nil {
		return err
	}
	return a.ensureController(ctx, s)
}

// createLike creates a cluster with the settings of the one in source.
func (a *app) createLike(ctx context.Context, s *apiclient.Client, dir string, source *migrate.Source) error {
	cl, err := source.Cluster()
	if err != nil || cl == nil {
		why := cmp.Or(err, fmt.Errorf("%s does not have the old controller's state", dir))
		return fmt.Errorf(`there is no cluster to copy the topics to, and the settings of the old one are unknown: %w; create one with "wiberctl up -d" or "wiberctl up -d -f FILE", and run the same command again`, why)
	}
	root, err := a.settings.DataRoot()
	if err != nil {
		return err
	}
	cl.Spec.DataRoot = cmp.Or(root, v1alpha1.DefaultDataRoot)
	documents, err := prepare([]manifests.Document{{Object: cl}})
	if err = cmp.Or(err, checkOutside(dir, cl.Spec.DataRoot, "the new cluster's data")); err != nil {
		return err
	}
	answer, err := s.Put(ctx, documents[0].Object, nil)
	if err != nil {
		return err
	}
	a.warn(answer.Warnings())
	fmt.Fprintf(a.stderr, "%s created with the settings of the old cluster, data in %s\n", nameOf(cl), cl.Spec.DataRoot)
	return a.awaitQuorum(ctx, s, cl.Name)
}

// awaitQuorum waits until a cluster accepts topics and messages.
func (a *app) awaitQuorum(ctx context.Context, s *apiclient.Client, name string) error {
	limited, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	err := until(limited, a.clock, func() bool {
		var cl v1alpha1.Cluster
		return s.Get(limited, apiclient.Path+"clusters/"+name, nil, &cl) == nil && v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterQuorumAvailable)
	})
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf(`cluster %s has no quorum after %v: see "wiberctl status", and then run the same command again`, name, readyTimeout)
	}
	return err
}

// checkOutside returns an error if path, the folder for what, is in the old data root dir.
func checkOutside(dir, path, what string) error {
	if rel, err := filepath.Rel(dataroot.Resolve(dir), dataroot.Resolve(path)); err == nil && filepath.IsLocal(rel) {
		return fmt.Errorf("%s would be written to %s, but the old data root is never changed; move it aside: %s", what, path, dataroot.MigrateCommand(dir))
	}
	return nil
}
