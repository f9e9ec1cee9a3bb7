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
	"os"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/patch"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// patchAttempts limits how often a patch is applied while others keep changing the object.
const patchAttempts = 20

// patchOptions are the flags of patch.
type patchOptions struct{ text, file, patchType, dryRun string }

// patchCommand changes some fields of an object.
func (a *app) patchCommand() *cobra.Command {
	var o patchOptions
	var t target
	cmd := &cobra.Command{
		Use:   "patch cluster|topic NAME -p PATCH",
		Short: "Change some fields of a cluster or topic",
		Long: `Changes the fields that a patch names, and keeps all others. The patch is JSON or YAML, of
one of these types:

  strategic   the fields to set; null removes one, so that it gets its default. spec.nodes
              is merged by id and spec.access by name; "$patch: delete" removes an item
  merge       the same, but lists are replaced (RFC 7386)
  json        a list of operations (RFC 6902)

If the object changes in the meantime, the patch is applied to the new version.`,
		Example: `  wiberctl patch topic orders -p '{"spec":{"partitions":6}}'
  wiberctl patch cluster default -p 'spec: {nodes: [{id: n2, labels: {zone: b}}]}'
  wiberctl patch cluster default --type json -p '[{"op":"remove","path":"/spec/retention"}]'
  wiberctl patch cluster default --patch-file memory.yaml --dry-run=server -o yaml`,
		Annotations:       map[string]string{outputsKey: writeOutputs},
		ValidArgsFunction: a.completeEditable,
		Args:              parsed(&t, editable("patch")),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if (o.text == "") == (o.file == "") {
				return usage(cmd, errors.New("specify the patch with either -p PATCH or --patch-file FILE"))
			}
			if err := checkDryRun(o.dryRun); err != nil {
				return usage(cmd, err)
			}
			apply, err := a.readPatch(cmd.Context(), o)
			if err != nil {
				return err
			}
			object, err := a.findEditable(cmd.Context(), "patch", t)
			if err != nil {
				return err
			}
			return a.patch(cmd.Context(), object, apply, o.dryRun)
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.text, "patch", "p", "", "the `patch`, as JSON or YAML")
	flags.StringVar(&o.file, "patch-file", "", "the `file` with the patch, or - for standard input")
	flags.StringVar(&o.patchType, "type", patch.Strategic, "`strategic|merge|json`: the type of the patch")
	dryRunFlag(cmd, &o.dryRun, "client reads the object and checks the result; server also checks it with the controller")
	a.yesFlag(cmd)
	complete(cmd, "patch", cobra.NoFileCompletions)
	complete(cmd, "type", oneOf(patch.Strategic, patch.Merge, patch.JSON))
	return cmd
}

func (a *app) readPatch(ctx context.Context, o patchOptions) (patch.Func, error) {
	if o.file == "" {
		return patch.Parse(o.patchType, "--patch", []byte(o.text))
	}
	name, from := "stdin", a.stdin
	if o.file != manifests.Stdin {
		path, err := config.Path(o.file)
		if err != nil {
			return nil, err
		}
		file, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("--patch-file: %w", err)
		}
		defer file.Close()
		name, from = o.file, file
	}
	text, err := interruptible(ctx, func() ([]byte, error) { return io.ReadAll(io.LimitReader(from, manifests.MaxFileBytes+1)) })
	if err != nil {
		return nil, err
	}
	return patch.Parse(o.patchType, name, text)
}

// patch reads an object, applies the patch and writes the result. The controller refuses that if the
// object has changed since it was read, and patch then starts again.
func (a *app) patch(ctx context.Context, o v1alpha1.Object, apply patch.Func, dryRun string) error {
	s := a.controller()
	s.Timeout = editTimeout
	var conflict error
	var tried string // the version that had the conflict
	for range patchAttempts {
		current, err := s.Object(ctx, o)
		if err != nil {
			return err
		}
		read, err := apiclient.MetaOf(current.Body)
		if err != nil {
			return fmt.Errorf("read the response from %s: %w", s.Base, err)
		}
		if conflict != nil && read.ResourceVersion == tried {
			break // the conflict has another cause
		}
		next, err := patched(o.Type().Kind, &read, current.Body, apply)
		if err != nil {
			return fmt.Errorf("cannot patch %s: %w", nameOf(o), err)
		}
		if conflict = a.putPatched(ctx, s, current.Body, next, dryRun); apiclient.RefusalCode(conflict) != http.StatusConflict {
			break
		}
		tried = read.ResourceVersion
	}
	return conflict
}

// patched returns the object to write. read is the metadata of current.
func patched(kind string, read *v1alpha1.ObjectMeta, current []byte, apply patch.Func) (v1alpha1.Object, error) {
	text, err := apply(current)
	if err != nil {
		return nil, err
	}
	o, err := decodeChanged(read, kind, text)
	if err != nil {
		return nil, err
	}
	if t, ok := o.(*v1alpha1.Topic); ok {
		var before v1alpha1.Topic
		if err := json.Unmarshal(current, &before); err != nil {
			return nil, err
		}
		markRemovedCompaction(&before, t)
	}
	// A patch may name the version that it is meant for. The generation stays unset, because with it
	// the controller would overwrite labels and annotations that have changed since.
	wanted, err := apiclient.MetaOf(text)
	o.Meta().UID, o.Meta().ResourceVersion = cmp.Or(wanted.UID, read.UID), cmp.Or(wanted.ResourceVersion, read.ResourceVersion)
	return o, err
}

// putPatched writes an object and prints the result.
func (a *app) putPatched(ctx context.Context, s *apiclient.Client, current []byte, next v1alpha1.Object, dryRun string) (err error) {
	var answer apiclient.Response
	switch dryRun {
	case "client":
		answer.Body, err = json.Marshal(next)
	case "server":
		answer, err = s.Put(ctx, next, url.Values{"dryRun": {"All"}})
	default:
		if err = a.confirmSpec(ctx, s, next); err == nil {
			answer, err = s.Put(ctx, next, nil)
		}
	}
	if err != nil {
		return err
	}
	var was, is written
	if err := errors.Join(json.Unmarshal(current, &was), json.Unmarshal(answer.Body, &is)); err != nil {
		return fmt.Errorf("read the response from %s: %w", s.Base, err)
	}
	result := "patched"
	if len(manifests.Changes(was, is)) == 0 {
		result += " (no change)"
	}
	a.warn(answer.Warnings())
	done := results{app: a}
	done.add(next, answer.Body, result+dryRunSuffix(dryRun))
	return done.flush()
}
