package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/scratch"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// runOptions are the flags of run.
type runOptions struct {
	replicas   int
	files, env []string
	keep       string
}

// runCommand runs a command with a temporary cluster.
func (a *app) runCommand() *cobra.Command {
	var o runOptions
	cmd := &cobra.Command{
		Use:   "run [flags] -- COMMAND [ARGUMENT…]",
		Short: "Run a command with a temporary cluster",
		Long: `Starts a temporary cluster on free ports, applies the files, and runs the command. When the
command exits or is killed, the cluster and its data are removed. Faults are allowed.

The command gets the variables KAFKA_BOOTSTRAP_SERVERS, WIBER_NODES, WIBER_SERVER and
WIBER_CONFIG, and has wiberctl in its PATH. Your own WIBER_* variables and settings file are
not used. A Cluster in the files provides the settings, but not the addresses or the data root.

The exit status is that of the command. It is 125 if the cluster does not start, 126 if the
command cannot be run, and 127 if it is not found.`,
		Example: `  wiberctl run -- pytest
  wiberctl run --replicas 3 -f topics.yaml --env SPRING_KAFKA_BOOTSTRAP_SERVERS -- mvn test
  wiberctl run --replicas 3 -- bash`,
		Annotations: map[string]string{errorStatusKey: "125"},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkRun(cmd, o, args); err != nil {
				return usage(cmd, err)
			}
			return a.run(cmd.Context(), o, args)
		},
	}
	flags := cmd.Flags()
	flags.SetInterspersed(false) // flags after the command's name belong to the command
	flags.IntVar(&o.replicas, "replicas", 0, "the `number` of nodes (default: 1, or as many as a Cluster in the files has)")
	filesFlag(cmd, &o.files, ", to apply first")
	flags.StringArrayVar(&o.env, "env", nil, "also set the variable of this `name` to the addresses for Kafka clients; may be repeated")
	flags.StringVar(&o.keep, "keep", "", "keep the logs and the data in this new or empty `folder`")
	complete(cmd, "replicas", cobra.NoFileCompletions)
	complete(cmd, "env", cobra.NoFileCompletions)
	return cmd
}

func checkRun(cmd *cobra.Command, o runOptions, args []string) error {
	flags := cmd.Flags()
	switch {
	case len(args) == 0:
		return errors.New("specify a command: wiberctl run -- COMMAND")
	case flags.Changed("replicas") && (o.replicas < 1 || o.replicas > v1alpha1.MaxNodes):
		return fmt.Errorf("--replicas %d: expected a number from 1 to %d", o.replicas, v1alpha1.MaxNodes)
	case flags.Changed("keep") && o.keep == "":
		return errors.New("--keep is empty; specify a folder")
	}
	for _, name := range []string{config.Server, config.Cluster, config.KeyFile, config.CAFile} {
		if flags.Changed(name) {
			return fmt.Errorf("--%s cannot be used, because run starts its own cluster", name)
		}
	}
	for _, name := range o.env {
		if name == "" || strings.Contains(name, "=") {
			return fmt.Errorf("--env %q: expected only a name, such as SPRING_KAFKA_BOOTSTRAP_SERVERS", name)
		}
		if name == "PATH" || strings.HasPrefix(name, "WIBER_") {
			return fmt.Errorf("--env %s: this name is reserved; choose another one", name)
		}
	}
	return nil
}

// run starts a cluster and replaces this process with the command. It returns only after an error.
func (a *app) run(ctx context.Context, o runOptions, command []string) error {
	// This process has nothing to clean up, so signals end it as they will end the command. Those that
	// were ignored when it started are ignored again, also by the command.
	signal.Reset(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	file, err := scratch.FindCommand(command[0], os.Getenv("PATH"))
	if err != nil {
		return err
	}
	options := scratch.Options{Replicas: o.replicas, Clock: a.clock}
	if options.Keep, err = config.Path(o.keep); err != nil {
		return fmt.Errorf("--keep: %w", err)
	}
	var documents []manifests.Document
	if len(o.files) > 0 {
		if documents, err = a.documents(ctx, "apply", o.files); err != nil {
			return err
		}
	}
	if options.Cluster, documents, err = splitCluster(documents); err != nil {
		return err
	}
	c, err := scratch.Start(ctx, options)
	if err != nil {
		return err
	}
	for _, d := range documents {
		answer, err := c.API.Put(ctx, d.Object, nil)
		if err != nil {
			return errors.Join(fmt.Errorf("%s:%d: %w", d.File, d.Line, err), c.Stop())
		}
		a.warn(answer.Warnings())
	}
	err = proc.Exec(file, command, c.Environ(os.Environ(), o.env))
	return errors.Join(&scratch.CommandError{Name: command[0], Err: err}, c.Stop())
}

// splitCluster separates the cluster in prepared documents from its objects. If there is none, it
// returns a default cluster with the name that the objects expect.
func splitCluster(documents []manifests.Document) (c *v1alpha1.Cluster, others []manifests.Document, err error) {
	name := ""
	for _, d := range documents {
		named := d.Object.Meta().Namespace
		cluster, isCluster := d.Object.(*v1alpha1.Cluster)
		if isCluster {
			c, named = cluster, cluster.Name
		} else {
			others = append(others, d)
		}
		if name = cmp.Or(name, named); named != "" && named != name {
			return nil, nil, fmt.Errorf("%s:%d: the files name the clusters %s and %s, but run starts only one", d.File, d.Line, name, named)
		}
	}
	if c == nil {
		c = scratch.DefaultCluster()
		c.Name = cmp.Or(name, c.Name)
	}
	return c, others, nil
}

// scratchFlag adds the hidden flag with which package scratch starts controllers and nodes.
func scratchFlag(cmd *cobra.Command, value *string) {
	cmd.Flags().StringVar(value, scratch.Flag, "", "internal to run and verify")
	cmd.Flags().Lookup(scratch.Flag).Hidden = true
	complete(cmd, scratch.Flag, cobra.NoFileCompletions)
}
