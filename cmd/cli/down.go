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
	"github.com/wiber/wiber/controller"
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
data is kept, and the next "wiberctl up" continues with it. If the controller has exited, down
stops the nodes that it has left running.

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
		if found := a.findOrphans(ctx, s); found != nil && found.local() != nil && found.isOurs() {
			return a.downOrphans(ctx, s, found, query)
		}
		return none.Advise(`Nothing was stopped. If the controller uses another address, specify it with --server. If nodes are running without a controller, start one with "wiberctl controller" and try again.`)
	}
	if err != nil {
		return err
	}
	a.printDown(s, done, purge)
	if err := awaitEnd(ctx, s, done.Identity); err != nil {
		return err
	}
	fmt.Fprintln(a.stdout, "controller stopped")
	return nil
}

// downOrphans stops nodes whose controller is not running. It runs a controller in this process to
// do so, which records that the nodes were asked to exit.
func (a *app) downOrphans(ctx context.Context, s *apiclient.Client, found *orphans, query url.Values) error {
	fmt.Fprintf(a.stderr, "the controller at %s is not running; stopping the nodes of its state folder %s\n", s.Base, found.state)
	base, err := url.Parse(s.Base)
	if err != nil {
		return err
	}
	own := startController(controller.Options{State: found.state, Listen: base.Host, Clock: a.clock, Version: version()})
	done, err := stopOwn(s, own, query)
	if err != nil {
		return err
	}
	if left := a.findOrphans(ctx, s); left != nil && left.local() != nil {
		return fmt.Errorf("the running nodes do not belong to the state folder %s; run this command in the folder in which they were started", found.state)
	}
	done.Stopped = found.local() // the controller may not have adopted them yet when it got the request
	a.printDown(s, done, query.Has("purge"))
	return nil
}

// printDown prints the result of down, and forgets the controller.
func (a *app) printDown(s *apiclient.Client, done apiclient.Shutdown, purged bool) {
	a.forgetState(s)
	a.printStopped(done)
	if purged && len(done.Kept) == 0 {
		fmt.Fprintln(a.stdout, "data of all nodes deleted")
	}
}

// awaitEnd waits until the controller has exited. If the controller's process is on another
// machine, awaitEnd waits only until the controller no longer responds.
func awaitEnd(ctx context.Context, s *apiclient.Client, id proc.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, downTimeout)
	defer cancel()
	err := until(ctx, s.Clock, func() bool {
		who, err := s.Look(ctx)
		return err == nil && who != apiclient.Controller
	})
	if err != nil {
		return fmt.Errorf("the nodes have stopped, but the controller (%s) still responds after %s", id, downTimeout)
	}
	processes := proc.NewOS()
	defer processes.Close()
	process, err := processes.Find(id)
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
		return fmt.Errorf("the nodes have stopped, but the controller (%s) is still running after %s", id, downTimeout)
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
