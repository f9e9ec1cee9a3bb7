// Package fielddoc describes the fields of the API's objects, for "wiberctl explain".
//
// It has no texts of its own. It reads the doc comments of the types from their source, which is
// embedded in the program, and replaces Go's names in them by those that users see. Every field has a
// text (TestEveryFieldHasAText).
//
// Start reading at Kinds.
package fielddoc

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Field describes a field, or a whole kind.
type Field struct {
	Name       string // as in JSON
	Path       string // such as cluster.spec.retention
	Type       string // such as "integer" or "[]Object"
	Text       string // one paragraph
	TypeText   string // a paragraph about the fields of an object, if Text is not that already
	Default    string // empty if there is none, or if it depends on other fields
	Values     []string
	Deprecated bool
	Fields     []*Field // of the object, or of the items of the list
}

// Kinds returns the descriptions of all kinds.
func Kinds() ([]*Field, error) {
	s, err := readSource(v1alpha1.Source, nodestatus.Source)
	if err != nil {
		return nil, err
	}
	var kinds []*Field
	for _, k := range []struct {
		name     string
		defaults v1alpha1.Object
	}{
		{v1alpha1.KindCluster, v1alpha1.NewCluster()},
		{v1alpha1.KindTopic, v1alpha1.NewTopic()},
		{v1alpha1.KindFault, v1alpha1.NewFault()},
		{v1alpha1.KindNode, new(v1alpha1.Node)},
		{v1alpha1.KindGroup, new(v1alpha1.ConsumerGroup)},
		{v1alpha1.KindEvent, new(v1alpha1.Event)},
	} {
		*k.defaults.Type() = v1alpha1.TypeMeta{} // a manifest must have these fields
		kind := &Field{Name: k.name, Path: strings.ToLower(k.name)}
		s.describe(kind, reflect.ValueOf(k.defaults))
		kinds = append(kinds, kind)
	}
	return kinds, nil
}

// Find returns the fields whose path is the given one or ends in it, whatever the case.
func Find(in []*Field, path string) (found []*Field) {
	for _, f := range in {
		if strings.HasSuffix(strings.ToLower("."+f.Path), strings.ToLower("."+path)) {
			found = append(found, f)
		}
		found = append(found, Find(f.Fields, path)...)
	}
	return found
}

// scalars has the names of the types that have a format of their own.
var scalars = map[string]string{"Duration": "duration", "Size": "size", "Time": "time", "MicroTime": "time"}

// describe completes f from its type and default value.
func (s *source) describe(f *Field, v reflect.Value) {
	t := v.Type()
	switch kind := t.Kind(); {
	case kind == reflect.Pointer && !v.IsNil():
		s.describe(f, v.Elem())
		return
	case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Map:
		f.Type += map[reflect.Kind]string{reflect.Slice: "[]", reflect.Map: "map[string]"}[kind]
		s.describe(f, reflect.Zero(t.Elem()))
		return
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		f.Type += cmp.Or(scalars[t.Name()], "string")
	case kind == reflect.Struct:
		f.Type += "Object"
		if f.TypeText = s.text(t.String(), t); f.Text == "" {
			f.Text, f.TypeText = f.TypeText, ""
		}
		s.addFields(f, v)
		return
	case kind == reflect.String:
		f.Type, f.Values = f.Type+"string", slices.Clone(s.enums[t.String()])
	case kind == reflect.Bool:
		f.Type += "boolean"
	case v.CanFloat():
		f.Type += "number"
	default:
		f.Type += "integer"
	}
	if !v.IsZero() {
		encoded, _ := json.Marshal(v.Interface()) // a scalar can always be encoded
		f.Default = strings.Trim(string(encoded), `"`)
	}
}

func (s *source) addFields(to *Field, object reflect.Value) {
	t := object.Type()
	for i := range t.NumField() {
		declared := t.Field(i)
		switch name := jsonName(declared); {
		case name == "" && declared.Anonymous:
			s.addFields(to, object.Field(i))
		case name != "" && name != "-":
			f := &Field{Name: name, Path: to.Path + "." + name, Text: s.text(t.String()+"."+declared.Name, t)}
			f.Deprecated = declared.Tag.Get("deprecated") != ""
			s.describe(f, object.Field(i))
			to.Fields = append(to.Fields, f)
		}
	}
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}
