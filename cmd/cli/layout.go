package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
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
	"github.com/wiber/wiber/topics/nodestatus"
)

// This file changes the nodes of a cluster that runs without a controller.

const (
	layoutPath = "/v1/layout"
	// directKey is the key of an annotation on the commands that have directFlag.
	directKey = "wiber.dev/direct"
	// surveyEvery is how often --wait asks the nodes.
	surveyEvery = 200 * time.Millisecond
)

// directFlag adds --nodes to a command that normally uses the controller. Unlike with nodesFlag, the
// environment and the settings file do not count, so that they never make a command bypass the
// controller.
func directFlag(cmd *cobra.Command) {
	nodesFlag(cmd)
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[directKey] = "true"
}

// readDirectFlag sets a.surveyor if the command has got the flag that directFlag adds.
func (a *app) readDirectFlag(cmd *cobra.Command) error {
	if cmd.Annotations[directKey] == "" || !cmd.Flags().Changed(config.Nodes) {
		return nil
	}
	if given, err := a.settings.Nodes(); err != nil || len(given) == 0 {
		return usage(cmd, cmp.Or(err, errors.New("--nodes needs an address, such as 127.0.0.1:9101")))
	}
	given, err := a.httpNodes(cmd.Context())
	a.surveyor = &apiclient.Surveyor{Given: given, Open: a.nodeClient}
	return err
}

// layoutChange is a change of the nodes that the user has asked for.
type layoutChange struct {
	applyOptions
	before *apiclient.Survey
	wanted *v1alpha1.Cluster
	// revision is 0 for the next one. Otherwise the nodes refuse the change if another came first.
	revision uint64
	result   string // the word for a change that was made
	file     string // the cluster file that has the wanted nodes, or ""
}

// scaleNodes implements "scale --nodes".
func (a *app) scaleNodes(ctx context.Context, name string, o scaleOptions) error {
	v, err := a.survey(ctx, cmp.Or(name, a.cluster))
	if err != nil {
		return err
	}
	c := v.ClusterObject()
	if err := o.checkCurrent(c); err != nil {
		return err
	}
	warnings, err := c.Scale(o.to, nil)
	if err != nil {
		return err
	}
	a.warn(warnings)
	change := &layoutChange{applyOptions: o.applyOptions, before: v, wanted: c, revision: v.Layout.Revision + 1, result: "scaled"}
	if err := a.changeLayout(ctx, change); err != nil {
		return err
	}
	return a.awaitLayout(ctx, change)
}

// applyToNodes implements "apply --nodes".
func (a *app) applyToNodes(ctx context.Context, o applyOptions, documents []manifests.Document) error {
	v, err := a.survey(ctx, a.cluster)
	if err != nil {
		return err
	}
	var change *layoutChange
	var topics []v1alpha1.Object
	for _, d := range documents {
		c, isCluster := d.Object.(*v1alpha1.Cluster)
		switch meta := d.Object.Meta(); {
		case d.Object.Type().Kind == v1alpha1.KindFault:
			return fmt.Errorf("%s:%d: a fault needs a controller, and does not work with --nodes", d.File, d.Line)
		case isCluster && c.Name != v.Cluster:
			return fmt.Errorf("%s:%d: this is cluster %s, but the nodes in --nodes belong to cluster %s", d.File, d.Line, c.Name, v.Cluster)
		case isCluster && c.Spec.Shards != v.Shards:
			return fmt.Errorf("%s:%d: spec.shards is %d, but cluster %s has %d; it cannot be changed", d.File, d.Line, c.Spec.Shards, c.Name, v.Shards)
		case isCluster:
			change = &layoutChange{applyOptions: o, before: v, wanted: c, result: "configured", file: d.File}
		case meta.Namespace != "" && meta.Namespace != v.Cluster:
			return fmt.Errorf("%s:%d: topic %s belongs to cluster %s, but the nodes in --nodes belong to cluster %s", d.File, d.Line, meta.Name, meta.Namespace, v.Cluster)
		default:
			topics = append(topics, d.Object)
		}
	}
	if change != nil {
		if err := a.changeLayout(ctx, change); err != nil {
			return err
		}
	}
	if err := a.putTopics(ctx, v.Server, o, topics); err != nil || change == nil {
		return err
	}
	return a.awaitLayout(ctx, change)
}

// survey asks the nodes of --nodes. They must belong to the named cluster, unless name is empty.
func (a *app) survey(ctx context.Context, name string) (*apiclient.Survey, error) {
	v, err := a.surveyor.Survey(ctx)
	if err == nil && name != "" && name != v.Cluster {
		return nil, fmt.Errorf("the nodes in --nodes belong to cluster %s, not to %s", v.Cluster, name)
	}
	return v, err
}

func (a *app) putTopics(ctx context.Context, node *apiclient.Client, o applyOptions, topics []v1alpha1.Object) error {
	if len(topics) > 0 && (o.plan || o.dryRun != "none") {
		a.warn([]string{fmt.Sprintf("only a controller can preview changes of topics; %s not checked against the cluster", plural(len(topics), "topic"))})
		return nil
	}
	done := results{app: a}
	for _, t := range topics {
		limited, cancel := context.WithTimeout(ctx, o.timeout)
		answer, err := node.Do(limited, http.MethodPut, nodePath+"topics/"+url.PathEscape(t.Meta().Name), nil, t)
		cancel()
		if err != nil {
			return cmp.Or(done.flush(), err)
		}
		done.add(t, answer.Body, answer.Result())
	}
	return done.flush()
}

// changeLayout submits a change, unless the cluster wants these nodes already, and prints the result.
func (a *app) changeLayout(ctx context.Context, c *layoutChange) error {
	result, refusal := "unchanged", error(nil)
	readdressed := c.readdressed()
	switch {
	case len(c.moves()) > 0, readdressed != nil && c.before.Layout.Revision > 0:
		result, refusal = c.result, c.submit(ctx)
	case readdressed != nil:
		a.warn([]string{fmt.Sprintf("the new addresses of %s take effect when the nodes restart with this file", strings.Join(readdressed, ", "))})
	}
	if refusal == nil {
		a.warn(plan.ToleranceWarnings(len(c.before.Layout.Wanted()), len(c.wanted.Spec.Nodes)))
	}
	if c.plan && (refusal == nil || apiclient.RefusalCode(refusal) == http.StatusConflict) {
		return a.showPlan(c.asPlan(result, refusal))
	}
	if refusal != nil {
		return refusal
	}
	encoded, err := json.Marshal(c.wanted)
	if err != nil {
		return err
	}
	done := results{app: a}
	done.add(c.wanted, encoded, result+dryRunSuffix(c.dryRun))
	if err := done.flush(); err != nil || c.dryRun != "none" {
		return err
	}
	if c.file == "" && result != "unchanged" {
		a.warnOfOutdatedFile(c.wanted)
	}
	for _, line := range c.instructions() {
		fmt.Fprintln(a.stderr, line)
	}
	return nil
}

// submit sends the change to a node, or only has it checked.
func (c *layoutChange) submit(ctx context.Context) error {
	if c.dryRun == "client" {
		return nil
	}
	body := nodestatus.LayoutChange{Revision: c.revision}
	for _, n := range c.wanted.Spec.Nodes {
		body.Nodes = append(body.Nodes, apiclient.AddressOf(n))
	}
	dry := c.plan || c.dryRun != "none"
	ctx, cancel := context.WithTimeoutCause(ctx, raiseTimeout, errors.New("no response"))
	defer cancel()
	_, err := c.before.Server.Do(ctx, http.MethodPut, layoutPath, url.Values{"dry-run": {strconv.FormatBool(dry)}}, body)
	if unreachable, ok := errors.AsType[*apiclient.UnreachableError](err); ok {
		err = apiclient.RootCause(unreachable.Err)
	}
	if err != nil && !dry && apiclient.RefusalCode(err) == 0 {
		return fmt.Errorf("%s: %w; the nodes may have been changed: try again", c.before.Server.Base, err)
	}
	return err
}

// moves returns the nodes that would begin to join or to leave.
func (c *layoutChange) moves() (moves []v1alpha1.Move) {
	current := c.before.Layout.Wanted()
	for _, n := range c.wanted.Spec.Nodes {
		if !slices.ContainsFunc(current, func(known nodestatus.NodeAddress) bool { return known.ID == n.ID }) {
			moves = append(moves, v1alpha1.Move{Action: v1alpha1.MoveJoin, Node: n.ID, Shards: c.before.Shards, Bytes: c.before.MessageBytes()})
		}
	}
	for _, n := range current {
		if _, ok := c.wanted.Spec.Node(n.ID); !ok {
			moves = append(moves, v1alpha1.Move{Action: v1alpha1.MoveLeave, Node: n.ID, Shards: c.before.Shards})
		}
	}
	return moves
}

// readdressed returns the nodes that stay, and get another address.
func (c *layoutChange) readdressed() (names []string) {
	for _, known := range c.before.Layout.Wanted() {
		if n, ok := c.wanted.Spec.Node(known.ID); ok && apiclient.AddressOf(n) != known {
			names = append(names, n.ID)
		}
	}
	return names
}

// asPlan returns the change as a controller would describe it. refusal is nil or a *RefusedError.
func (c *layoutChange) asPlan(result string, refusal error) *v1alpha1.Plan {
	o := v1alpha1.ObjectPlan{Result: result, Moves: c.moves()}
	o.Object.Kind, o.Object.Name = v1alpha1.KindCluster, c.wanted.Name
	for _, m := range o.Moves {
		if m.Bytes != nil {
			o.BytesToCopy += *m.Bytes
		}
	}
	if refused, ok := errors.AsType[*apiclient.RefusedError](refusal); ok {
		o.Result, o.Blocked = v1alpha1.ResultRefused, []string{refused.Message}
	}
	return &v1alpha1.Plan{TypeMeta: v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindPlan}, Objects: []v1alpha1.ObjectPlan{o}}
}

// instructions says which nodes the user must start, and which must keep running.
func (c *layoutChange) instructions() (lines []string) {
	var join string
	for _, n := range c.before.Layout.Nodes {
		if n.State != nodestatus.Removed && n.State != nodestatus.Joining && c.before.Responds(n.ID) {
			join += " --join " + net.JoinHostPort(n.Host, strconv.Itoa(n.PeerPort))
		}
	}
	for _, n := range c.wanted.Spec.Nodes {
		if known, _ := c.before.Layout.Node(n.ID); known.State == nodestatus.Member || c.before.Responds(n.ID) {
			continue
		}
		if c.file == "" {
			fields := fmt.Sprintf("id: %s, host: %q, port: %d, peerPort: %d, httpPort: %d, kafkaPort: %d", n.ID, n.Host, n.Port, n.PeerPort, n.HTTPPort, n.KafkaPort)
			if n.KafkaInternalPort != 0 {
				fields += fmt.Sprint(", kafkaInternalPort: ", n.KafkaInternalPort)
			}
			lines = append(lines, "Add to the cluster file: {"+fields+"}")
		}
		file := c.file
		if isMissing(file) { // or standard input
			file = "FILE"
		}
		lines = append(lines, fmt.Sprintf("Start %s on %s with the cluster's key, unless it runs already: wiberctl node --id %[1]s --config %[3]s%[4]s", n.ID, n.Host, file, join))
	}
	for _, id := range c.leaving() {
		if c.before.Responds(id) {
			lines = append(lines, fmt.Sprintf("Keep %s running until it exits by itself; its folder is kept", id))
		}
	}
	return lines
}

// leaving returns the nodes that the cluster still has, but should not have.
func (c *layoutChange) leaving() (names []string) {
	for _, n := range c.before.Layout.Nodes {
		if _, ok := c.wanted.Spec.Node(n.ID); !ok && n.State != nodestatus.Removed {
			names = append(names, n.ID)
		}
	}
	return names
}

// awaitLayout implements --wait. It returns when the cluster has the wanted nodes, and they are ready.
func (a *app) awaitLayout(parent context.Context, c *layoutChange) error {
	if !c.wait || c.dryRun != "none" {
		return nil
	}
	ctx, cancel := context.WithTimeout(parent, c.timeout)
	defer cancel()
	progress, why := waitNotes{app: a}, "no node responds"
	for {
		if v, err := a.surveyor.Survey(ctx); err == nil && ctx.Err() == nil {
			if why = c.pending(v); why == "" {
				break
			}
			progress.print(why)
		}
		if pause(ctx, a.clock, surveyEvery) != nil {
			return cmp.Or(context.Cause(parent), fmt.Errorf("%s is not ready after %s: %s", nameOf(c.wanted), c.timeout, why))
		}
	}
	for _, id := range c.leaving() {
		fmt.Fprintf(a.stderr, "%s is removed; it may be stopped\n", id)
	}
	if a.output == "" {
		fmt.Fprintf(a.stdout, "%s ready\n", nameOf(c.wanted))
	}
	return nil
}

// pending returns why the change is not complete, or "".
func (c *layoutChange) pending(v *apiclient.Survey) string {
	if now := (&layoutChange{before: v, wanted: c.wanted}); len(now.moves()) > 0 {
		return "the cluster has other nodes: " + strings.Join(nodeIDs(v.ClusterObject()), ", ")
	}
	if ready := v1alpha1.FindCondition(v.ClusterObject().Status.Conditions, v1alpha1.ClusterReady); ready.Status != v1alpha1.ConditionTrue {
		return cmp.Or(v.Progress(), ready.Message)
	}
	return ""
}

// waitNotes prints what a wait is waiting for, if that takes a while and has changed.
type waitNotes struct {
	*app
	printed string
	next    time.Duration // on the monotonic clock; 0 before the first call
}

func (p *waitNotes) print(text string) {
	switch now := p.clock.Mono(); {
	case p.next == 0:
		p.next = now + quietFor
	case now >= p.next && text != p.printed:
		p.printed, p.next = text, now+quietFor
		fmt.Fprintln(p.stderr, "waiting: "+oneLine(text))
	}
}
