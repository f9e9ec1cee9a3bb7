package apiserver

import (
	"net/http"
	"strings"
	"testing"
)

// While the controller cannot save its state, requests that change a cluster or its nodes return a
// warning. Reads and dry runs return none, because they change nothing. Changes of topics return
// none either, because topics are stored by the nodes.
func TestUnsavedChangesReturnAWarning(t *testing.T) {
	const warning = "the controller cannot save its state"
	for line, warns := range map[string]bool{
		"POST /cluster/start":                                        true,
		"POST /cluster/stop":                                         true,
		"POST /cluster/shutdown":                                     true,
		"POST /cluster/node/n1/start":                                true,
		"POST /cluster/node/n1/stop":                                 true,
		"POST /cluster/node/n1/restart":                              true,
		"POST /cluster/node/n1/kill":                                 true,
		"POST /cluster/node/n1/kill?hold=true":                       true,
		"PUT " + apiPrefix + "clusters/demo":                         true,
		"DELETE " + apiPrefix + "clusters/demo":                      true,
		"PUT " + apiPrefix + "clusters/demo?dryRun=All":              false,
		"DELETE " + apiPrefix + "clusters/demo?dryRun=All":           false,
		"DELETE " + apiPrefix + "topics/orders?allow-data-loss=true": false,
		"GET /cluster/nodes":                                         false,
		"GET " + apiPrefix + "clusters":                              false,
	} {
		method, path, _ := strings.Cut(line, " ")
		body := ""
		if method == http.MethodPut {
			body = clusterBody
		}
		for _, unsaved := range []string{"", warning} {
			w := request(&fakeBackend{unsaved: unsaved}, method, path, body, nil)
			want := ""
			if warns && unsaved != "" {
				want = `299 - "` + warning + `"`
			}
			if got := w.Header().Get("Warning"); w.Code >= 300 || got != want {
				t.Errorf("%s: %d, warning %q, want %q", line, w.Code, got, want)
			}
		}
	}
}
