package apiserver

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

type scaling struct{ explaining }

func (scaling) Scaled(name string, to v1alpha1.Scale) (*v1alpha1.Cluster, []string, error) {
	return &v1alpha1.Cluster{ObjectMeta: v1alpha1.ObjectMeta{Name: fmt.Sprint(name, to)}}, []string{"another port"}, nil
}

func (scaling) PutCluster(cl *v1alpha1.Cluster, dryRun bool) (Put, error) {
	cl.Name += fmt.Sprint(" dry=", dryRun)
	return Put{Object: cl}, nil
}

func TestScaleRoute(t *testing.T) {
	t.Parallel()
	handler := handlerOf(Options{Backend: scaling{explaining{&fakeBackend{}}}})
	for query, want := range map[string]string{
		"replicas=5&host=h":    "demo{5 h } dry=false",
		"remove=n2&dryRun=All": "demo{0  n2} dry=true",
		"replicas=2&plan=true": `"result":",demo{2  }"`,
		"replicas=five":        "is not a number",
		"":                     "specify replicas=NUMBER or remove=NODE",
	} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "http://"+host+apiPrefix+"clusters/demo/scale?"+query, nil))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %s, want %s", query, w.Code, w.Body, want)
		}
		if got := w.Header().Get("Warning"); w.Code == http.StatusOK && !strings.Contains(got, "another port") {
			t.Errorf("%s: warning %q", query, got)
		}
	}
}
