package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// nodeAction is a command that changes the state of one node: kill, restart, start or stop.
type nodeAction struct {
	done  string // what to print after success, such as "stopped"; the function query may change it
	query func() (url.Values, error)
	// confirm, if not nil, is called before the action, which is not taken if it returns an error.
	confirm func(ctx context.Context, name string) error
	// warn, if not nil, is called after the action has succeeded. Its arguments are the node's name
	// and the list of nodes from the controller's response. It returns a warning to print, or "".
	warn func(name string, nodes []apiserver.NodeState) string
}

// actionCommand sets up cmd to ask the controller for the action, and returns cmd. The command's
// name is also the action's name in the controller's API. The controller responds when the change
// is complete.
func (a *app) actionCommand(cmd *cobra.Command, action *nodeAction) *cobra.Command {
	var name string
	cmd.Args, cmd.ValidArgsFunction = parsed(&name, parseNode), a.completeNode
	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		var query url.Values
		if action.query != nil {
			if query, err = action.query(); err != nil {
				return usage(cmd, err)
			}
		}
		if action.confirm != nil {
			if err := action.confirm(cmd.Context(), name); err != nil {
				return err
			}
		}
		s := a.controller()
		stop := a.explainWait(cmd.Context(), s, name)
		nodes, warnings, err := s.Act(cmd.Context(), name, cmd.Name(), query)
		stop()
		if err != nil {
			return err
		}
		if action.warn != nil {
			if text := action.warn(name, nodes); text != "" {
				warnings = append(warnings, text)
			}
		}
		a.warn(warnings)
		fmt.Fprintf(a.stdout, "node/%s %s\n", name, action.done)
		return nil
	}
	return cmd
}

// explainWaitEvery is how often explainWait checks the node.
const explainWaitEvery = time.Second

// explainWait tells the user why the named node has not stopped yet. A draining node keeps running
// while the cluster needs it for a majority. explainWait prints which other nodes it is waiting
// for, and prints again whenever that changes. explainWait runs in the background until stop is
// called.
func (a *app) explainWait(ctx context.Context, s *apiclient.Client, name string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		printed := ""
		for pause(ctx, a.clock, explainWaitEvery) == nil {
			var n v1alpha1.Node
			err := s.Get(ctx, apiclient.Path+"nodes/"+url.PathEscape(name), nil, &n)
			if why := n.Status.Reason; err == nil && n.Status.Phase == v1alpha1.NodeDraining && why != "" && why != printed {
				printed = why
				fmt.Fprintf(a.stderr, "node/%s keeps running to preserve the majority: %s\n", name, why)
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// stopCommand stops a node.
func (a *app) stopCommand() *cobra.Command {
	var force bool
	var listed []v1alpha1.Node
	warn := func(_ string, nodes []apiserver.NodeState) string { return warnOfQuorum(nodes, listed) }
	cmd := a.actionCommand(&cobra.Command{
		Use:   "stop NODE",
		Short: "Stop a node and keep it stopped",
		Long: `Stops a node, sets stopped: true for it in the cluster's spec, and returns when its process
has exited. The node stays stopped until you start it.

While other nodes are down that should be running, stop is refused if the cluster would
lose its majority, unless you use --force. Otherwise, if the majority needs the node, stop
warns first, and on a terminal it asks. --yes and --force skip the question.`,
		Example: `  wiberctl stop n2
  wiberctl stop node/n2 --cluster demo
  wiberctl stop n1 --force           # even if it interrupts publishing`,
	}, &nodeAction{done: "stopped", query: forced(&force), warn: warn, confirm: func(ctx context.Context, name string) error {
		limited, cancel := context.WithTimeout(ctx, majorityTimeout)
		defer cancel()
		listed, _ = apiclient.List[v1alpha1.Node](limited, a.controller(), "nodes", nil) // the action reports any error
		a.yes = a.yes || force
		return a.confirmNode(ctx, a.controller(), name, !force)
	}})
	a.yesFlag(cmd)
	parse := cmd.Args
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := parse(cmd, args)
		if errors.As(err, new(*severalNodesError)) {
			err = fmt.Errorf("%w; to stop all nodes and the controller: wiberctl down", err)
		}
		return err
	}
	cmd.Flags().BoolVar(&force, "force", false, "stop the node even if the cluster loses its majority")
	return cmd
}

// warnOfQuorum returns a warning if too few nodes of a cluster are running to form a majority.
// There is no warning for a cluster in which no node is running. Nodes that are joining
// according to listed do not count.
func warnOfQuorum(nodes []apiserver.NodeState, listed []v1alpha1.Node) string {
	all, running := map[string]int{}, map[string]int{}
	for _, n := range nodes {
		if slices.ContainsFunc(listed, func(l v1alpha1.Node) bool {
			return l.Namespace == n.Cluster && l.Name == n.ID && isIn(&l, v1alpha1.MembershipJoining)
		}) {
			continue
		}
		all[n.Cluster]++
		if n.Running {
			running[n.Cluster]++
		}
	}
	for cluster, n := range running {
		if quorum := plan.Quorum(all[cluster]); n < quorum {
			return fmt.Sprintf("%d of %d nodes of cluster %s are running; publishing needs %d", n, all[cluster], cluster, quorum)
		}
	}
	return ""
}

// startCommand starts a node.
func (a *app) startCommand() *cobra.Command {
	return a.actionCommand(&cobra.Command{
		Use:   "start NODE",
		Short: "Start a stopped node",
		Long: `Starts a node, sets stopped: false for it in the cluster's spec, and returns when the node
is ready. If the node exits, start fails and prints the reason. start also returns, with a
warning, if the node is not ready after a minute, waits for nodes that are not running, or
is read-only because its disk is full. The node then keeps running.`,
		Example: `  wiberctl start n2`,
	}, &nodeAction{done: "started", warn: warnOfUnready})
}

// warnOfUnready returns a warning if the node is running but not ready yet.
func warnOfUnready(name string, nodes []apiserver.NodeState) string {
	for _, n := range nodes {
		if n.ID == name && n.Phase == v1alpha1.NodeStarting {
			return fmt.Sprintf("node %s is running but not ready yet: %s", name, cmp.Or(n.Reason, "run wiberctl get nodes to see why"))
		}
	}
	return ""
}

// forced returns a function for the field nodeAction.query. The function passes the flag --force to
// the controller.
func forced(force *bool) func() (url.Values, error) {
	return func() (url.Values, error) {
		if *force {
			return url.Values{"force": {"true"}}, nil
		}
		return nil, nil
	}
}

// restartCommand restarts a node.
func (a *app) restartCommand() *cobra.Command {
	var force bool
	cmd := a.actionCommand(&cobra.Command{
		Use:   "restart NODE",
		Short: "Drain, stop and start a node",
		Long: `Drains, stops and starts a node, and returns when it is ready, as start does. restart
waits while another node is being stopped or started. It is refused if the cluster
would lose its majority, unless you use --force. The node itself also waits until the other
nodes can do without it; --force ends that wait.`,
		Example: `  wiberctl restart n2
  wiberctl restart n1 --force        # even if it interrupts publishing`,
	}, &nodeAction{done: "restarted", query: forced(&force), warn: warnOfUnready, confirm: func(ctx context.Context, name string) error {
		if !force {
			return nil // the controller checks the majority
		}
		a.yes = true
		return a.confirmNode(ctx, a.controller(), name, false)
	}})
	cmd.Flags().BoolVar(&force, "force", false, "restart the node even if the cluster temporarily loses its majority")
	return cmd
}

// killCommand kills a node's process to simulate a crash. The controller then restarts the node.
func (a *app) killCommand() *cobra.Command {
	var (
		signal string
		hold   bool
		length time.Duration
	)
	action := &nodeAction{done: "killed"}
	cmd := a.actionCommand(&cobra.Command{
		Use:   "kill NODE",
		Short: "Kill a node's process to simulate a crash",
		Long: `Sends a signal to a node's process. If the signal terminates processes, kill returns when
the process has exited. This simulates a crash: the controller restarts the node after a
pause.

With --hold the node stays down until you start or restart it, and with --for for the
given time, even if the controller restarts. Both also work while the node has no process.
If the majority needs the node, both warn first, and on a terminal they ask, unless you use
--yes. To shut a node down normally, use stop.

kill works only on the node's own machine.`,
		Example: `  wiberctl kill n2
  wiberctl kill n2 --for 30s
  wiberctl kill n2 --hold && wiberctl restart n2`,
	}, action)
	action.query = func() (url.Values, error) {
		sig, err := proc.ParseSignal(signal)
		if err != nil {
			return nil, fmt.Errorf("--signal: %w", err)
		}
		name := proc.SignalName(sig)
		if sig != syscall.SIGKILL {
			action.done = "received " + name
		}
		query := url.Values{"signal": {strings.TrimPrefix(name, "SIG")}}
		held := cmd.Flags().Changed("for")
		switch {
		case held && hold:
			return nil, errors.New("--hold and --for cannot be used together")
		case (held || hold) && !proc.Ends(sig):
			return nil, fmt.Errorf("%s does not terminate the process: --hold and --for need a signal that does, such as KILL", name)
		case held && length <= 0:
			return nil, fmt.Errorf("--for %s: must be greater than 0, as in --for 30s", length)
		case held:
			query.Set("for", length.String())
			action.done += ", held down for " + length.String()
		case hold:
			query.Set("hold", "true")
			action.done += ", held down until it is restarted or started"
		}
		return query, nil
	}
	action.confirm = func(ctx context.Context, name string) error {
		if !hold && length == 0 {
			return nil // the controller restarts the node
		}
		return a.confirmNode(ctx, a.controller(), name, false)
	}
	a.yesFlag(cmd)
	flags := cmd.Flags()
	flags.StringVar(&signal, "signal", "KILL", "the `signal` to send")
	flags.BoolVar(&hold, "hold", false, "keep the node down until it is restarted or started")
	flags.DurationVar(&length, "for", 0, "keep the node down for this `time`, such as 30s")
	complete(cmd, "signal", oneOf(proc.SignalNames()...))
	return cmd
}
