package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	// waitEvery is the interval at which an object is checked.
	waitEvery = 100 * time.Millisecond
	// waitForever is the timeout that is used if --timeout is negative.
	waitForever = 100 * 365 * 24 * time.Hour
)

// waitCommand waits until objects meet conditions.
func (a *app) waitCommand() *cobra.Command {
	var conditions []string
	var timeout time.Duration
	var all bool
	var targets []target
	cmd := &cobra.Command{
		Use:   "wait KIND/NAME… --for=…",
		Short: "Wait for a condition",
		Long: `Returns when every object meets every --for. Exits with status 1 if that takes longer than
--timeout.

  --for=condition=Ready          the condition is True
  --for=condition=Ready=False    the condition has this value
  --for=create                   the object exists
  --for=delete                   the object does not exist
  --for=jsonpath='{.status.pid}'
                                 the field is set
  --for=jsonpath='{.status.phase}'=Running
                                 the field has this value

The objects do not have to exist yet, nor does the controller have to run yet. A condition
counts only if it applies to the current spec: its observedGeneration must have reached the
object's generation. For a node, this means that its process has the current settings. A cluster
is not Ready while nodes join or leave.`,
		Example: `  wiberctl wait cluster/demo --for=condition=Ready --timeout=60s
  wiberctl wait node/n2 --for=condition=Ready --for=jsonpath='{.status.restarts}'=1
  wiberctl wait nodes --all --for=condition=CaughtUp
  wiberctl wait topic/orders --for=create`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("specify an object: KIND/NAME, as in node/n1")
			}
			return withSelector(&targets, parseTargets)(cmd, args)
		},
		ValidArgsFunction: a.completeObject("cluster", "node", "topic", "fault"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			wanted, err := parseConditions(conditions)
			if err != nil {
				return usage(cmd, err)
			}
			for _, t := range targets {
				switch {
				case len(t.names) == 0 && !all && t.selector == nil:
					return usage(cmd, fmt.Errorf("specify %s: %s/NAME, or --all", t.resource.plural(), t.resource.singular()))
				case len(t.names) > 0 && all:
					return usage(cmd, errors.New("specify names or --all, not both"))
				}
			}
			if timeout < 0 {
				timeout = waitForever
			}
			ctx, stop := a.readContext(cmd.Context())
			defer stop()
			return a.wait(ctx, targets, wanted, timeout)
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&conditions, "for", nil, "the `condition` to wait for: condition=NAME[=VALUE], create, delete, jsonpath=EXPRESSION[=VALUE]; may be repeated, and all must be met")
	flags.DurationVar(&timeout, "timeout", 30*time.Second, "how long to wait; 0 checks once, a negative value waits forever")
	flags.BoolVar(&all, "all", false, "wait for all existing objects of the kind")
	selectorFlag(cmd)
	directFlag(cmd)
	complete(cmd, "for", completeCondition)
	return cmd
}

// completeCondition completes --for of wait.
func completeCondition(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	if !strings.HasPrefix(typed, "condition=") {
		return []string{"condition=", "create", "delete", "jsonpath="}, noFiles | cobra.ShellCompDirectiveNoSpace
	}
	var all []string
	for _, name := range []string{
		v1alpha1.NodeReady, v1alpha1.ClusterProgressing, v1alpha1.ClusterDegraded, v1alpha1.ClusterQuorumAvailable, v1alpha1.ClusterSynced,
		v1alpha1.ClusterMixedVersions, v1alpha1.ClusterScaling,
		v1alpha1.NodeProcessRunning, v1alpha1.NodeJoined, v1alpha1.NodeCaughtUp,
	} {
		all = append(all, "condition="+name)
	}
	return all, noFiles
}

// conditions holds the values of all --for flags. An object must meet all of them at the same time.
type conditions []condition

// condition is the parsed value of one --for flag.
type condition struct {
	kind  string // condition, create, delete or jsonpath
	name  string // the condition's name, or the jsonpath template
	value string
	any   bool // set if --for gives no value, so that every non-empty value matches
}

func parseConditions(texts []string) (conditions, error) {
	if len(texts) == 0 {
		return nil, errors.New("specify what to wait for: --for=condition=Ready, create, delete or jsonpath=…")
	}
	var all conditions
	for _, text := range texts {
		c, err := parseCondition(text)
		if err != nil {
			return nil, fmt.Errorf("--for=%s: %w", text, err)
		}
		all = append(all, c)
	}
	return all, nil
}

func parseCondition(text string) (condition, error) {
	kind, rest, given := strings.Cut(text, "=")
	w := condition{kind: strings.ToLower(kind)}
	switch w.kind {
	case "create", "delete":
		if given {
			return w, errors.New(w.kind + " takes no value")
		}
		return w, nil
	case "condition":
		w.name, w.value, given = strings.Cut(rest, "=")
		if !given {
			w.value = string(v1alpha1.ConditionTrue)
		}
		if w.name == "" || w.value == "" {
			return w, errors.New("use condition=NAME or condition=NAME=VALUE, as in condition=Ready")
		}
		return w, nil
	case "jsonpath":
		w.name, w.value, given = cutTemplate(rest)
		w.any = !given
		if w.name == "" {
			return w, errors.New("use jsonpath=EXPRESSION or jsonpath=EXPRESSION=VALUE, as in jsonpath='{.status.phase}'=Running")
		}
		if err := printJSONPath(new(bytes.Buffer), w.name, []byte("{}")); err != nil {
			return w, err
		}
		return w, nil
	}
	return w, errors.New("use condition=NAME, create, delete or jsonpath=EXPRESSION")
}

// cutTemplate splits a text such as {.status.phase}=Running into a template and a value. It splits
// at the first "=" after the last closing brace, or at the first "=" if there are no braces. It
// removes quotes around the value.
func cutTemplate(text string) (template, value string, given bool) {
	brace := strings.LastIndex(text, "}") + 1
	before, value, given := strings.Cut(text[brace:], "=")
	for _, quote := range []string{`"`, `'`} {
		if len(value) > 1 && strings.HasPrefix(value, quote) && strings.HasSuffix(value, quote) {
			value = value[1 : len(value)-1]
		}
	}
	return text[:brace] + before, value, given
}

// met reports whether an object meets all conditions. If it does not, the result why gives the
// reason. For an object that does not exist, pass nil.
func (all conditions) met(object json.RawMessage) (ok bool, why string) {
	for _, w := range all {
		if ok, why := w.met(object); !ok {
			return false, why
		}
	}
	return true, ""
}

func (w *condition) met(object json.RawMessage) (ok bool, why string) {
	switch {
	case w.kind == "delete":
		return object == nil, "it exists"
	case object == nil:
		return false, "it does not exist"
	case w.kind == "create":
		return true, ""
	case w.kind == "condition":
		return w.metCondition(object)
	}
	var out bytes.Buffer
	if err := printJSONPath(&out, w.name, object); err != nil {
		return false, err.Error()
	}
	switch got := out.String(); {
	case got == "":
		return false, w.name + " is not set"
	case w.any || got == w.value:
		return true, ""
	default:
		return false, fmt.Sprintf("%s is %s", w.name, oneLine(got))
	}
}

func (w *condition) metCondition(object json.RawMessage) (ok bool, why string) {
	var o struct {
		Metadata v1alpha1.ObjectMeta `json:"metadata"`
		Status   struct {
			ObservedGeneration int64                `json:"observedGeneration"`
			Conditions         []v1alpha1.Condition `json:"conditions"`
		} `json:"status"`
	}
	if err := json.Unmarshal(object, &o); err != nil {
		return false, err.Error()
	}
	for _, c := range o.Status.Conditions {
		observed := cmp.Or(c.ObservedGeneration, o.Status.ObservedGeneration)
		switch {
		case !strings.EqualFold(c.Type, w.name):
		case observed != 0 && observed < o.Metadata.Generation:
			return false, fmt.Sprintf("%s is %s for generation %d, and generation %d is not observed yet", c.Type, c.Status, observed, o.Metadata.Generation)
		case strings.EqualFold(string(c.Status), w.value):
			return true, ""
		default:
			why := fmt.Sprintf("%s is %s", c.Type, c.Status)
			if c.Message != "" {
				why += ": " + oneLine(c.Message)
			}
			return false, why
		}
	}
	return false, "it has no condition " + w.name
}

// wait returns when every object meets the conditions.
func (a *app) wait(ctx context.Context, targets []target, wanted conditions, timeout time.Duration) error {
	w := &waiter{app: a, server: a.controller(), deadline: a.clock.Mono() + timeout}
	if err := w.reach(ctx); err != nil {
		return err
	}
	for i, t := range targets {
		if len(t.names) > 0 {
			continue
		}
		names, err := findNames(ctx, w.server, t)
		if err != nil {
			return err
		}
		targets[i].names = names
		if len(names) == 0 && t.selector != nil {
			return fmt.Errorf("no %s match %s", t.resource.plural(), t.selector)
		}
		if len(names) == 0 {
			return fmt.Errorf("there are no %s", t.resource.plural())
		}
	}
	for _, t := range targets {
		for _, name := range t.names {
			why, err := w.await(ctx, t.resource, name, wanted)
			if err != nil {
				return err
			}
			if why != "" {
				a.fail(fmt.Errorf("timed out waiting for the condition on %s/%s: %s", t.resource.plural(), name, why))
				continue
			}
			fmt.Fprintf(a.stdout, "%s/%s condition met\n", t.resource.singular(), name)
		}
	}
	return a.failure()
}

// waiter waits for objects, one after the other, until a common deadline.
type waiter struct {
	app      *app
	server   *apiclient.Client
	deadline time.Duration
	lost     bool // whether a lost connection was reported
}

// pause waits until the next check. It returns false if the deadline has passed.
func (w *waiter) pause(ctx context.Context) (bool, error) {
	left := w.deadline - w.app.clock.Mono()
	if left <= 0 {
		return false, nil
	}
	if pause(ctx, w.app.clock, min(waitEvery, left)) != nil {
		return false, errInterrupted
	}
	return true, nil
}

// reach waits until a process responds at the controller's address, because the controller may
// still be starting.
func (w *waiter) reach(ctx context.Context) error {
	if w.server.Instead != nil {
		return nil
	}
	for first := true; ; first = false {
		who, err := w.server.Look(ctx)
		switch {
		case ctx.Err() != nil:
			return errInterrupted
		case err != nil && !errors.As(err, new(*apiclient.UnreachableError)):
			return err
		case err == nil && who != apiclient.Absent:
			return nil
		case err == nil:
			err = &apiclient.UnreachableError{Base: w.server.Base, Err: syscall.ECONNREFUSED}
		}
		if first && w.deadline > w.app.clock.Mono() {
			fmt.Fprintf(w.app.stderr, "no controller is running at %s yet; waiting for one\n", w.server.Base)
		}
		if more, interrupted := w.pause(ctx); !more {
			return cmp.Or(interrupted, err)
		}
	}
}

// await waits until an object meets the conditions. If the deadline passes first, the result why
// describes the unmet condition. Otherwise that result is empty.
func (w *waiter) await(ctx context.Context, r resource, name string, wanted conditions) (why string, err error) {
	uid := ""
	for {
		object, err := w.look(ctx, r, name)
		refused := new(apiclient.RefusedError)
		switch {
		case ctx.Err() != nil:
			return "", errInterrupted
		case errors.As(err, &refused) && refused.Code == http.StatusServiceUnavailable:
			why = refused.Message // the topic's cluster is starting, or the controller is shutting down
		case errors.As(err, new(*apiclient.NoNodeError)):
			why = err.Error()
		case errors.As(err, new(*apiclient.UnreachableError)):
			why = "the controller does not respond"
			if !w.lost {
				w.lost = true
				fmt.Fprintf(w.app.stderr, "the controller at %s does not respond; retrying\n", w.server.Base)
			}
		case err != nil:
			return "", err
		default:
			if w.lost {
				w.lost = false
				fmt.Fprintln(w.app.stderr, "reconnected")
			}
			if object != nil {
				meta, err := apiclient.MetaOf(object)
				if err != nil {
					return "", err
				}
				uid = cmp.Or(uid, meta.UID)
				if meta.UID != uid && len(wanted) == 1 && wanted[0].kind == "delete" {
					object = nil // the object was deleted, and another one has its name
				}
			}
			var ok bool
			if ok, why = wanted.met(object); ok {
				return "", nil
			}
		}
		if more, err := w.pause(ctx); !more {
			return why, err
		}
	}
}

// look reads an object. It returns nil if there is none.
func (w *waiter) look(ctx context.Context, r resource, name string) (json.RawMessage, error) {
	limited, cancel := context.WithTimeout(ctx, max(w.deadline-w.app.clock.Mono(), time.Second))
	defer cancel()
	var object json.RawMessage
	err := w.server.Get(limited, r.path(name), nil, &object)
	switch {
	case apiclient.RefusalCode(err) == http.StatusNotFound:
		return nil, nil
	case errors.Is(err, context.DeadlineExceeded):
		return nil, &apiclient.UnreachableError{Base: w.server.Base, Err: err}
	}
	return object, err
}
