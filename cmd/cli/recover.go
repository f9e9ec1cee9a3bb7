package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

const (
	// recoverPoll is how often recover asks whether the nodes have recovered.
	recoverPoll = 100 * time.Millisecond
	// noticeTimeout limits the wait for the controller to notice a recovery.
	noticeTimeout = 15 * time.Second
)

// recoverCommand lets the surviving nodes continue without a lost majority.
func (a *app) recoverCommand() *cobra.Command {
	var lost []string
	var accept bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "recover --lost NODES",
		Short: "Continue after a majority of the nodes is lost for good",
		Long: `Lets the surviving nodes continue when the others, a majority, are lost with their data. All
nodes that are not named in --lost must be running.

Without --accept-data-loss, it only prints what may be lost. With it, the survivors restart, and each
shard continues from its most recent copy. This cannot be undone: a lost node that returns with its
data is refused. If the lost nodes can be started again, do that instead.

The command can be repeated if it is interrupted.`,
		Example: `  wiberctl recover --lost n2,n3
  wiberctl recover --lost n2,n3 --accept-data-loss`,
		Args: func(cmd *cobra.Command, args []string) error {
			if err := noArguments(cmd, args); err != nil || len(lost) > 0 {
				return err
			}
			return errors.New("name the nodes that are lost, as in --lost n2,n3")
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeoutCause(cmd.Context(), timeout, fmt.Errorf("timed out after %v", timeout))
			defer cancel()
			return a.recover(ctx, lost, accept)
		},
	}
	cmd.Flags().StringSliceVar(&lost, "lost", nil, "`nodes` that are lost with their data")
	cmd.Flags().BoolVar(&accept, "accept-data-loss", false, "recover, and give up what only the lost nodes have")
	cmd.Flags().DurationVar(&timeout, "timeout", 5*time.Minute, "how long to wait for the nodes")
	nodesFlag(cmd)
	return cmd
}

func (a *app) recover(ctx context.Context, lost []string, accept bool) error {
	node, err := a.survivor(ctx, lost)
	if err != nil {
		return err
	}
	var r nodestatus.Recovery
	query := url.Values{"lost": {strings.Join(lost, ",")}, "accept-data-loss": {strconv.FormatBool(accept)}}
	if _, err := node.Read(ctx, http.MethodPost, "/v1/recovery", query, &r); err != nil {
		if accept && !errors.As(err, new(*apiclient.RefusedError)) {
			err = fmt.Errorf("%w; the recovery may have begun, so run the command again", apiclient.RootCause(err))
		}
		return err
	}
	printRecovery(a.stdout, r)
	if !r.Started {
		return errors.New("nothing was changed; to recover, add --accept-data-loss")
	}
	if err := a.awaitRecovery(ctx, node, r.Number); err != nil {
		return fmt.Errorf(`%w; the recovery continues, see "wiberctl status" and the logs of the nodes`, err)
	}
	a.awaitNotice(ctx)
	fmt.Fprintf(a.stdout, "recovered without %s\nA lost node rejoins when it is started with an empty folder. If it will not, remove it from the manifest.\n", strings.Join(r.Lost, ", "))
	return nil
}

// survivor returns the client of the first node that is not lost, and has a layout.
func (a *app) survivor(ctx context.Context, lost []string) (*apiclient.Client, error) {
	nodes, err := a.httpNodes(ctx)
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, n := range nodes {
		if slices.Contains(lost, n.ID) {
			continue
		}
		node := a.nodeClient(n)
		_, err := layoutOf(ctx, node)
		if err == nil {
			return node, nil
		}
		if apiclient.RefusalCode(err) == http.StatusNotFound {
			err = errors.New(`its program cannot recover; copy its data with "wiberctl backup --node" and "wiberctl restore"`)
		}
		errs = append(errs, fmt.Errorf("%s: %w", n.ID, err))
	}
	if len(errs) == 0 {
		return nil, errors.New("cannot recover: --lost names all nodes; restore a backup into a new cluster")
	}
	return nil, fmt.Errorf("cannot recover: no surviving node responds: %w", joinFailures(errs))
}

func layoutOf(ctx context.Context, node *apiclient.Client) (l nodestatus.Layout, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, helloTimeout, errors.New("no response"))
	defer cancel()
	err = node.Get(ctx, layoutPath, nil, &l)
	if unreachable, ok := errors.AsType[*apiclient.UnreachableError](err); ok {
		err = apiclient.RootCause(unreachable.Err)
	}
	return l, err
}

// awaitRecovery waits until the catalogue has recorded a recovery, and all survivors have all groups.
func (a *app) awaitRecovery(ctx context.Context, node *apiclient.Client, number uint64) error {
	ticker := a.clock.NewTicker(recoverPoll)
	defer ticker.Stop()
	for {
		if l, err := layoutOf(ctx, node); err == nil && l.Recovery >= number && l.Moving == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-ticker.C():
		}
	}
}

// awaitNotice waits until the controller reports a quorum, if the nodes were found through one. The
// recovery is complete either way, so an error only ends the wait.
func (a *app) awaitNotice(ctx context.Context) {
	if given, _ := a.settings.Nodes(); len(given) > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, noticeTimeout)
	defer cancel()
	for s := a.controller(); ; {
		c, err := findCluster(ctx, s, s.Cluster)
		if err != nil || v1alpha1.IsConditionTrue(c.Status.Conditions, v1alpha1.ClusterQuorumAvailable) || pause(ctx, a.clock, recoverPoll) != nil {
			return
		}
	}
}

// printRecovery prints what a recovery may lose.
func printRecovery(w io.Writer, r nodestatus.Recovery) {
	fmt.Fprintf(w, "Without %s, these groups have no majority:\n\n", strings.Join(r.Lost, ", "))
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "GROUP\tCONTINUES FROM\tCOMPLETE UNTIL\tTOPICS")
	catalogue := false
	for _, g := range r.Groups {
		last, names := g.Last.UTC().Format("2006-01-02T15:04:05.000Z"), strings.Join(g.Topics, ", ")
		if g.Last.IsZero() {
			last = "never: may restart empty"
		}
		switch more := g.TopicCount - len(g.Topics); {
		case g.Group == "catalogue":
			catalogue, names = true, "all"
		case g.TopicCount == 0:
			names = "none"
		case more > 0:
			names += fmt.Sprintf(" and %d more", more)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", g.Group, g.Node, last, names)
	}
	table.Flush()
	fmt.Fprint(w, `
- Messages and committed offsets after a shard's time may be lost, even if they were acknowledged.
- Their offsets will be reused for new messages. Restart producers and consumers.
- Messages that were never acknowledged may appear.
`)
	if catalogue {
		fmt.Fprint(w, "- Changes to topics and nodes after the catalogue's time may be lost. A topic that was created later is lost with all its messages.\n")
	}
	fmt.Fprintln(w)
}
