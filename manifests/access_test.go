package manifests

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func withAccess(lines string) ([]Document, error) {
	return DecodeBytes("c.yaml", []byte("apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec:\n  replicas: 1\n  access: ["+lines+"]\n"))
}

func TestAccessHasPatternsOrListsOfThem(t *testing.T) {
	docs, err := withAccess(`{name: billing, write: 'orders.*'}, {name: anyone, read: [news, '*.events']}`)
	if err != nil {
		t.Fatal(err)
	}
	c := docs[0].Object.(*v1alpha1.Cluster)
	want := []v1alpha1.AccessRule{{Name: "billing", Write: []string{"orders.*"}}, {Name: "anyone", Read: []string{"news", "*.events"}}}
	var text bytes.Buffer
	var stored v1alpha1.Cluster
	data, _ := json.Marshal(c)
	if err := json.Unmarshal(data, &stored); err != nil || EncodeYAML(&text, c) != nil {
		t.Fatal(err)
	}
	if docs, err = DecodeBytes("again.yaml", text.Bytes()); err != nil {
		t.Fatal(err)
	}
	for _, got := range []*v1alpha1.Cluster{c, &stored, docs[0].Object.(*v1alpha1.Cluster)} {
		if !reflect.DeepEqual(got.Spec.Access, want) {
			t.Errorf("got %v, want %v", got.Spec.Access, want)
		}
	}
}

func TestErrorsInAccess(t *testing.T) {
	for lines, want := range map[string]string{
		`{name: admin, read: a}`:                  "spec.access[0].name: admin is built in",
		`{name: 'a b', read: a}`:                  "not a valid client name",
		`{read: a}`:                               "not a valid client name",
		`{name: a, read: a}, {name: a, write: b}`: "spec.access[1].name: a is already the name of spec.access[0]",
		`{name: a}`:                               "allows nothing",
		`{name: a, read: 'orders.>'}`:             `use "orders.*"`,
		`{name: a, read: 'a,b'}`:                  "as a list",
		`{name: a, write: orders/0}`:              "remove the partition",
		`{name: a, write: 'order[sz]'}`:           "not a valid pattern",
		`{name: a, write: ''}`:                    "not a valid pattern",
		`{name: a, write: true}`:                  "is true, not a string",
		`{name: a, writes: b}`:                    "did you mean write?",
	} {
		if _, err := withAccess(lines); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", lines, err, want)
		}
	}
}
