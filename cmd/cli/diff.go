package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// diffTimeout is how long diff waits for a cluster that is starting.
const diffTimeout = 10 * time.Second

// diffCommand shows what apply would change.
func (a *app) diffCommand() *cobra.Command {
	var files []string
	cmd := &cobra.Command{
		Use:   "diff -f FILE|FOLDER|-",
		Short: "Show what apply would change",
		Long: `Compares manifests in files, folders or standard input with the existing clusters and
topics, and prints what "apply" would change:

  ~ a field with its old and new value
  + a field that is added
  - a field that is removed

The controller checks the manifests but changes nothing. Objects that are not in the
files are not compared, because "apply" never deletes them.

The exit status is 0 if there are no differences, 1 if there are any, and 2 after an error.`,
		Example: `  wiberctl diff -f cluster.yaml
  wiberctl get topic orders -o yaml | sed 's/partitions: 1/partitions: 3/' | wiberctl diff -f -`,
		Annotations: map[string]string{errorStatusKey: "2"},
		Args:        noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(files) == 0 {
				return usage(cmd, errors.New("specify what to compare: -f FILE, -f FOLDER or -f -"))
			}
			return a.diff(cmd.Context(), files)
		},
	}
	filesFlag(cmd, &files, "")
	return cmd
}

func (a *app) diff(ctx context.Context, files []string) error {
	documents, err := a.documents(ctx, "compare", files)
	if documents == nil || err != nil {
		return err
	}
	s := a.controller()
	s.Timeout = diffTimeout
	if err := a.place(ctx, s, documents); err != nil {
		return err
	}
	differs := false
	err = a.preview(ctx, s, documents, nil, func(o v1alpha1.Object, p *preview) {
		switch p.result {
		case "unchanged":
			return
		case "created":
			fmt.Fprintf(a.stdout, "%s (new)\n", nameOf(o))
		default:
			fmt.Fprintln(a.stdout, nameOf(o))
		}
		differs = true
		printChanges(a.stdout, p.changes)
	})
	if err == nil && differs {
		return silentError{status: 1}
	}
	return err
}

// dryRun prints what apply would change. query has the parameters of the requests.
func (a *app) dryRun(ctx context.Context, s *apiclient.Client, documents []manifests.Document, query url.Values) error {
	done := results{app: a}
	err := a.preview(ctx, s, documents, query, func(o v1alpha1.Object, p *preview) {
		done.add(o, p.object, p.result+dryRunSuffix("server"))
		if a.output == "" && p.result != "created" { // the changes of a new object would list every field
			printChanges(a.stdout, p.changes)
		}
	})
	return cmp.Or(done.flush(), err)
}

// preview is what apply would change in an object.
type preview struct {
	result   string          // created, configured or unchanged
	object   json.RawMessage // as it would be stored
	changes  []manifests.Change
	warnings []string
}

// preview asks the controller what apply would change, and calls show for each document. If the
// controller refuses a document, preview continues with the next one, as app.send does.
func (a *app) preview(ctx context.Context, s *apiclient.Client, documents []manifests.Document, query url.Values, show func(v1alpha1.Object, *preview)) error {
	dry := url.Values{"dryRun": {"All"}}
	maps.Copy(dry, query)
	created := map[string]bool{} // true for each cluster that apply would create
	// A fault may depend on a cluster that would begin to allow faults, or on a new topic.
	allowing, newTopics := map[string]bool{}, map[[2]string]bool{}
	for _, d := range documents {
		cluster, dependent := d.Object.Meta().Namespace, false
		if f, ok := d.Object.(*v1alpha1.Fault); ok {
			topic, _, _ := f.Spec.Partition()
			dependent = allowing[cluster] || newTopics[[2]string{cluster, topic}]
		}
		p, err := previewObject(ctx, s, d.Object, dry, created[cluster] || dependent)
		switch code := apiclient.RefusalCode(err); {
		case code != 0 && code != http.StatusServiceUnavailable:
			a.fail(err)
			continue
		case err != nil:
			return err
		}
		switch o := d.Object.(type) {
		case *v1alpha1.Cluster:
			created[o.Name] = p.result == "created"
			allowing[o.Name] = o.Spec.AllowFaults && slices.ContainsFunc(p.changes, func(c manifests.Change) bool { return c.Field == "spec.allowFaults" })
		case *v1alpha1.Topic:
			newTopics[[2]string{cluster, o.Name}] = p.result == "created"
		}
		show(d.Object, p)
		a.warn(p.warnings)
	}
	return a.failure()
}

// previewObject compares the current object with the result of applying o. dependent means that
// o needs something that apply has yet to create. The controller cannot check such an object, so it is
// reported as new without a request.
func previewObject(ctx context.Context, s *apiclient.Client, o v1alpha1.Object, query url.Values, dependent bool) (*preview, error) {
	before, after := apiclient.Response{Body: []byte("{}")}, apiclient.Response{Status: http.StatusCreated}
	var err error
	if dependent {
		after.Body, err = json.Marshal(o)
	} else if before, err = s.Object(ctx, o); err == nil || apiclient.RefusalCode(err) == http.StatusNotFound {
		after, err = s.Put(ctx, o, query)
	}
	if err != nil {
		return nil, err
	}
	var was, is written
	if before.Status != http.StatusNotFound {
		err = json.Unmarshal(before.Body, &was)
	}
	if err := errors.Join(err, json.Unmarshal(after.Body, &is)); err != nil {
		return nil, fmt.Errorf("read the response from %s: %w", s.Base, err)
	}
	return &preview{after.Result(), after.Body, manifests.Changes(was, is), after.Warnings()}, nil
}

// written is the part of an object that users write.
type written struct {
	Metadata struct {
		Labels      map[string]string `json:"labels,omitempty"`
		Annotations map[string]string `json:"annotations,omitempty"`
	} `json:"metadata"`
	Spec any `json:"spec,omitempty"`
}

func printChanges(w io.Writer, changes []manifests.Change) {
	for _, c := range changes {
		switch {
		case c.Old == nil:
			fmt.Fprintf(w, "  + %s: %s\n", c.Field, oneLine(*c.New))
		case c.New == nil:
			fmt.Fprintf(w, "  - %s: %s\n", c.Field, oneLine(*c.Old))
		default:
			fmt.Fprintf(w, "  ~ %s: %s -> %s\n", c.Field, oneLine(*c.Old), oneLine(*c.New))
		}
	}
}
