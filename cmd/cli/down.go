package cli

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller/proc"
)

// downTimeout is how long the controller may take to exit after it has answered the shutdown
// request.
const downTimeout = 30 * time.Second

// downCommand stops all nodes and the controller.
func (a *app) downCommand() *cobra.Command {
	var purge bool
	cmd := &cobra.Command{
		Use:   "down",
		Short: "Stop all nodes and the controller",
		Long: `Drains and stops all nodes, then the controller, and returns when they have exited. The
data is kept, and the next "wiberctl up" continues with it.

Nodes on other machines keep running. To stop them too, run down on each machine.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.down(cmd.Context(), purge)
		},
	}
	cmd.Flags().BoolVar(&purge, "purge-data", false, "also delete the nodes' data folders, with all messages")
	return cmd
}

func (a *app) down(ctx context.Context, purge bool) error {
	s := a.controller()
	query := url.Values{}
	if purge {
		query.Set("purge", "true")
	}
	if a.cluster != "" {
		// down always stops all clusters, so --cluster is a mistake. Pass it on anyway: the
		// controller then refuses the request with an explanation.
		query.Set("cluster", a.cluster)
	}
	done, err := s.Shutdown(ctx, query)
	var none *apiclient.UnreachableError
	if errors.As(err, &none) && errors.Is(err, syscall.ECONNREFUSED) {
		return none.Advise(`Nothing was stopped. If the controller uses another address, specify it with --server. If nodes are running without a controller, start one with "wiberctl controller" and try again.`)
	}
	if err != nil {
		return err
	}
	a.printStopped(done)
	if purge && len(done.Kept) == 0 {
		fmt.Fprintln(a.stdout, "data of all nodes deleted")
	}
	if err := awaitEnd(ctx, s, done.Identity); err != nil {
		return err
	}
	fmt.Fprintln(a.stdout, "controller stopped")
	return nil
}

// awaitEnd waits until the controller has exited. If the controller's process is on another
// machine, awaitEnd waits only until the controller no longer responds.
func awaitEnd(ctx context.Context, s *apiclient.Client, controller proc.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, downTimeout)
	defer cancel()
	err := until(ctx, s.Clock, func() bool {
		who, err := s.Look(ctx)
		return err == nil && who != apiclient.Controller
	})
	if err != nil {
		return fmt.Errorf("the nodes have stopped, but the controller (%s) still responds after %s", controller, downTimeout)
	}
	processes := proc.NewOS()
	defer processes.Close()
	process, err := processes.Find(controller)
	if errors.Is(err, proc.ErrGone) {
		return nil
	}
	if err != nil {
		return err
	}
	select {
	case <-process.Done():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the nodes have stopped, but the controller (%s) is still running after %s", controller, downTimeout)
	}
}

// printStopped prints the result of a shutdown: the nodes that were stopped, the nodes that keep
// running on other machines, and the warnings. The names in done.Stopped have the form
// CLUSTER/NODE, and only NODE is printed.
func (a *app) printStopped(done apiclient.Shutdown) {
	for _, name := range done.Stopped {
		fmt.Fprintf(a.stdout, "node/%s stopped\n", path.Base(name))
	}
	for _, n := range done.Elsewhere {
		fmt.Fprintf(a.stdout, "node/%s keeps running on %s\n", n.ID, n.Host)
	}
	a.warn(append(done.Kept, done.Warnings...))
}
