package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// plan implements "apply --plan". It fails if an object would be refused or blocked. mayStart says
// whether the apply would start a controller if none is running.
func (a *app) plan(ctx context.Context, s *apiclient.Client, documents []manifests.Document, mayStart bool) error {
	who, err := s.Look(ctx)
	if err == nil {
		err = checkPort(s, who)
	}
	if err != nil {
		return err
	}
	var plan *v1alpha1.Plan
	if who == apiclient.Absent && mayStart && a.settings.ServerIsDefault() {
		plan, err = a.planWithoutController(ctx, s.Cluster, documents)
	} else if err = a.place(ctx, s, documents); err == nil {
		plan, err = s.Plan(ctx, documents)
	}
	if err != nil {
		return err
	}
	return a.showPlan(plan)
}

// showPlan prints a plan. It fails if an object would be refused or blocked.
func (a *app) showPlan(plan *v1alpha1.Plan) (err error) {
	if a.output != "" {
		err = a.printValue(plan)
	} else {
		printPlan(a.stdout, plan)
	}
	for _, o := range plan.Objects {
		if len(o.Blocked) > 0 && err == nil {
			return silentError{}
		}
	}
	return err
}

func (a *app) planWithoutController(ctx context.Context, cluster string, documents []manifests.Document) (*v1alpha1.Plan, error) {
	if err := a.checkWritable(); err != nil {
		return nil, err
	}
	o, err := a.controllerOptions()
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(a.stderr, "no controller is running; apply would start one with the state folder %s\n", o.State)
	plan, warnings, err := controller.Plan(ctx, o, cluster, documents)
	a.warn(warnings)
	return plan, err
}

func printPlan(w io.Writer, plan *v1alpha1.Plan) {
	for _, o := range plan.Objects {
		fmt.Fprintf(w, "%s.%s/%s %s (plan)\n", strings.ToLower(o.Object.Kind), v1alpha1.Group, o.Object.Name, o.Result)
		changes := make([]manifests.Change, len(o.Changes))
		for i, c := range o.Changes {
			changes[i] = manifests.Change(c)
		}
		printChanges(w, changes)
		line := func(format string, args ...any) { fmt.Fprintf(w, "  %s\n", oneLine(fmt.Sprintf(format, args...))) }
		for i, step := range o.Actions {
			if step.Host != "" {
				step.Node += " on " + step.Host
			}
			line("%d. %s %s: %s", i+1, step.Action, step.Node, step.Reason)
		}
		for _, m := range o.Moves {
			line("%s", describeMove(m))
		}
		if o.BytesToCopy > 0 {
			line("To copy: about %s", bytesCell(o.BytesToCopy))
		}
		if t := o.Tolerance; t != nil && len(o.Actions) > 0 {
			line("Tolerated failures: %s", describeTolerance(*t, o.Result == "created"))
		}
		switch l := o.FeatureLevel; {
		case l == nil:
		case l.Before != l.After:
			line("Feature level: raised from %d to %d, which cannot be undone", l.Before, l.After)
		case len(o.Actions) > 0:
			line("Feature level: stays at %d", l.After)
		}
		for _, r := range o.Removals {
			line("%s", describeRemoval(r))
		}
		for _, text := range o.Warnings {
			line("Warning: %s", text)
		}
		for _, text := range o.Blocked {
			line("Blocked: %s", text)
		}
	}
}

func describeMove(m v1alpha1.Move) string {
	if m.Action == v1alpha1.MoveLeave {
		return fmt.Sprintf("Move: %s leaves and gives up %s; its folder is kept", m.Node, plural(m.Shards, "shard"))
	}
	size := "size unknown"
	if m.Bytes != nil {
		size = "about " + bytesCell(*m.Bytes)
	}
	return fmt.Sprintf("Move: %s joins and copies %s (%s)", m.Node, plural(m.Shards, "shard"), size)
}

func describeTolerance(t v1alpha1.Tolerance, created bool) string {
	count := func(n int) string {
		if n < 0 {
			return "no quorum"
		}
		return strconv.Itoa(n)
	}
	switch {
	case created:
		return count(t.After)
	case t.During < min(t.Before, t.After):
		return fmt.Sprintf("%s now, %s during the change, %s afterwards", count(t.Before), count(t.During), count(t.After))
	}
	return fmt.Sprintf("%s now, %s afterwards", count(t.Before), count(t.After))
}

func describeRemoval(r v1alpha1.Removal) string {
	limits := strings.Join(r.Retention.Limits(), ", ")
	if r.Messages == 0 {
		return fmt.Sprintf("Retention: topic %s is limited to %s; no message is removed now", r.Topic, limits)
	}
	return fmt.Sprintf("Deletes data: topic %s is limited to %s; about %d of its %d %s (%s) are removed", r.Topic, limits, r.Messages, r.Stored, strings.ToLower(countHeader(r.Gaps)), bytesCell(r.Bytes))
}
