package cli

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/fielddoc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// explainWidth is the column at which explain wraps its texts.
const explainWidth = 80

// explainCommand describes the fields of objects.
func (a *app) explainCommand() *cobra.Command {
	var recursive bool
	cmd := &cobra.Command{
		Use:   "explain KIND[.FIELD…]",
		Short: "Describe the fields of clusters, topics and other objects",
		Long: `Describes a kind or one of its fields, and the fields below it. The beginning of the path
may be left out if the rest is unique. explain needs no controller.`,
		Example: `  wiberctl explain cluster.spec.retention
  wiberctl explain dedupWindow
  wiberctl explain node --recursive`,
		Args:              arguments(1, 1, "specify a kind or a field, such as topic or cluster.spec.retention", "one field at a time, with dots between its parts"),
		ValidArgsFunction: completeField,
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := findField(args[0])
			if err == nil {
				explainField(a.stdout, f, recursive)
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&recursive, "recursive", false, "list the names and types of all fields at any depth, without their descriptions")
	return cmd
}

// listIndex matches the index in a path from an error, such as spec.nodes[1].port.
var listIndex = regexp.MustCompile(`\[[\d*]*\]`)

// findField returns the field at a path, which may lack its beginning.
func findField(path string) (*fielddoc.Field, error) {
	kinds, err := fielddoc.Kinds()
	if err != nil {
		return nil, err
	}
	parts := strings.Split(strings.Trim(listIndex.ReplaceAllString(path, ""), "."), ".")
	if r, err := resourceOf(parts[0]); err == nil {
		return descend(kinds, append([]string{string(r)}, parts[1:]...))
	}
	found := fielddoc.Find(kinds, strings.Join(parts, "."))
	switch len(found) {
	case 0:
		return nil, fmt.Errorf("%q is neither a field nor a resource type (%s)", path, strings.Join(resourceNames, ", "))
	case 1:
		return found[0], nil
	}
	var paths []string
	for _, f := range found {
		paths = append(paths, f.Path)
	}
	return nil, fmt.Errorf("%q is ambiguous: use one of %s", path, strings.Join(paths, ", "))
}

// descend follows a path that begins with the name of one of the fields.
func descend(fields []*fielddoc.Field, path []string) (*fielddoc.Field, error) {
	f := &fielddoc.Field{Fields: fields}
	for _, name := range path {
		i := slices.IndexFunc(f.Fields, func(f *fielddoc.Field) bool { return strings.EqualFold(f.Name, name) })
		if i < 0 {
			return nil, fmt.Errorf(`field %q does not exist in %s; "wiberctl explain %[2]s" describes it`, name, f.Path)
		}
		f = f.Fields[i]
	}
	return f, nil
}

// explainField prints a description in the layout of kubectl.
func explainField(w io.Writer, f *fielddoc.Field, recursive bool) {
	kind, _, isField := strings.Cut(f.Path, ".")
	r, _ := resourceOf(kind) // every path begins with a kind
	fmt.Fprintf(w, "GROUP:      %s\nKIND:       %s\nVERSION:    %s\n\n", v1alpha1.Group, r, v1alpha1.Version)
	if isField {
		fmt.Fprintf(w, "FIELD: %s <%s>\n\n", f.Name, f.Type)
	}
	fmt.Fprintln(w, "DESCRIPTION:")
	printFieldText(w, f)
	if f.TypeText != "" {
		fmt.Fprintln(w)
		printWrapped(w, f.TypeText)
	}
	if len(f.Fields) > 0 {
		fmt.Fprintln(w, "\nFIELDS:")
		printFields(w, f.Fields, "  ", recursive)
	}
}

func printFields(w io.Writer, fields []*fielddoc.Field, indent string, recursive bool) {
	for _, f := range fields {
		if f.Deprecated {
			continue
		}
		fmt.Fprintf(w, "%s%s\t<%s>\n", indent, f.Name, f.Type)
		if recursive {
			printFields(w, f.Fields, indent+"  ", true)
		} else {
			printFieldText(w, f)
			fmt.Fprintln(w)
		}
	}
}

func printFieldText(w io.Writer, f *fielddoc.Field) {
	printWrapped(w, f.Text)
	if len(f.Values) > 0 {
		printWrapped(w, "Values: "+strings.Join(f.Values, ", "))
	}
	if f.Default != "" {
		printWrapped(w, "Default: "+f.Default)
	}
}

// printWrapped prints an indented paragraph.
func printWrapped(w io.Writer, text string) {
	const indent = "   " // each word adds a space
	line := indent
	for word := range strings.FieldsSeq(text) {
		if line != indent && len(line)+1+len(word) > explainWidth {
			fmt.Fprintln(w, line)
			line = indent
		}
		line += " " + word
	}
	fmt.Fprintln(w, line)
}

// completeField completes the next part of a path.
func completeField(_ *cobra.Command, args []string, typed string) (paths []string, _ cobra.ShellCompDirective) {
	fields, err := fielddoc.Kinds()
	prefix := typed[:strings.LastIndex(typed, ".")+1]
	if prefix != "" {
		var parent *fielddoc.Field
		if parent, err = findField(prefix); err == nil {
			fields = parent.Fields
		}
	}
	for _, f := range fields {
		if err == nil && len(args) == 0 && !f.Deprecated {
			paths = append(paths, prefix+f.Path[strings.LastIndex(f.Path, ".")+1:])
		}
	}
	return paths, noFiles | cobra.ShellCompDirectiveNoSpace
}
