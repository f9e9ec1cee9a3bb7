// Package manifests reads and writes the documents in which users declare clusters, topics
// and faults.
//
// Decoding is strict. An unknown, misspelt or repeated field, a wrong type or an invalid
// value is an error with file, line and field:
//
//	cluster.yaml:7: spec.nodes[1].port: is the string "91o2"; use a whole decimal number
//
// All documents of all files are read, completed with defaults and validated before anything is
// returned. If any document is invalid, only errors are returned. A caller therefore cannot apply
// the valid part of an invalid input.
//
// Invariants, each with a test of the same name:
//
//	Strict:    no part of the input is ignored, with two exceptions: the status of an
//	           object, and the Node objects in a List. The controller adds both to the
//	           output of the get command.
//	Bounded:   the size of the input, its nesting depth and the expansion of YAML aliases
//	           are limited. The limits are checked before the memory is allocated.
//	RoundTrip: Decode reads the output of EncodeYAML as the same object.
//
// The meaning and validation of fields are in manifests/v1alpha1. This is the only
// package that imports a YAML parser. Start reading at Decode.
package manifests

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Limits of the input.
const (
	// MaxFileBytes is the maximum size of a file, of standard input, and of an HTTP request's body.
	MaxFileBytes = 1 << 20
	// MaxTotalBytes is the maximum total size of the files that one call of Decode reads.
	MaxTotalBytes = 16 << 20
	// maxDepth is the maximum nesting depth of values.
	maxDepth = 32
	// maxValues is the maximum number of values in a file, including expanded aliases.
	maxValues = 200_000
	// maxErrors is the maximum number of reported errors per file.
	maxErrors = 50
)

// Stdin is the path for standard input.
const Stdin = "-"

// DefaultCluster is the name given to a cluster that is declared in the short form, which has only
// the fields of the spec.
const DefaultCluster = "default"

// ErrEmptyList means that the input contains a list but no object at all. An example is the output
// of "get topics -o yaml" for a cluster without topics. It is returned wrapped in another error.
var ErrEmptyList = errors.New("empty list")

// Document is a declared object, validated and with its defaults set.
type Document struct {
	// Object is a *v1alpha1.Cluster, a *v1alpha1.Topic or a *v1alpha1.Fault.
	Object v1alpha1.Object
	// File and Line locate the start of the document. File is the path as given, or "stdin".
	File string
	Line int
	// Warning is set if the document is valid but may not have the intended effect. It names the
	// file, the line and the field.
	Warning string

	unplaced unplaced
}

// Error is an error in the input.
type Error struct {
	File    string // empty if the input is the body of an HTTP request
	Line    int    // the first line is 1; 0 if the line is unknown
	Field   string // for example spec.nodes[1].port; empty if the error is not in a field
	Message string
}

// Error returns "file:line: field: message", omitting the parts that are unknown.
func (e *Error) Error() string {
	var b strings.Builder
	if e.File != "" {
		b.WriteString(e.File)
		if e.Line > 0 {
			fmt.Fprintf(&b, ":%d", e.Line)
		}
		b.WriteString(": ")
	}
	if e.Field != "" {
		b.WriteString(e.Field)
		b.WriteString(": ")
	}
	b.WriteString(e.Message)
	return b.String()
}

// Errors are all errors in the input, in the order of files and lines.
type Errors []*Error

// Error returns one error per line.
func (errs Errors) Error() string {
	lines := make([]string, len(errs))
	for i, e := range errs {
		lines[i] = e.Error()
	}
	return strings.Join(lines, "\n")
}

// Fields returns the errors without files and lines, for the HTTP API.
func (errs Errors) Fields() v1alpha1.FieldErrors {
	fields := make(v1alpha1.FieldErrors, len(errs))
	for i, e := range errs {
		fields[i] = v1alpha1.FieldError{Field: e.Field, Message: e.Message}
	}
	return fields
}

// Decode reads files, folders and "-" (stdin). In a folder it reads the *.yaml, *.yml and *.json
// files in alphabetical order, except for hidden files and subfolders. It returns either all
// documents or an error. If the content is invalid, the error has the type Errors.
func Decode(paths []string, stdin io.Reader) ([]Document, error) {
	if len(paths) == 0 {
		return nil, errors.New("no file given: specify a file, a folder or - with -f")
	}
	var (
		docs   []Document
		errs   Errors
		names  []string
		listed bool
		total  int
	)
	for _, path := range paths {
		files, err := filesAt(path)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			name, data, err := readFile(file, stdin)
			if err != nil {
				return nil, err
			}
			if total += len(data); total > MaxTotalBytes {
				return nil, fmt.Errorf("%s: more than %d bytes of manifests at once; apply them in parts", name, MaxTotalBytes)
			}
			more, list, bad := decodeFile(name, data)
			names = append(names, name)
			listed = listed || list
			docs = append(docs, more...)
			errs = append(errs, bad...)
		}
	}
	return checked(docs, listed, errs, strings.Join(names, ", "))
}

// checked returns docs if the input as a whole is valid. It returns an error if errs is not empty,
// if an object is declared twice, or if there is no object at all.
func checked(docs []Document, listed bool, errs Errors, where string) ([]Document, error) {
	errs = append(errs, repeated(docs)...)
	switch {
	case len(errs) > 0:
		return nil, errs
	case len(docs) > 0:
		return docs, nil
	case listed:
		return nil, fmt.Errorf("%w in %s", ErrEmptyList, where)
	}
	return nil, fmt.Errorf("no object in %s", where)
}

// DecodeBytes is like Decode for the content of one file. name is used in errors.
func DecodeBytes(name string, data []byte) ([]Document, error) {
	if len(data) > MaxFileBytes {
		return nil, tooLarge(name)
	}
	docs, listed, errs := decodeFile(name, data)
	return checked(docs, listed, errs, name)
}

// DecodeObject reads the body of an HTTP request. The body must contain exactly one object of the
// given kind, as JSON or YAML. DecodeObject sets the object's defaults and validates it. If the
// content is invalid, the error has the type Errors.
func DecodeObject(kind string, data []byte) (v1alpha1.Object, error) {
	d, err := DecodeDocument(kind, data)
	return d.Object, err
}

// DecodeDocument is like DecodeObject, but its result can be passed to Place.
func DecodeDocument(kind string, data []byte) (Document, error) {
	docs, err := DecodeBytes("", data)
	if err != nil {
		return Document{}, err
	}
	if len(docs) != 1 {
		return Document{}, Errors{{Message: fmt.Sprintf("the request contains %d objects; send one", len(docs))}}
	}
	if got := docs[0].Object.Type().Kind; got != kind {
		return Document{}, Errors{{Field: "kind", Message: fmt.Sprintf("is %s; this path accepts only a %s", got, kind)}}
	}
	return docs[0], nil
}

// DecodeTopicSpec reads the body of the request PUT /v1/topics/{t} of a node's HTTP API. The body
// contains the fields of a topic's spec, as JSON or YAML. DecodeTopicSpec sets the defaults and
// validates the spec. Any error that it returns has the type Errors.
func DecodeTopicSpec(data []byte) (v1alpha1.TopicSpec, error) {
	if len(data) > MaxFileBytes {
		return v1alpha1.TopicSpec{}, tooLarge("")
	}
	d := &decoder{}
	spec := v1alpha1.DefaultTopicSpec()
	switch roots := d.parse(data); {
	case len(d.errs) > 0:
	case len(roots) > 1:
		d.errorf(0, "", "the request contains %d documents; send one", len(roots))
	case len(roots) == 1:
		d.topicSpec(roots[0], &spec)
	}
	if len(d.errs) > 0 {
		return v1alpha1.TopicSpec{}, d.errs
	}
	return spec, nil
}

// repeated returns an error for each document that has the same kind, namespace and name as an
// earlier one.
func repeated(docs []Document) Errors {
	var errs Errors
	seen := map[string]Document{}
	for _, doc := range docs {
		meta := doc.Object.Meta()
		kind := doc.Object.Type().Kind
		key := kind + "\x00" + meta.Namespace + "\x00" + meta.Name
		if first, ok := seen[key]; ok {
			errs = append(errs, &Error{File: doc.File, Line: doc.Line, Field: "metadata.name",
				Message: fmt.Sprintf("%s %q is already declared at %s:%d", kind, meta.Name, first.File, first.Line)})
			continue
		}
		seen[key] = doc
	}
	return errs
}

// filesAt returns the manifest files in path if path is a folder. Otherwise it returns path itself.
func filesAt(path string) ([]string, error) {
	if path == Stdin {
		return []string{path}, nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, readError(path, err)
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, readError(path, err)
	}
	var files []string
	for _, e := range entries {
		switch filepath.Ext(e.Name()) {
		case ".yaml", ".yml", ".json":
			if !e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
				files = append(files, filepath.Join(path, e.Name()))
			}
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("no *.yaml, *.yml or *.json file in the folder %s", path)
	}
	slices.Sort(files)
	return files, nil
}

// readFile returns the content of a file, and the name that error messages use for the file.
func readFile(path string, stdin io.Reader) (name string, data []byte, err error) {
	r := stdin
	name = "stdin"
	if path != Stdin {
		name = path
		f, err := os.Open(path)
		if err != nil {
			return name, nil, readError(path, err)
		}
		defer f.Close()
		r = f
	} else if stdin == nil {
		return name, nil, errors.New("standard input is not available")
	}
	data, err = io.ReadAll(io.LimitReader(r, MaxFileBytes+1))
	if err != nil {
		return name, nil, readError(name, err)
	}
	if len(data) > MaxFileBytes {
		return name, nil, tooLarge(name)
	}
	return name, data, nil
}

func readError(path string, err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	return fmt.Errorf("read %s: %w", path, err)
}

func tooLarge(name string) error {
	return Errors{{File: name, Message: fmt.Sprintf("is larger than the maximum of %d bytes", MaxFileBytes)}}
}
