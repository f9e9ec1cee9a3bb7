package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// editTimeout is how long the controller may take to read or change an object.
const editTimeout = time.Minute

// editHelp is the comment at the top of the file that the user edits.
const editHelp = `# Edit the object below. Comments at the top are ignored.
# Saving the file and closing the editor applies the changes; without changes the edit is cancelled.
`

// editCommand changes an object in an editor.
func (a *app) editCommand() *cobra.Command {
	var t target
	cmd := &cobra.Command{
		Use:   "edit cluster|topic NAME",
		Short: "Change a cluster or topic in an editor",
		Long: `Opens a cluster or topic in an editor and applies the changes that you save. Set VISUAL
or EDITOR to choose the editor; the default is vi.

If a change is invalid, the editor opens again with the error at the top. To cancel, close
it without another change; the file with your changes is then kept.`,
		Example: `  wiberctl edit topic orders
  EDITOR="code --wait" wiberctl edit cluster/demo`,
		ValidArgsFunction: a.completeEditable,
		Args:              parsed(&t, editable("edit")),
		RunE: func(cmd *cobra.Command, _ []string) error {
			object, err := a.findEditable(cmd.Context(), "edit", t)
			if err != nil {
				return err
			}
			return a.edit(cmd.Context(), object)
		},
	}
	a.yesFlag(cmd)
	return cmd
}

func (a *app) completeEditable(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 1 || len(args) == 1 && strings.Contains(args[0], "/") {
		return nil, noFiles
	}
	return a.completeObjects("cluster", "topic")(cmd, args, typed)
}

// editable returns a parser of arguments that name one cluster or topic, or have a bare name. verb is
// the command.
func editable(verb string) func(args []string) (target, error) {
	return func(args []string) (target, error) {
		if len(args) == 0 {
			return target{}, checkEditable(verb, target{})
		}
		targets, err := parseToChange(args)
		switch {
		case err != nil:
			return target{}, err
		case len(targets) > 1:
			return target{}, checkEditable(verb, target{})
		}
		return targets[0], checkEditable(verb, targets[0])
	}
}

func checkEditable(verb string, t target) error {
	switch {
	case len(t.names) > 1:
	case t.resource == v1alpha1.KindNode:
		return fmt.Errorf("a node is part of its cluster: %s cluster NAME", verb)
	case len(t.names) == 0:
	case t.resource == v1alpha1.KindGroup:
		return errors.New(`a consumer group has no settings; "wiberctl reset group" changes its offsets`)
	case t.resource == v1alpha1.KindFault:
		return errors.New("a fault cannot be changed; delete it, and create another")
	case t.resource != v1alpha1.KindEvent:
		return nil
	}
	return fmt.Errorf("specify what to %s: cluster NAME or topic NAME", verb)
}

// findEditable returns the object that a result of editable refers to.
func (a *app) findEditable(ctx context.Context, verb string, t target) (v1alpha1.Object, error) {
	targets, err := findKinds(ctx, a.controller(), []target{t}, toChange)
	if err != nil {
		return nil, err
	}
	return refer(targets[0].resource, targets[0].names[0]), checkEditable(verb, targets[0])
}

// edit opens the object in an editor and sends the result to the controller. If the result is
// invalid, edit opens the editor again, until the change is accepted or the user gives up.
func (a *app) edit(ctx context.Context, o v1alpha1.Object) error {
	if a.settings.Editor() == "vi" && !isTerminal(a.stdin) && !isTerminal(a.stdout.w) {
		return errors.New("vi needs a terminal; use wiberctl apply -f FILE, or choose another editor with VISUAL or EDITOR")
	}
	s := a.controller()
	s.Timeout = editTimeout
	answer, err := s.Object(ctx, o)
	if err != nil {
		return err
	}
	if o, err = manifests.DecodeObject(o.Type().Kind, answer.Body); err != nil {
		return fmt.Errorf("read the response from %s: %w", s.Base, err)
	}
	read := *o.Meta()
	*o.Meta() = v1alpha1.ObjectMeta{Name: read.Name, Namespace: read.Namespace, Labels: read.Labels, Annotations: read.Annotations}
	var b bytes.Buffer
	if err := manifests.EncodeYAML(&b, o); err != nil {
		return err
	}
	file, err := os.CreateTemp("", "wiberctl-edit-*.yaml") // only this user can read the file (mode 0600)
	if err != nil {
		return fmt.Errorf("create a file to edit: %w", err)
	}
	path := file.Name()
	if err := file.Close(); err != nil {
		return errors.Join(err, os.Remove(path))
	}

	original, text := b.Bytes(), b.Bytes()
	for refusal := error(nil); ; {
		edited, err := a.openEditor(path, editHeader(refusal), text)
		switch unchanged := len(edited) == 0 || bytes.Equal(edited, original); {
		case err != nil && unchanged:
			return errors.Join(err, os.Remove(path))
		case err != nil:
			return &keptEditError{err, path}
		case unchanged:
			fmt.Fprintln(a.stdout, "edit cancelled: no changes")
			return os.Remove(path)
		case refusal != nil && bytes.Equal(edited, text):
			return &keptEditError{refusal, path}
		}
		text = edited
		answer, err := a.putEdited(ctx, s, &read, o, text)
		switch {
		case err == nil:
			a.warn(answer.Warnings())
			fmt.Fprintf(a.stdout, "%s %s\n", nameOf(o), answer.Result())
			return os.Remove(path)
		case errors.As(err, new(manifests.Errors)), apiclient.RefusalCode(err) == http.StatusUnprocessableEntity:
			refusal = err
		default:
			return &keptEditError{err, path}
		}
	}
}

// keptEditError means that an edit was not applied and the edited file was kept.
type keptEditError struct {
	err  error
	path string
}

func (e *keptEditError) Error() string {
	return fmt.Sprintf("%v\nThe edit was not applied; your changes are in %s.", e.err, e.path)
}

func (e *keptEditError) Unwrap() error { return e.err }

// editHeader returns the comment at the top of the file: the help text, followed by the errors of
// the previous attempt.
func editHeader(refusal error) string {
	if refusal == nil {
		return editHelp
	}
	var wrong manifests.Errors
	if !errors.As(refusal, &wrong) {
		return editHelp + "#\n# " + oneLine(refusal.Error()) + "\n"
	}
	above := strings.Count(editHelp, "\n") + 1 + len(wrong)
	var b strings.Builder
	b.WriteString(editHelp + "#\n")
	for _, e := range wrong {
		b.WriteString("# error")
		if e.Line > 0 {
			fmt.Fprintf(&b, " in line %d", above+e.Line)
		}
		fmt.Fprintf(&b, ": %s\n", oneLine(e.Error()))
	}
	return b.String()
}

// openEditor writes header and text to the file, opens it in the user's editor, and returns the
// edited text without the comments at the top.
func (a *app) openEditor(path, header string, text []byte) ([]byte, error) {
	if err := os.WriteFile(path, append([]byte(header), text...), 0o600); err != nil {
		return text, fmt.Errorf("write the file to edit: %w", err)
	}
	interrupts := make(chan os.Signal, 1) // Ctrl-C in the editor must not end wiberctl
	signal.Notify(interrupts, os.Interrupt)
	defer signal.Stop(interrupts)
	editor := a.settings.Editor()
	failure := proc.Edit(editor, path, a.stdin, a.stdout.w, a.stderr)
	if failure != nil {
		failure = fmt.Errorf("the editor (%s) failed: %w; choose another with VISUAL or EDITOR", editor, failure)
	}
	edited, err := os.ReadFile(path)
	if err != nil {
		return text, errors.Join(failure, fmt.Errorf("read the edited file: %w", err))
	}
	for bytes.HasPrefix(edited, []byte("#")) {
		_, edited, _ = bytes.Cut(edited, []byte("\n"))
	}
	return edited, failure
}

// putEdited sends the edited text of an object to the controller. The parameters "read" and "before"
// are the metadata and the object before the edit. If the object has changed on the controller since
// then, the controller refuses the request. If the text is invalid, the error has the type
// manifests.Errors.
func (a *app) putEdited(ctx context.Context, s *apiclient.Client, read *v1alpha1.ObjectMeta, before v1alpha1.Object, text []byte) (apiclient.Response, error) {
	o, err := decodeChanged(read, before.Type().Kind, text)
	if err != nil {
		return apiclient.Response{}, err
	}
	if t, ok := before.(*v1alpha1.Topic); ok {
		markRemovedCompaction(t, o.(*v1alpha1.Topic))
	}
	m := o.Meta()
	m.UID = read.UID
	m.ResourceVersion = read.ResourceVersion
	m.Generation = read.Generation
	// Ctrl-C in the editor may have canceled ctx, so start a new context.
	ctx, stop := signal.NotifyContext(context.WithoutCancel(ctx), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := a.confirmSpec(ctx, s, o); err != nil {
		return apiclient.Response{}, err
	}
	return s.Put(ctx, o, nil)
}

// markRemovedAnnotations makes a topic lose the annotations that the user has removed. It would keep
// Kafka's settings, and all annotations if the request had none. The empty values are not stored.
func markRemovedAnnotations(read, changed *v1alpha1.ObjectMeta) {
	if len(changed.Annotations) == 0 && len(read.Annotations) > 0 {
		changed.Annotations = map[string]string{v1alpha1.AnnotationRestoring: ""}
	}
	for key := range read.Annotations {
		if _, kept := changed.Annotations[key]; !kept && strings.HasPrefix(key, v1alpha1.AnnotationKafkaPrefix) {
			changed.Annotations[key] = ""
		}
	}
}

// markRemovedCompaction makes a topic lose its compaction policy if the user has removed it.
func markRemovedCompaction(read, changed *v1alpha1.Topic) {
	if read.Spec.Compacted() && changed.Spec.Compaction.Policy == "" {
		changed.Spec.Compaction.Policy = v1alpha1.CompactionNone
	}
}

// decodeChanged reads an object that the user has changed, and prepares it for the controller. The
// parameter "read" is the metadata that it had before.
func decodeChanged(read *v1alpha1.ObjectMeta, kind string, text []byte) (v1alpha1.Object, error) {
	o, err := manifests.DecodeObject(kind, text)
	if err != nil {
		return nil, err
	}
	m := o.Meta()
	for _, f := range []struct{ name, is, was string }{{"name", m.Name, read.Name}, {"namespace", m.Namespace, read.Namespace}} {
		if f.is != f.was {
			return nil, manifests.Errors{{Field: "metadata." + f.name, Message: fmt.Sprintf("cannot change from %q to %q", f.was, f.is)}}
		}
	}
	if kind == v1alpha1.KindTopic {
		markRemovedAnnotations(read, m)
	}
	_, err = prepare([]manifests.Document{{Object: o}})
	return o, err
}
