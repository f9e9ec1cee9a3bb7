package manifests

import (
	"bytes"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// decodeFile decodes the documents of a file. data must not be longer than MaxFileBytes. listed
// reports whether one of the documents is a list of objects.
func decodeFile(name string, data []byte) (docs []Document, listed bool, errs Errors) {
	d := &decoder{file: name}
	for _, root := range d.parse(data) {
		d.document(root)
	}
	slices.SortStableFunc(d.errs, func(a, b *Error) int { return a.Line - b.Line })
	return d.docs, d.listed, d.errs
}

// decoder converts the YAML nodes of one file to objects.
type decoder struct {
	file    string
	docs    []Document
	errs    Errors
	listed  bool           // whether the file contains a list of objects, even an empty one
	values  int            // number of values read so far, including expanded aliases
	lines   map[string]int // maps the path of each field in the current document to its line
	warning string         // for the current object
}

// To abort the current document, the decoder adds an error to errs and then panics with stop{}. The
// method stopped recovers from this panic.
type stop struct{}

func (d *decoder) stopped() {
	if r := recover(); r != nil {
		if _, ok := r.(stop); !ok {
			panic(r)
		}
	}
}

func (d *decoder) errorf(line int, field, format string, args ...any) {
	if len(d.errs) < maxErrors {
		d.errs = append(d.errs, &Error{File: d.file, Line: line, Field: field, Message: fmt.Sprintf(format, args...)})
	}
}

// parse returns the root node of each document. JSON is read by a JSON parser, because it may
// contain tabs and escapes that YAML does not allow.
func (d *decoder) parse(data []byte) []*yaml.Node {
	data = withoutMarks(data)
	if trimmed := bytes.TrimSpace(data); len(trimmed) > 0 && trimmed[0] == '{' && json.Valid(trimmed) {
		root, err := jsonTree(data)
		if err != nil {
			d.errorf(0, "", "%v", err)
			return nil
		}
		return []*yaml.Node{root}
	}
	var roots []*yaml.Node
	for dec := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var root yaml.Node
		err := dec.Decode(&root)
		if errors.Is(err, io.EOF) {
			return roots
		}
		if err != nil {
			line, message := yamlError(err, data)
			d.errorf(line, "", "%s", message)
			return roots
		}
		if content := contentOf(&root); content != nil && d.merge(content) {
			roots = append(roots, content)
		}
	}
}

// byteOrderMark is added by some editors at the start of a file.
var byteOrderMark = []byte("\ufeff")

// withoutMarks removes byte order marks from the start of every line, not just the first. The input
// may consist of several concatenated files, and each of them may begin with such a mark.
func withoutMarks(data []byte) []byte {
	data = bytes.TrimPrefix(data, byteOrderMark)
	return bytes.ReplaceAll(data, append([]byte("\n"), byteOrderMark...), []byte("\n"))
}

// contentOf returns the value of a document, or nil if it is empty or contains only comments.
func contentOf(root *yaml.Node) *yaml.Node {
	if root.Kind != yaml.DocumentNode || len(root.Content) == 0 {
		return nil
	}
	if c := root.Content[0]; c.Kind != yaml.ScalarNode || c.Tag != "!!null" {
		return c
	}
	return nil
}

// document reads one document. It can be an object, a list of objects, or a cluster in the short
// form, which has only the fields of the spec.
func (d *decoder) document(root *yaml.Node) {
	defer d.stopped()
	d.lines = map[string]int{}
	root = d.resolve(root, "")
	if root.Kind != yaml.MappingNode {
		d.errorf(root.Line, "", "is %s, not an object with apiVersion, kind, metadata and spec", describe(root))
		return
	}
	kind, hasKind := d.header(root, "kind")
	version, hasVersion := d.header(root, "apiVersion")
	if !hasKind && !hasVersion && (child(root, "nodes") != nil || child(root, "replicas") != nil) {
		d.shortForm(root)
		return
	}
	if !hasVersion || version != v1alpha1.APIVersion {
		d.errorf(lineOf(root, "apiVersion"), "apiVersion", "is %q; use %s", version, v1alpha1.APIVersion)
		return
	}
	if item, ok := strings.CutSuffix(kind, "List"); ok {
		d.list(root, item)
		return
	}
	d.object(root, kind, "")
}

// header returns the string value of a top-level field, and whether the field exists.
func (d *decoder) header(root *yaml.Node, key string) (string, bool) {
	n := child(root, key)
	if n == nil {
		return "", false
	}
	n = d.resolve(n, key)
	if n.Kind != yaml.ScalarNode || n.Tag != "!!str" {
		d.errorf(n.Line, key, "is %s, not a string", describe(n))
		panic(stop{})
	}
	return n.Value, true
}

// declared is an object that users can declare in a manifest.
type declared interface {
	v1alpha1.Object
	Validate() v1alpha1.FieldErrors
}

// object reads an object of the given kind. In error messages, prefix is put before the path of
// each field, for example "items[2]." for an item of a list.
func (d *decoder) object(root *yaml.Node, kind, prefix string) {
	var object declared
	switch kind {
	case v1alpha1.KindCluster:
		object = v1alpha1.NewCluster()
	case v1alpha1.KindTopic:
		object = v1alpha1.NewTopic()
	case v1alpha1.KindFault:
		object = v1alpha1.NewFault()
	case v1alpha1.KindNode:
		d.errorf(lineOf(root, "kind"), prefix+"kind", "Node objects are created by the controller; add the node to spec.nodes of its Cluster")
		return
	default:
		d.errorf(lineOf(root, "kind"), prefix+"kind", "is %q; use %s, %s or %s", kind, v1alpha1.KindCluster, v1alpha1.KindTopic, v1alpha1.KindFault)
		return
	}
	defer func() { d.warning = "" }()
	before := len(d.errs)
	v := reflect.ValueOf(object).Elem()
	d.value(root, v, strings.TrimSuffix(prefix, "."), 0)
	if len(d.errs) > before || !d.sameType(root, object.Type(), kind, prefix) {
		return
	}
	v.FieldByName("Status").SetZero()
	var open unplaced
	switch o := object.(type) {
	case *v1alpha1.Cluster:
		open = d.complete(o, prefix+"spec.")
	case *v1alpha1.Fault:
		o.Default()
	}
	d.finish(root, Document{Object: object, unplaced: open}, object.Validate(), prefix)
}

// complete sets the defaults of a cluster, and expands ~ in its data root. spec is the prefix of the
// paths of the spec's fields.
func (d *decoder) complete(c *v1alpha1.Cluster, spec string) unplaced {
	_, hasRoot := d.lines[spec+"dataRoot"]
	open := unplaced{ports: c.Spec.Replicas != 0 && c.Spec.NodeTemplate.IsZero(), defaultRoot: !hasRoot}
	c.Default()
	// The body of a request has no file name. Its sender may have another home folder.
	if d.file != "" {
		c.Spec.DataRoot = expandHome(c.Spec.DataRoot)
	}
	if !filepath.IsAbs(c.Spec.DataRoot) {
		open.root = c.Spec.DataRoot
	}
	return open
}

// expandHome returns the result of config.Path, or else path, which the validation then refuses. Nodes
// use this package, and importing config would link its libraries into users' tests.
func expandHome(path string) string {
	first, rest, _ := strings.Cut(path, "/")
	if home, err := os.UserHomeDir(); err == nil && first == "~" && !strings.Contains(path, "/$") {
		return filepath.Join(home, rest)
	}
	return path
}

// sameType checks that an object has the expected kind and API version. The check is needed for the
// items of a list, because the document method checks only the list's own kind and version.
func (d *decoder) sameType(root *yaml.Node, got *v1alpha1.TypeMeta, kind, prefix string) bool {
	if got.Kind != kind {
		d.errorf(lineOf(root, "kind"), prefix+"kind", "is %q in a list of %s objects", got.Kind, kind)
		return false
	}
	if got.APIVersion != v1alpha1.APIVersion {
		d.errorf(lineOf(root, "apiVersion"), prefix+"apiVersion", "is %q; use %s", got.APIVersion, v1alpha1.APIVersion)
		return false
	}
	return true
}

// finish records the validation errors or, if there are none, the object.
func (d *decoder) finish(root *yaml.Node, doc Document, errs v1alpha1.FieldErrors, prefix string) {
	d.invalid(root, errs, prefix)
	if len(errs) == 0 {
		doc.File, doc.Line, doc.Warning = d.file, root.Line, d.warning
		d.docs = append(d.docs, doc)
	}
}

// invalid adds the given validation errors to d.errs. It puts prefix before the field path of each.
func (d *decoder) invalid(root *yaml.Node, errs v1alpha1.FieldErrors, prefix string) {
	for _, e := range errs {
		d.errorf(d.line(prefix+e.Field, root.Line), prefix+e.Field, "%s", e.Message)
	}
}

// withoutSpec removes "spec." from the field paths in errs. It is used for input that has the
// fields of the spec at the top level, without a "spec" key. The short form of a cluster is such
// input.
func withoutSpec(errs v1alpha1.FieldErrors) v1alpha1.FieldErrors {
	for i := range errs {
		errs[i].Field = strings.TrimPrefix(errs[i].Field, "spec.")
		errs[i].Message = strings.ReplaceAll(errs[i].Message, " spec.", " ")
	}
	return errs
}

// line returns the line number of the field at path. For a field that is not in the document, it
// returns the line of the nearest enclosing field that is present. If there is none, it returns its
// last argument.
func (d *decoder) line(path string, otherwise int) int {
	for path != "" {
		if line, ok := d.lines[path]; ok {
			return line
		}
		path = path[:max(0, strings.LastIndexAny(path, ".["))]
	}
	return otherwise
}

// shortForm reads a cluster in the short form, which is only the spec.
func (d *decoder) shortForm(root *yaml.Node) {
	defer func() { d.warning = "" }()
	if nodes := child(root, "nodes"); child(root, "replicas") == nil && nodes.Tag == "!!null" {
		d.errorf(lineOf(root, "nodes"), "nodes", "is %s, not a list", describe(nodes))
		return
	}
	c := v1alpha1.NewCluster()
	c.Name = DefaultCluster
	before := len(d.errs)
	d.value(root, reflect.ValueOf(&c.Spec).Elem(), "", 0)
	if len(d.errs) > before {
		return
	}
	open := d.complete(c, "")
	d.finish(root, Document{Object: c, unplaced: open}, withoutSpec(c.Validate()), "")
}

// topicSpec reads the fields of a topic's spec.
func (d *decoder) topicSpec(root *yaml.Node, spec *v1alpha1.TopicSpec) {
	defer d.stopped()
	d.lines = map[string]int{}
	d.value(root, reflect.ValueOf(spec).Elem(), "", 0)
	if len(d.errs) == 0 {
		d.invalid(root, withoutSpec(spec.Validate()), "")
	}
}

// value decodes the YAML node n into v. path is the field path of n in the document.
func (d *decoder) value(n *yaml.Node, v reflect.Value, path string, depth int) {
	if depth > maxDepth {
		d.errorf(n.Line, path, "values are nested more than %d levels deep", maxDepth)
		panic(stop{})
	}
	if _, seen := d.lines[path]; !seen {
		d.lines[path] = n.Line
	}
	n = d.resolve(n, path)
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		d.text(n, u, path)
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		d.structure(n, v, path, depth)
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[v1alpha1.Patterns]() && n.Kind == yaml.ScalarNode {
			v.Set(reflect.ValueOf(v1alpha1.Patterns{""}))
			d.scalar(n, v.Index(0), path)
			return
		}
		if n.Kind != yaml.SequenceNode {
			d.errorf(n.Line, path, "is %s, not a list", describe(n))
			return
		}
		list := reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content))
		for i, item := range n.Content {
			d.value(item, list.Index(i), fmt.Sprintf("%s[%d]", path, i), depth+1)
		}
		v.Set(list)
	case reflect.Map:
		d.stringMap(n, v, path, depth)
	default:
		d.scalar(n, v, path)
	}
}

// structure reads a YAML mapping into a struct. It matches the keys of the mapping with the JSON
// names of the struct's fields.
func (d *decoder) structure(n *yaml.Node, v reflect.Value, path string, depth int) {
	if n.Kind != yaml.MappingNode {
		example := ""
		if v.Type() == reflect.TypeFor[v1alpha1.Retention]() {
			example = " such as {age: 7d} or, to keep everything, {age: -1, bytes: -1, messages: -1}"
		}
		d.errorf(n.Line, path, "is %s, not an object%s", describe(n), example)
		return
	}
	if v.Type() == reflect.TypeFor[v1alpha1.Retention]() && isZeroRetention(n) {
		d.warning = (&Error{File: d.file, Line: d.lines[path], Field: path, Message: zeroRetention}).Error()
		return
	}
	fields := fieldsOf(v.Type())
	for i, key := range d.keys(n, path) {
		at := join(path, key.Value)
		f, ok := fields[key.Value]
		if !ok {
			d.errorf(key.Line, at, "unknown field%s", suggestion(key.Value, fields))
			continue
		}
		before := len(d.errs)
		d.lines[at] = key.Line
		field := v.FieldByIndex(f.Index)
		if isEmptySection(n.Content[2*i+1], field) {
			continue
		}
		if v.Type() == reflect.TypeFor[v1alpha1.Retention]() && d.resolve(n.Content[2*i+1], at).Value == "-1" {
			field.SetInt(v1alpha1.NoLimit)
			if field.Type() == reflect.TypeFor[v1alpha1.Duration]() {
				field.SetInt(int64(v1alpha1.Forever))
			}
			continue
		}
		if value := n.Content[2*i+1]; f.Tag.Get("unit") == "optional" && d.resolve(value, at).Tag == "!!str" {
			var size v1alpha1.Size
			d.text(d.resolve(value, at), &size, at)
			field.SetInt(int64(size))
		} else if f.Tag.Get("written") == "code" && d.resolve(value, at).Tag == "!!int" {
			field.SetString(d.resolve(value, at).Value)
		} else {
			d.value(value, field, at, depth+1)
		}
		if len(d.errs) == before && f.Tag.Get("written") == "positive" && field.Int() < 1 {
			least := any(1)
			if _, ok := field.Interface().(v1alpha1.Duration); ok {
				least = v1alpha1.MinRetentionAge
				if v.Type() == reflect.TypeFor[v1alpha1.Compaction]() {
					least = time.Millisecond
				}
			}
			d.errorf(key.Line, at, "is %v; the minimum is %v", field.Interface(), least)
		}
	}
}

// isEmptySection reports whether an object or a list has no value, as when all its lines are
// commented out. That is the same as leaving it out. A missing number or string remains an error,
// because it is more likely an unset variable of a template.
func isEmptySection(n *yaml.Node, field reflect.Value) bool {
	kind := field.Kind()
	return n.Tag == "!!null" && (kind == reflect.Struct || kind == reflect.Slice || kind == reflect.Map)
}

// stringMap reads labels and annotations.
func (d *decoder) stringMap(n *yaml.Node, v reflect.Value, path string, depth int) {
	if n.Kind != yaml.MappingNode {
		d.errorf(n.Line, path, "is %s, not an object with names and values", describe(n))
		return
	}
	m := reflect.MakeMapWithSize(v.Type(), len(n.Content)/2)
	for i, key := range d.keys(n, path) {
		item := reflect.New(v.Type().Elem()).Elem()
		d.value(n.Content[2*i+1], item, join(path, key.Value), depth+1)
		m.SetMapIndex(reflect.ValueOf(key.Value), item)
	}
	if m.Len() > 0 {
		v.Set(m)
	}
}

// keys returns the keys of a mapping, and adds errors for repeated ones.
func (d *decoder) keys(n *yaml.Node, path string) []*yaml.Node {
	keys := make([]*yaml.Node, 0, len(n.Content)/2)
	first := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := d.resolve(n.Content[i], path)
		if key.Kind != yaml.ScalarNode {
			d.errorf(key.Line, path, "has %s as the name of a field", describe(key))
			panic(stop{})
		}
		if line, ok := first[key.Value]; ok {
			d.errorf(key.Line, join(path, key.Value), "is already set in line %d", line)
		}
		first[key.Value] = key.Line
		keys = append(keys, key)
	}
	return keys
}

// text reads a value with its own format: a duration, a size or a time.
func (d *decoder) text(n *yaml.Node, u encoding.TextUnmarshaler, path string) {
	example := "2026-11-22T10:00:00Z"
	if _, ok := u.(*v1alpha1.Duration); ok {
		example = "10s"
	} else if size, ok := u.(*v1alpha1.Size); ok {
		if plain, ok := plainSize(n); ok {
			*size = plain
			return
		}
		example = "512MB"
	} else if n.Kind == yaml.ScalarNode && n.Tag == "!!null" {
		return // a time may be null
	}
	if n.Kind != yaml.ScalarNode || n.Tag == "!!null" || n.Tag == "!!bool" {
		d.errorf(n.Line, path, "is %s, not a value such as %s", describe(n), example)
		return
	}
	if err := u.UnmarshalText([]byte(n.Value)); err != nil {
		d.errorf(n.Line, path, "%v", err)
	}
}

var decimal = regexp.MustCompile(`^-?(0|[1-9][0-9]*)$`)

// scalar reads a string, a number or a boolean.
func (d *decoder) scalar(n *yaml.Node, v reflect.Value, path string) {
	switch kind := v.Kind(); kind {
	case reflect.String:
		switch {
		case n.Kind != yaml.ScalarNode || n.Tag == "!!null":
			d.errorf(n.Line, path, "is %s, not a string", describe(n))
		case n.Tag != "!!str":
			d.errorf(n.Line, path, "is %s, not a string; write %q", describe(n), n.Value)
		default:
			v.SetString(n.Value)
		}
	case reflect.Bool:
		value := strings.ToLower(n.Value)
		if n.Kind != yaml.ScalarNode || n.Tag != "!!bool" || value != "true" && value != "false" {
			d.errorf(n.Line, path, "is %s; use true or false", describe(n))
			return
		}
		v.SetBool(value == "true")
	case reflect.Int, reflect.Int32, reflect.Int64, reflect.Uint64:
		if n.Kind != yaml.ScalarNode || n.Tag != "!!int" || !decimal.MatchString(n.Value) {
			d.errorf(n.Line, path, "is %s; use a whole decimal number", describe(n))
			return
		}
		if kind == reflect.Uint64 {
			u, err := strconv.ParseUint(n.Value, 10, 64)
			if err != nil {
				d.errorf(n.Line, path, "%s is out of range", n.Value)
			}
			v.SetUint(u)
			return
		}
		i, err := strconv.ParseInt(n.Value, 10, 64)
		if err != nil || v.OverflowInt(i) {
			d.errorf(n.Line, path, "%s is out of range", n.Value)
			return
		}
		v.SetInt(i)
	default:
		panic(fmt.Sprintf("manifests: no way to read a %s at %s", v.Type(), path))
	}
}

const tooManyValues = "the file has more than %d values, including expanded aliases"

// resolve follows aliases and counts the values, so that a short file cannot expand to a huge
// document.
func (d *decoder) resolve(n *yaml.Node, path string) *yaml.Node {
	for {
		if d.values++; d.values > maxValues {
			d.errorf(n.Line, path, tooManyValues, maxValues)
			panic(stop{})
		}
		if n.Kind != yaml.AliasNode {
			return n
		}
		n = n.Alias
	}
}

func child(mapping *yaml.Node, key string) *yaml.Node {
	if mapping == nil {
		return nil
	}
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return nil
}

func lineOf(mapping *yaml.Node, key string) int {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i].Line
		}
	}
	return mapping.Line
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// describe returns a phrase for n, such as "a list" or "the number 17". It is used in error
// messages such as "is a list, not a string".
func describe(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "an object"
	case yaml.SequenceNode:
		return "a list"
	case yaml.ScalarNode:
		value := n.Value
		if len(value) > 40 {
			value = strings.ToValidUTF8(value[:40], "") + "…"
		}
		switch n.Tag {
		case "!!null":
			return "without a value"
		case "!!str":
			return fmt.Sprintf("the string %q", value)
		case "!!int", "!!float":
			return "the number " + value
		case "!!bool":
			return value
		}
		return fmt.Sprintf("%q", value)
	}
	return "not a value"
}
