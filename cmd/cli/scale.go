package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// scaleOptions are the flags of scale.
type scaleOptions struct {
	applyOptions
	to      v1alpha1.Scale
	current int // the number of nodes that the cluster must have now, or -1
}

// scaleCommand changes the number of a cluster's nodes.
func (a *app) scaleCommand() *cobra.Command {
	var o scaleOptions
	var name string
	var hosts, remove []string
	cmd := &cobra.Command{
		Use:   "scale [cluster/NAME] --replicas N",
		Short: "Add or remove nodes",
		Long: `Changes the number of a cluster's nodes while it runs. New nodes get the numbers after the
highest one, and the ports that belong to their numbers. The highest numbers leave first.
Each new node copies all shards. A node that leaves exits when the cluster no longer needs
it, and its folder is kept.

scale does not edit your cluster file. Applying the old file later undoes the change.

For nodes that run without a controller, use --nodes. scale then says which nodes to start.`,
		Example: `  wiberctl scale --replicas 5 --wait
  wiberctl scale cluster/demo --replicas 3 --plan
  wiberctl scale --replicas 5 --host m4,m5
  wiberctl scale --remove n1,n2 --nodes 127.0.0.1:9101`,
		Annotations:       map[string]string{outputsKey: writeOutputs},
		ValidArgsFunction: a.completeObject("cluster"),
		Args:              parsed(&name, parseScaled),
		RunE: func(cmd *cobra.Command, _ []string) error {
			o.to.Host, o.to.Remove = strings.Join(hosts, ","), strings.Join(remove, ",")
			if cmd.Flags().Changed("replicas") == (o.to.Remove != "") {
				return usage(cmd, errors.New("specify either --replicas N or --remove NODE"))
			}
			if name != "" && a.cluster != "" && name != a.cluster {
				return usage(cmd, fmt.Errorf("the argument names cluster %s, but --cluster is %s", name, a.cluster))
			}
			if err := a.checkApplyFlags(cmd, o.applyOptions); err != nil {
				return err
			}
			if a.surveyor != nil {
				return a.scaleNodes(cmd.Context(), name, o)
			}
			return a.scale(cmd.Context(), name, o)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&o.to.Replicas, "replicas", 0, "the `number` of nodes that the cluster should have")
	flags.IntVar(&o.current, "current-replicas", -1, "fail unless the cluster has this `number` of nodes now")
	flags.StringSliceVar(&hosts, "host", nil, "the `hosts` of the new nodes: one for each, or one for all (default: that of the last node, if all are on one machine)")
	flags.StringSliceVar(&remove, "remove", nil, "remove these `nodes`")
	flags.BoolVar(&o.wait, "wait", false, "wait until the nodes have joined or left")
	flags.DurationVar(&o.timeout, "timeout", time.Hour, "how long --wait waits; the change continues afterwards")
	flags.BoolVar(&o.plan, "plan", false, "change nothing, and print the moves and the bytes to copy")
	dryRunFlag(cmd, &o.dryRun, "client only computes the nodes; server also checks the change with the cluster")
	directFlag(cmd)
	complete(cmd, "remove", a.completeName(v1alpha1.KindNode))
	return cmd
}

// parseScaled returns the name of the cluster in the arguments of scale, or "" if they have none.
func parseScaled(args []string) (string, error) {
	if len(args) == 0 {
		return "", nil
	}
	if _, err := strconv.Atoi(args[len(args)-1]); err == nil && len(args) == 1 {
		return "", fmt.Errorf("specify the number of nodes as --replicas %s", args[0])
	}
	targets, err := parseToChange(args)
	switch {
	case err != nil:
		return "", err
	case targets[0].resource == v1alpha1.KindTopic:
		return "", errors.New(`only a cluster can be scaled; "wiberctl edit topic NAME" can add partitions`)
	case len(targets) > 1 || len(targets[0].names) > 1 || targets[0].resource != "" && targets[0].resource != v1alpha1.KindCluster:
		return "", errors.New("specify one cluster: cluster/NAME")
	}
	return strings.Join(targets[0].names, ""), nil
}

// scale changes the nodes through the controller.
func (a *app) scale(ctx context.Context, name string, o scaleOptions) error {
	s := a.controller()
	c, err := findCluster(ctx, s, cmp.Or(name, s.Cluster))
	if errors.As(err, new(*apiclient.UnreachableError)) {
		return fmt.Errorf("%w\nIf the nodes run without a controller, specify one of them: --nodes 127.0.0.1:9101", err)
	}
	if err == nil {
		err = o.checkCurrent(c)
	}
	if err != nil {
		return err
	}
	answer, err := a.scaleCluster(ctx, s, c, o)
	if err != nil {
		return err
	}
	a.warn(answer.Warnings())
	if o.plan {
		planned := new(v1alpha1.Plan)
		if json.Unmarshal(answer.Body, planned) != nil {
			return apiclient.StrangerError(s.Base)
		}
		return a.showPlan(planned)
	}
	scaled := new(v1alpha1.Cluster)
	if json.Unmarshal(answer.Body, scaled) != nil {
		return apiclient.StrangerError(s.Base)
	}
	result := "scaled"
	if slices.Equal(nodeIDs(scaled), nodeIDs(c)) {
		result = "unchanged"
	}
	done := results{app: a}
	done.add(scaled, answer.Body, result+dryRunSuffix(o.dryRun))
	if err := done.flush(); err != nil || o.dryRun != "none" {
		return err
	}
	if result == "scaled" {
		a.warnOfOutdatedFile(scaled)
	}
	if o.wait {
		return a.waitReady(ctx, s.Unscoped(), []string{c.Name}, o.timeout)
	}
	return nil
}

// scaleCluster returns the changed cluster or, with --plan, the plan.
func (a *app) scaleCluster(ctx context.Context, s *apiclient.Client, c *v1alpha1.Cluster, o scaleOptions) (answer apiclient.Response, err error) {
	query := url.Values{}
	switch {
	case o.dryRun == "client":
		scaled := c.Clone()
		warnings, err := scaled.Scale(o.to, nil)
		if err == nil {
			a.warn(append(warnings, plan.ToleranceWarnings(len(c.Spec.Nodes), len(scaled.Spec.Nodes))...))
			answer.Body, err = json.Marshal(scaled)
		}
		return answer, err
	case o.dryRun == "server":
		query.Set("dryRun", "All")
	case o.plan:
		query.Set("plan", "true")
	}
	return s.Scale(ctx, c.Name, o.to, query)
}

func (o scaleOptions) checkCurrent(c *v1alpha1.Cluster) error {
	if o.current >= 0 && o.current != len(c.Spec.Nodes) {
		return fmt.Errorf("cluster %s has %s, but --current-replicas is %d", c.Name, plural(len(c.Spec.Nodes), "node"), o.current)
	}
	return nil
}

// findCluster returns the named cluster or, without a name, the only one or the one named default.
func findCluster(ctx context.Context, s *apiclient.Client, name string) (*v1alpha1.Cluster, error) {
	clusters, err := apiclient.List[v1alpha1.Cluster](ctx, s.Unscoped(), "clusters", nil)
	if err != nil {
		return nil, err
	}
	var names []string
	for i, c := range clusters {
		if c.Name == cmp.Or(name, manifests.DefaultCluster) || name == "" && len(clusters) == 1 {
			return &clusters[i], nil
		}
		names = append(names, c.Name)
	}
	switch {
	case name != "":
		return nil, apiclient.NotFound(v1alpha1.KindCluster, name)
	case names == nil:
		return nil, errors.New(`there is no cluster: create one first, with "wiberctl up" or "wiberctl apply -f FILE"`)
	}
	return nil, fmt.Errorf("there are several clusters: choose one with --%s %s", config.Cluster, strings.Join(names, "|"))
}

// warnOfOutdatedFile reminds the user that scale has not changed the manifest, unless the file in the
// working folder has the cluster's new nodes.
func (a *app) warnOfOutdatedFile(c *v1alpha1.Cluster) {
	name := "your cluster file"
	if file := findClusterFile(); file != nil {
		documents, _ := file.Read() // an invalid file is treated like a missing one
		for _, d := range documents {
			if declared, ok := d.Object.(*v1alpha1.Cluster); ok && declared.Name == c.Name {
				if slices.Equal(nodeIDs(declared), nodeIDs(c)) {
					return
				}
				name = file.Name
			}
		}
	}
	a.warn([]string{fmt.Sprintf("%s is now out of date; change its nodes to %s, or applying it undoes this change", name, strings.Join(nodeIDs(c), ", "))})
}
