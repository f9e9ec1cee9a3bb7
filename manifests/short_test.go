package manifests

import (
	"reflect"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestFiveNodesNeedNoReplicationFactor(t *testing.T) {
	for _, text := range []string{
		"{apiVersion: wiber.dev/v1alpha1, kind: Cluster, metadata: {name: a}, spec: {replicas: 5}}",
		"replicas: 5",
		"nodes: [{id: a, host: h, port: 1}, {id: b, host: h, port: 2}, {id: c, host: h, port: 3}, {id: d, host: h, port: 4}, {id: e, host: h, port: 5}]",
	} {
		if s := decodeCluster(t, text).Spec; len(s.Nodes) != 5 || s.ReplicationFactor != 5 {
			t.Errorf("%s: %d nodes, replication factor %d", text, len(s.Nodes), s.ReplicationFactor)
		}
	}
}

// Each field has the same effect, or causes the same error, in both forms.
func TestShortFormTakesEveryFieldOfTheSpec(t *testing.T) {
	t.Setenv("HOME", "/home/a")
	const long = "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: default}\nspec:\n  "
	for name := range fieldsOf(reflect.TypeFor[v1alpha1.ClusterSpec]()) {
		size := "replicas: 3\n"
		if name == "replicas" || name == "nodes" {
			size = ""
		}
		accepted := false
		for _, value := range []string{
			"3", "0", "false", "45s", "2h", "256MiB", "1GiB", "Never", "~/data", "{age: 7d}", "{max: 5s}", "{age: 0s, bytes: 0, messages: 0}",
			"[{name: a, read: b}]", "[{id: a, host: h, port: 1}]", "{id: 'a{ordinal}', host: 'h{ordinal}', port: 1}",
		} {
			spec := size + name + ": " + value
			want, wantErr := DecodeBytes("f", []byte(long+strings.ReplaceAll(spec, "\n", "\n  ")))
			got, err := DecodeBytes("f", []byte(spec))
			switch {
			case (err == nil) != (wantErr == nil):
				t.Errorf("%q: got %v; the long form gives %v", spec, err, wantErr)
			case err != nil && strings.Contains(err.Error(), "spec."):
				t.Errorf("%q: the error names a field that the file does not have: %v", spec, err)
			case err == nil && (!reflect.DeepEqual(got[0].Object, want[0].Object) || (got[0].Warning == "") != (want[0].Warning == "")):
				t.Errorf("%q: got %+v, want %+v", spec, got[0].Object, want[0].Object)
			}
			accepted = accepted || err == nil
		}
		if !accepted {
			t.Errorf("none of the values is valid for %s; add one to this test", name)
		}
	}
}
