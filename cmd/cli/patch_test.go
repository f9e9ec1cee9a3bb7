package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The label that another client adds between the read and the write is kept.
func TestPatchIsRetriedAfterAConflict(t *testing.T) {
	version, labels, written := 1, "", ""
	controller := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		body, _ := io.ReadAll(r.Body)
		switch {
		case r.Method == http.MethodGet:
			fmt.Fprintf(w, `{"apiVersion":"wiber.dev/v1alpha1","kind":"Cluster","spec":{"replicas":1},
				"metadata":{"name":"c","generation":1,"resourceVersion":"%d","labels":{%s}}}`, version, labels)
			version, labels = 2, `"theirs":"1"`
		case strings.Contains(string(body), `"resourceVersion":"2"`):
			written = string(body)
			w.Write(body)
		default:
			w.WriteHeader(http.StatusConflict)
			io.WriteString(w, `{"reason":"Conflict","message":"modified"}`)
		}
	}))
	var out strings.Builder
	status := Main([]string{"patch", "cluster/c", "-p", "metadata: {labels: {ours: '1'}}", "--server", controller.URL}, nil, &out, &out)
	controller.Close()
	if status != 0 || out.String() != "cluster.wiber.dev/c patched\n" {
		t.Errorf("status %d: %s", status, out.String())
	}
	if !strings.Contains(written, `"labels":{"ours":"1","theirs":"1"}`) || strings.Contains(written, "generation") {
		t.Errorf("written: %s", written)
	}
}
