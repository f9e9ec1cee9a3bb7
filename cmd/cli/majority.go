package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// majorityTimeout limits the look at a cluster's nodes before some are stopped. If the look fails, the
// command continues without a warning, and its own request reports what is wrong.
const majorityTimeout = 5 * time.Second

// errDeclined means that the user has not confirmed a change.
var errDeclined = errors.New("cancelled; nothing was changed")

// yesFlag adds the flag that answers the question of app.confirm.
func (a *app) yesFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&a.yes, "yes", "y", false, "do not ask before stopping nodes that the majority needs")
}

// outage describes a change that takes nodes of one cluster down.
type outage struct {
	down, up []string // the nodes that are stopped, and those that the same change starts
	// checked means that the controller refuses the change if it loses the majority only because
	// other nodes have failed. See plan.RefuseStop.
	checked bool
}

// warning says that the change costs a cluster with these nodes its majority. It is empty otherwise,
// and if there is no majority to lose, or the controller will refuse the change. Joining nodes do not
// vote yet, so they do not count.
func (o outage) warning(nodes []v1alpha1.Node) string {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n v1alpha1.Node) bool { return isIn(&n, v1alpha1.MembershipJoining) })
	var needed []string
	before, after, wanted := 0, 0, 0
	for i := range nodes {
		n := &nodes[i]
		runs := !n.Spec.Stopped && (n.Status.Phase == v1alpha1.NodeRunning || n.Status.Phase == v1alpha1.NodeStarting)
		stops := slices.Contains(o.down, n.Name)
		if runs {
			before++
		}
		if runs && stops {
			needed = append(needed, n.Name)
		}
		if runs && !stops || n.Spec.Stopped && slices.Contains(o.up, n.Name) {
			after++
		}
		if !n.Spec.Stopped && !stops {
			wanted++
		}
	}
	quorum := plan.Quorum(len(nodes))
	if len(needed) == 0 || before < quorum || after >= quorum || o.checked && wanted >= quorum {
		return ""
	}
	return fmt.Sprintf("cluster %s loses its majority without %s: it needs %d of %s and would have %d, so publishing stops",
		nodes[0].Namespace, strings.Join(needed, ", "), quorum, plural(len(nodes), "node"), after)
}

// confirmNode calls confirm for a command that takes one node down.
func (a *app) confirmNode(ctx context.Context, s *apiclient.Client, name string, checked bool) error {
	limited, cancel := context.WithTimeout(ctx, majorityTimeout)
	defer cancel()
	var n v1alpha1.Node
	if s.Get(limited, apiclient.ObjectPath(v1alpha1.KindNode, name), nil, &n) != nil {
		return nil
	}
	return a.confirm(ctx, s, n.Namespace, outage{down: []string{name}, checked: checked})
}

// confirmSpec calls confirm if o is a cluster with stopped nodes.
func (a *app) confirmSpec(ctx context.Context, s *apiclient.Client, o v1alpha1.Object) error {
	var change outage
	if cl, ok := o.(*v1alpha1.Cluster); ok {
		for _, n := range cl.Spec.Nodes {
			if n.Stopped {
				change.down = append(change.down, n.ID)
			} else {
				change.up = append(change.up, n.ID)
			}
		}
	}
	if len(change.down) == 0 {
		return nil
	}
	return a.confirm(ctx, s, o.Meta().Name, change)
}

// confirm warns if a change costs a cluster its majority. On a terminal it then asks, unless a.yes is
// set, and returns an error if the user does not agree.
func (a *app) confirm(ctx context.Context, s *apiclient.Client, cluster string, change outage) error {
	limited, cancel := context.WithTimeout(ctx, majorityTimeout)
	defer cancel()
	nodes, _ := apiclient.List[v1alpha1.Node](limited, s, "nodes", url.Values{"cluster": {cluster}})
	warning := change.warning(nodes)
	if warning == "" {
		return nil
	}
	a.warn([]string{warning})
	if a.yes || !isTerminal(a.stdin) || !isTerminal(a.stderr) {
		return nil
	}
	fmt.Fprint(a.stderr, "Continue? [y/N] ")
	line, err := interruptible(ctx, func() (string, error) { return bufio.NewReader(a.stdin).ReadString('\n') })
	if err != nil {
		fmt.Fprintln(a.stderr) // Ctrl-C and Ctrl-D leave the line open
		return errDeclined
	}
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return errDeclined
	}
	return nil
}
