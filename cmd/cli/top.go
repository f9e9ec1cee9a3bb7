package cli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

var loadColumns = columns{narrow: []string{"CPU", "MEMORY", "SIZE", "DISK", "MESSAGES/S"}}

// topCommand shows the resources that the nodes use.
func (a *app) topCommand() *cobra.Command {
	var watch bool
	var name string
	cmd := &cobra.Command{
		Use:   "top [NODE]",
		Short: "Show processor, memory and disk use, and messages per second",
		Long: `Shows what each node uses and does, on average over the last 10 seconds.

  CPU         processor time; 100% is one core
  MEMORY      resident memory of the node's process; known on Linux only
  SIZE        size of the messages that have not expired
  DISK        size of the node's data folder
  MESSAGES/S  messages that clients published through this node
  STATUS      only while nodes join or leave

Fields of a node that does not respond are <unknown>. "top nodes" is the same.`,
		Example: `  wiberctl top
  wiberctl top -w
  wiberctl top n2`,
		ValidArgsFunction: a.completeNode,
		Args:              parsed(&name, parseTop),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if watch {
				return a.redraw(cmd.Context(), func(ctx context.Context, w io.Writer) error { return a.top(ctx, w, name) })
			}
			return a.top(cmd.Context(), a.stdout, name)
		},
	}
	redrawFlag(cmd, &watch)
	directFlag(cmd)
	return cmd
}

// parseTop returns the name of the node that the arguments select, or "" if they select all nodes.
func parseTop(args []string) (string, error) {
	if len(args) == 0 {
		return "", nil
	}
	if r, err := resourceOf(args[0]); err == nil && len(args) == 1 && r == v1alpha1.KindNode {
		return "", nil // as in kubectl, "top nodes" selects all nodes
	}
	return parseNode(args)
}

// top prints a row for each node.
func (a *app) top(ctx context.Context, w io.Writer, name string) error {
	noHeaders, err := a.settings.NoHeaders()
	if err != nil {
		return err
	}
	s := a.controller()
	nodes, err := apiclient.List[v1alpha1.Node](ctx, s, "nodes", nil)
	if err != nil {
		return err
	}
	nodes = slices.DeleteFunc(nodes, func(n v1alpha1.Node) bool { return name != "" && n.Name != name })
	if len(nodes) == 0 && name != "" {
		return apiclient.NotFound(v1alpha1.KindNode, name)
	}
	loads := readLoads(ctx, s, nodes)
	r := &rows{columns: loadColumns}
	if slices.ContainsFunc(nodes, func(n v1alpha1.Node) bool { return n.Status.Membership != nil }) {
		r.narrow = append(slices.Clone(r.narrow), "STATUS")
	}
	for i := range nodes {
		n := &nodes[i]
		r.names = append(r.names, n.Name)
		r.namespaces = append(r.namespaces, n.Namespace)
		r.cells = append(r.cells, append(loadCells(n, loads[i]), nodeState(n, a.clock.Now())))
	}
	r.table(v1alpha1.KindNode, false, false).print(w, noHeaders)
	return nil
}

// readLoads reads the load of each node, that is, its use of processor, memory and disk, and its
// message rate. An entry is nil if the node has no process or does not respond in time.
func readLoads(ctx context.Context, s *apiclient.Client, nodes []v1alpha1.Node) []*nodestatus.Load {
	loads := make([]*nodestatus.Load, len(nodes))
	var wg sync.WaitGroup
	for i := range nodes {
		if nodes[i].Status.PID != 0 {
			wg.Go(func() { loads[i] = readLoad(ctx, s, nodes[i].Namespace, nodes[i].Name) })
		}
	}
	wg.Wait()
	return loads
}

// readLoad reads the load of a node. It returns nil if the node does not respond in time.
func readLoad(ctx context.Context, s *apiclient.Client, cluster, node string) *nodestatus.Load {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var status nodestatus.Status
	if err := s.Get(ctx, "/nodes/"+url.PathEscape(node)+"/v1/status", url.Values{"cluster": {cluster}}, &status); err != nil {
		return nil
	}
	return status.Load
}

// loadCells returns the cells that follow the name in a node's row. They are empty if the node has
// no process.
func loadCells(n *v1alpha1.Node, l *nodestatus.Load) []string {
	if n.Status.PID == 0 {
		return make([]string, 5)
	}
	cpu, memory, size, disk, messages := unknownCell, unknownCell, unknownCell, unknownCell, unknownCell
	if l != nil {
		if l.CPU != nil {
			cpu = fmt.Sprintf("%.0f%%", 100**l.CPU)
		}
		if l.MemoryBytes > 0 {
			memory = bytesCell(l.MemoryBytes)
		}
		size = bytesCell(l.MessageBytes)
		if l.DiskBytes > 0 {
			disk = bytesCell(l.DiskBytes)
		}
		messages = strconv.FormatFloat(l.MessagesPerSecond, 'f', -1, 64)
		if l.MessagesPerSecond >= 10 {
			messages = fmt.Sprintf("%.0f", l.MessagesPerSecond)
		}
	}
	return []string{cpu, memory, size, disk, messages}
}

// freeCell returns the free space on a node's disk and the estimated time until it is full, such as
// "20Gi, full in 3d".
func freeCell(l *nodestatus.Load) string {
	if l == nil || l.DiskFreeBytes == nil {
		return unknownCell
	}
	free := bytesCell(*l.DiskFreeBytes)
	if l.DiskFullSeconds > 0 {
		free += ", full in " + duration.HumanDuration(time.Duration(l.DiskFullSeconds)*time.Second)
	}
	return free
}

// bytesCell returns a size in the format of kubectl top: 512Ki, 37Mi, 1.2Gi.
func bytesCell(n uint64) string {
	switch {
	case n < 1<<20:
		return fmt.Sprintf("%dKi", (n+1<<10-1)>>10)
	case n < 1<<30:
		return fmt.Sprintf("%dMi", n>>20)
	}
	return fmt.Sprintf("%.1fGi", float64(n)/(1<<30))
}
