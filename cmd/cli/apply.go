package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// applyOptions are the flags of apply.
type applyOptions struct {
	files   []string
	dryRun  string
	wait    bool
	timeout time.Duration
	noStart bool
	plan    bool
	create  bool // the command is "create -f": existing objects are refused
}

// query returns the parameters of the requests that write the objects.
func (o applyOptions) query() url.Values {
	if o.create {
		return url.Values{"create": {"true"}}
	}
	return nil
}

// applyCommand creates and updates objects from files.
func (a *app) applyCommand() *cobra.Command {
	var o applyOptions
	cmd := &cobra.Command{
		Use:   "apply -f FILE|FOLDER|-",
		Short: "Create or update clusters, topics and faults from files",
		Long: `Creates or updates clusters and topics from manifests in files, folders or standard
input. A manifest replaces the whole spec: fields that it leaves out get their default
values. All manifests are checked before the first one is applied, and clusters are
applied before topics. Faults come last, and with --wait after the clusters are ready.

The output of "get -o yaml" and "get -o json" can be applied, even after the object was
deleted: fields that the controller sets (uid, resourceVersion, generation,
creationTimestamp, status) are ignored, and so are the nodes in the output of "get all".

If no controller is running at the default address on this machine, apply starts one in
the background. With -o it prints the resulting objects instead of a line for each.

Nodes that a manifest adds join the running cluster, and those that it leaves out leave it.
For nodes that run without a controller, use --nodes. It applies only the list of nodes and
the topics; each node reads the other settings from its own file.`,
		Example: `  wiberctl apply -f cluster.yaml --wait
  wiberctl apply -f cluster.yaml --plan
  wiberctl apply -f cluster.yaml --nodes 127.0.0.1:9101
  wiberctl apply -f - --dry-run=server < topics.yaml
  wiberctl apply -f cluster.yaml --dry-run=server -o yaml`,
		Annotations: map[string]string{outputsKey: writeOutputs},
		Args:        noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(o.files) == 0 {
				return usage(cmd, errors.New("specify what to apply: -f FILE, -f FOLDER or -f -"))
			}
			if err := a.checkApplyFlags(cmd, o); err != nil {
				return err
			}
			return orOtherPort(a.apply(cmd.Context(), o))
		},
	}
	filesFlag(cmd, &o.files, "")
	dryRunFlag(cmd, &o.dryRun, "client checks the manifests without a controller; server shows what the controller would change")
	a.yesFlag(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&o.wait, "wait", false, "wait until everything that was applied is ready")
	flags.DurationVar(&o.timeout, "timeout", time.Minute, "how long to wait for each object, and with --wait for the clusters")
	flags.BoolVar(&o.plan, "plan", false, "change nothing, and print what the controller would do; fail if anything would be refused or blocked")
	flags.BoolVar(&o.noStart, "no-start", false, "do not start a controller if none is running")
	directFlag(cmd)
	return cmd
}

// checkApplyFlags checks the flags that apply and scale share, and settles the output format.
func (a *app) checkApplyFlags(cmd *cobra.Command, o applyOptions) error {
	if err := checkDryRun(o.dryRun); err != nil {
		return usage(cmd, err)
	}
	if !cmd.Flags().Changed(config.Output) {
		a.output = "" // scripts read the usual lines, whatever format the settings choose for get
	}
	if o.plan && (o.wait || o.dryRun != "none" || a.output == "name") {
		return usage(cmd, errors.New("--plan cannot be combined with --wait, --dry-run or -o name"))
	}
	return nil
}

// filesFlag adds the -f flag. purpose is inserted into the flag's help text.
func filesFlag(cmd *cobra.Command, files *[]string, purpose string) {
	cmd.Flags().StringArrayVarP(files, "filename", "f", nil, "a `file`, a folder, or - for standard input"+purpose+"; may be repeated")
}

func (a *app) apply(ctx context.Context, o applyOptions) error {
	verb := "apply"
	if o.create {
		verb = "create"
	}
	documents, err := a.documents(ctx, verb, o.files)
	if documents == nil || err != nil {
		return err
	}
	return a.applyDocuments(ctx, o, documents)
}

func (a *app) applyDocuments(ctx context.Context, o applyOptions, documents []manifests.Document) error {
	if o.dryRun == "client" {
		return a.printValid(documents)
	}
	if a.surveyor != nil {
		return a.applyToNodes(ctx, o, documents)
	}
	s := a.controller()
	s.Timeout = o.timeout
	if o.plan {
		return a.plan(ctx, s, documents, !o.noStart)
	}
	if o.dryRun == "none" && !o.noStart {
		if err := a.ensureController(ctx, s); err != nil {
			return err
		}
	}
	if err := a.place(ctx, s, documents); err != nil {
		return err
	}
	if o.dryRun == "server" {
		return a.dryRun(ctx, s, documents, o.query())
	}
	for _, d := range documents {
		if o.create {
			break // it changes no cluster that exists
		}
		if err := a.confirmSpec(ctx, s, d.Object); err != nil {
			return err
		}
	}
	if !o.wait {
		return a.write(ctx, s, documents, o.query())
	}
	// A fault may keep its cluster from being ready.
	others, faults := splitFaults(documents)
	if len(others) > 0 {
		if err := a.write(ctx, s, others, o.query()); err != nil {
			return err
		}
	}
	if err := a.waitReady(ctx, s, clusterNames(documents), o.timeout); err != nil || len(faults) == 0 {
		return err
	}
	return a.write(ctx, s, faults, o.query())
}

func splitFaults(documents []manifests.Document) (others, faults []manifests.Document) {
	for _, d := range documents {
		if d.Object.Type().Kind == v1alpha1.KindFault {
			faults = append(faults, d)
		} else {
			others = append(others, d)
		}
	}
	return others, faults
}

// printValid prints the result of --dry-run=client.
func (a *app) printValid(documents []manifests.Document) error {
	done := results{app: a}
	for _, d := range documents {
		encoded, err := json.Marshal(d.Object)
		if err != nil {
			return err
		}
		done.add(d.Object, encoded, "valid"+dryRunSuffix("client"))
	}
	return done.flush()
}

// documents reads the objects in files and prepares them for the controller. If the files contain
// only lists without items, it prints "nothing to" followed by verb, such as "apply", and returns
// nil.
func (a *app) documents(ctx context.Context, verb string, files []string) ([]manifests.Document, error) {
	documents, err := a.decode(ctx, files)
	if errors.Is(err, manifests.ErrEmptyList) {
		fmt.Fprintf(a.stderr, "nothing to %s: %v\n", verb, err)
		return nil, nil
	}
	if err == nil {
		documents, err = prepare(documents)
	}
	if err != nil {
		return nil, err
	}
	for _, d := range documents {
		if d.Warning != "" {
			a.warn([]string{d.Warning})
		}
	}
	return documents, a.checkCluster(documents)
}

// prepare makes documents ready to be sent to the controller. It moves clusters to the front and
// faults to the end, removes the metadata that the controller sets, and makes each spec.dataRoot an absolute path. A
// topic's namespace is the name of its cluster. If the documents contain exactly one cluster,
// topics without a namespace are assigned to that cluster.
func prepare(documents []manifests.Document) ([]manifests.Document, error) {
	var clusters, others []manifests.Document
	for _, d := range documents {
		m := d.Object.Meta()
		*m = v1alpha1.ObjectMeta{Name: m.Name, Namespace: m.Namespace, Labels: m.Labels, Annotations: m.Annotations}
		cluster, ok := d.Object.(*v1alpha1.Cluster)
		if !ok {
			others = append(others, d)
			continue
		}
		root, err := filepath.Abs(cluster.Spec.DataRoot)
		if err != nil {
			return nil, fmt.Errorf("make spec.dataRoot absolute: %w", err)
		}
		cluster.Spec.DataRoot = root
		clusters = append(clusters, d)
	}
	if len(clusters) == 1 {
		for _, d := range others {
			meta := d.Object.Meta()
			meta.Namespace = cmp.Or(meta.Namespace, clusters[0].Object.Meta().Name)
		}
	}
	topics, faults := splitFaults(others)
	return slices.Concat(clusters, topics, faults), nil
}

// checkCluster returns an error if a topic's metadata.namespace names a different cluster than the
// flag --cluster. Without this check, the flag would be silently ignored.
func (a *app) checkCluster(documents []manifests.Document) error {
	for _, d := range documents {
		if ns := d.Object.Meta().Namespace; a.cluster != "" && ns != "" && ns != a.cluster {
			return fmt.Errorf("%s:%d: %s %s belongs to cluster %s (metadata.namespace), but --cluster is %s; remove one of them", d.File, d.Line, resource(d.Object.Type().Kind).singular(), d.Object.Meta().Name, ns, a.cluster)
		}
	}
	return nil
}

// send applies the documents and prints the results. If the controller refuses a document, send
// continues with the next one. It stops if the cluster is unavailable or the controller does not
// respond.
func (a *app) send(ctx context.Context, s *apiclient.Client, documents []manifests.Document) error {
	return a.write(ctx, s, documents, nil)
}

// write is send with parameters for each request.
func (a *app) write(ctx context.Context, s *apiclient.Client, documents []manifests.Document, query url.Values) error {
	done := results{app: a}
	for _, d := range limitsFirst(ctx, s, documents) {
		answer, err := s.Put(ctx, d.Object, query)
		if code := apiclient.RefusalCode(err); err != nil && (code == 0 || code == http.StatusServiceUnavailable) {
			return cmp.Or(done.flush(), err)
		}
		if err != nil {
			a.fail(err)
			continue
		}
		a.warn(answer.Warnings())
		done.add(d.Object, answer.Body, answer.Result())
	}
	return cmp.Or(done.flush(), a.failure())
}

func (a *app) warn(warnings []string) { warn(a.stderr, warnings) }

func warn(w io.Writer, warnings []string) {
	for _, text := range warnings {
		fmt.Fprintln(w, "Warning: "+text)
	}
}

// nameOf returns the name of an object as apply prints it, such as "cluster.wiber.dev/demo".
func nameOf(o v1alpha1.Object) string {
	return strings.ToLower(o.Type().Kind) + "." + v1alpha1.Group + "/" + o.Meta().Name
}

// needsAction lists the reasons for which a cluster cannot become ready until a user acts. They are
// values of the Reason field in the cluster's Ready condition.
var needsAction = []string{
	v1alpha1.ClusterStopped, v1alpha1.ClusterNoQuorum, v1alpha1.ClusterUpdateBlocked, v1alpha1.EventKeysDiffer, v1alpha1.EventDiskFull,
	v1alpha1.OtherCluster, v1alpha1.ScalingRefused, v1alpha1.LayoutDiffers,
}

// clusterNames returns the names of the clusters in the documents.
func clusterNames(documents []manifests.Document) (names []string) {
	for _, d := range documents {
		if _, ok := d.Object.(*v1alpha1.Cluster); ok {
			names = append(names, d.Object.Meta().Name)
		}
	}
	return names
}

// waitReady returns when all of the clusters are ready with their latest spec.
func (a *app) waitReady(ctx context.Context, s *apiclient.Client, clusters []string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, name := range clusters {
		if err := a.waitClusterReady(ctx, s, name, timeout); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) waitClusterReady(ctx context.Context, s *apiclient.Client, name string, timeout time.Duration) error {
	object := "cluster." + v1alpha1.Group + "/" + name
	var c v1alpha1.Cluster // the last version that was received; the timeout may interrupt a request
	progress := waitNotes{app: a}
	for began := s.Clock.Mono(); ; {
		var latest v1alpha1.Cluster
		if err := s.Get(ctx, apiclient.Path+"clusters/"+url.PathEscape(name), nil, &latest); err == nil {
			c = latest
		} else if ctx.Err() == nil {
			return err
		}
		ready := v1alpha1.FindCondition(c.Status.Conditions, v1alpha1.ClusterReady)
		if ready == nil {
			ready = &v1alpha1.Condition{ObservedGeneration: -1}
		}
		if ready.ObservedGeneration == c.Generation {
			if ready.Status == v1alpha1.ConditionTrue {
				if a.output == "" {
					fmt.Fprintf(a.stdout, "%s ready\n", object)
				}
				return nil
			}
			why := cmp.Or(describeNodes(ctx, s, name, func(n *v1alpha1.Node) string {
				if _, listed := c.Spec.Node(n.Name); !listed { // its status may not say yet that it is leaving
					return ""
				}
				return notStarted(n)
			})...)
			if why == "" && slices.Contains(needsAction, ready.Reason) {
				why = ready.Message
			}
			if r := c.Status.Rollout; why == "" && (r.Phase == v1alpha1.RolloutStopped || r.Phase == v1alpha1.RolloutPaused) {
				why = r.Message
			}
			if why != "" {
				return fmt.Errorf("%s cannot become ready: %s", object, why)
			}
			if scaling := v1alpha1.FindCondition(c.Status.Conditions, v1alpha1.ClusterScaling); scaling != nil {
				progress.print(strings.Join(append([]string{scaling.Message}, describeNodes(ctx, s, name, joinProgress)...), "; "))
			}
		}
		if pause(ctx, s.Clock, retryAfter(s.Clock.Mono()-began)) == nil {
			continue
		}
		if !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			return errInterrupted
		}
		why := ""
		if ready.Message != "" {
			why = ": " + ready.Message
		}
		late, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		for _, node := range describeNodes(late, s, name, func(n *v1alpha1.Node) string { return notRunning(n, a.clock.Now()) }) {
			why += "; " + node
		}
		return fmt.Errorf("%s is not ready after %s%s", object, timeout, why)
	}
}

// joinProgress returns the progress of a node that is joining, or "".
func joinProgress(n *v1alpha1.Node) string {
	if m := n.Status.Membership; m != nil && m.State == v1alpha1.MembershipJoining && m.Waiting == "" {
		return fmt.Sprintf("%d%% copied", m.Percent)
	}
	return ""
}

// describeNodes calls describe for each node of the cluster and returns the non-empty results, as
// "node NAME: RESULT". It returns nothing if the nodes cannot be listed.
func describeNodes(ctx context.Context, s *apiclient.Client, cluster string, describe func(*v1alpha1.Node) string) (lines []string) {
	nodes, _ := apiclient.List[v1alpha1.Node](ctx, s, "nodes", url.Values{"cluster": {cluster}})
	for _, n := range nodes {
		if why := describe(&n); why != "" {
			lines = append(lines, "node "+n.Name+": "+why)
		}
	}
	return lines
}
