package apiserver

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func (f *fakeBackend) Exchange(name string, theirs v1alpha1.Shared) (Exchange, error) {
	return Exchange{}, f.ask("Exchange(%s,%d tombstones)", name, len(theirs.Deleted))
}

func TestShare(t *testing.T) {
	const tombstone = `{"deleted":[{"uid":"a","number":1}]}`
	for _, c := range []struct {
		name, cluster, body string
		readOnly            bool
		status              int
		asked               []string
		refused             bool
	}{
		{"a copy", "demo", tombstone, false, 200, []string{"Exchange(demo,1 tombstones)"}, false},
		{"a read-only controller ignores it", "demo", tombstone, true, 200, []string{"Exchange(demo,0 tombstones)"}, false},
		{"a read-only controller gets no new cluster", "demo", `{"cluster":{}}`, true, 200, []string{"Exchange(demo,0 tombstones)"}, true},
		{"a setting of a newer version", "demo", `{"cluster":{"spec":{"racks":2}}}`, false, 400, nil, false},
		{"an invalid name", "../demo", tombstone, false, 400, nil, false},
	} {
		f := &fakeBackend{}
		r := httptest.NewRequest("POST", SharePath+"?cluster="+c.cluster, strings.NewReader(c.body))
		r.Host = host
		w := httptest.NewRecorder()
		handlerOf(Options{Backend: f, ReadOnly: c.readOnly}).ServeHTTP(w, r)
		if w.Code != c.status || !slices.Equal(f.asked, c.asked) || strings.Contains(w.Body.String(), `"refused"`) != c.refused {
			t.Errorf("%s: %d %s, calls %q", c.name, w.Code, w.Body, f.asked)
		}
	}
}
