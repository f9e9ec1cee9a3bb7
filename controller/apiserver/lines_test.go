package apiserver

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestErrorsOfAManifestHaveTheirLines(t *testing.T) {
	t.Parallel()
	const head = "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec:\n  dataRoot: /data\n  replicas: 3\n"
	for _, c := range []struct {
		tail, field string
		line        int
	}{
		{"  shrads: 2\n", "spec.shrads", 7},
		{"\n  shards: many\n", "spec.shards", 8},
		{"  shards: 2: 3\n", "", 7},
	} {
		w := request(&fakeBackend{}, http.MethodPut, apiPrefix+"clusters/demo", head+c.tail, nil)
		var s v1alpha1.Status
		if err := json.Unmarshal(w.Body.Bytes(), &s); err != nil || s.Details == nil || len(s.Details.Causes) != 1 {
			t.Fatalf("%q: %s", c.tail, w.Body)
		}
		if got := s.Details.Causes[0]; got.Field != c.field || got.Line != c.line {
			t.Errorf("%q: got %+v, want the field %q in line %d", c.tail, got, c.field, c.line)
		}
	}
}
