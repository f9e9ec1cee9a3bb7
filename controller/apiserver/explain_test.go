package apiserver

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

type explaining struct{ *fakeBackend }

func (e explaining) Explain(_ context.Context, cluster, kind, name string) (*v1alpha1.Explanation, error) {
	return &v1alpha1.Explanation{Summary: cluster + "," + kind + "," + name}, nil
}

func (e explaining) Plan(_ context.Context, cluster string, objects []v1alpha1.Object) (*v1alpha1.Plan, error) {
	for _, o := range objects {
		cluster += "," + o.Meta().Name
	}
	return &v1alpha1.Plan{Objects: []v1alpha1.ObjectPlan{{Result: cluster}}}, nil
}

func TestRoutesOfExplanations(t *testing.T) {
	t.Parallel()
	handler := handlerOf(Options{Backend: explaining{&fakeBackend{}}})
	for _, c := range []struct {
		request, body string
		status        int
		want          string
	}{
		{"GET clusters/demo/why", "", 200, `"demo,Cluster,demo"`},
		{"GET nodes/n2/why?cluster=demo", "", 200, `"demo,Node,n2"`},
		{"GET shards/catalogue/why", "", 200, `",Shard,catalogue"`},
		{"POST plan?cluster=x", clusterBody + "\n---\n" + topicBody, 200, `"x,demo,orders"`},
		{"POST plan", strings.Replace(topicBody, "partitions", "partition", 1), 422, `"line":1`},
		{"POST plan", "", 400, "no object"},
		{"GET plan", "", 405, "allowed: POST"},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(method, "http://"+host+apiPrefix+path, strings.NewReader(c.body)))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: %d %s, want %d and %s", c.request, w.Code, w.Body, c.status, c.want)
		}
	}
}
