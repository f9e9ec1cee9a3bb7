package v1alpha1

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// docs/configuration.md has every field of a manifest, with its default, in the right section.
func TestEveryFieldIsDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	type head struct {
		TypeMeta   `json:",inline"`
		ObjectMeta `json:"metadata"`
	}
	for heading, defaults := range map[string]any{"Metadata": head{}, "Cluster": NewCluster().Spec, "Topic": NewTopic().Spec, "Fault": NewFault().Spec} {
		_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		eachField("", reflect.ValueOf(defaults), func(path string, value reflect.Value) {
			want := "`" + path + "`"
			if !value.IsZero() {
				want = fmt.Sprintf("| `%s` | `%v` |", path, value)
			}
			if !strings.Contains(section, want) {
				t.Errorf("the section %s does not have %s", heading, want)
			}
		})
	}
}

// eachField visits the fields of a manifest below v that have no fields of their own. Their paths
// look like backoff.max and nodes[].id.
func eachField(path string, v reflect.Value, visit func(path string, value reflect.Value)) {
	switch t := v.Type(); {
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct:
		eachField(path+"[]", reflect.Zero(t.Elem()), visit)
	case t.Kind() == reflect.Struct && t != reflect.TypeFor[Time]():
		for i := range t.NumField() {
			if name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ","); name != "-" && t.Field(i).IsExported() {
				eachField(strings.Trim(path+"."+name, "."), v.Field(i), visit)
			}
		}
	default:
		visit(path, v)
	}
}
