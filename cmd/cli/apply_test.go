package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

func TestPrepareOrdersAndCompletesDocuments(t *testing.T) {
	const topic = "apiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: orders}\n---\n"
	cluster := func(name, root string) string {
		return fmt.Sprintf("apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: %s}\nspec: {replicas: 1, dataRoot: %s}\n---\n", name, root)
	}
	for _, c := range []struct{ text, want string }{
		{topic, "/orders"},
		{topic + cluster("demo", "/d"), "demo demo/orders"},
		{topic + cluster("b", "/d") + cluster("a", "/e"), "b a /orders"},
	} {
		documents, err := manifests.DecodeBytes("x.yaml", []byte(c.text))
		if err != nil {
			t.Fatal(err)
		}
		if documents, err = prepare(documents); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, d := range documents {
			name := d.Object.Meta().Name
			if d.Object.Type().Kind == "Topic" {
				name = d.Object.Meta().Namespace + "/" + name
			}
			got = append(got, name)
		}
		if text := strings.Join(got, " "); text != c.want {
			t.Errorf("%q is sent as %q, want %q", c.text, text, c.want)
		}
	}
	built, err := builtInCluster()
	if err != nil {
		t.Fatal(err)
	}
	if !filepath.IsAbs(built.Spec.DataRoot) {
		t.Errorf("the data root of the built-in cluster is %q", built.Spec.DataRoot)
	}
}

func TestAddressesAndCommandsInHints(t *testing.T) {
	for listen, want := range map[string]string{
		"127.0.0.1:8080": "http://127.0.0.1:8080",
		"0.0.0.0:80":     "http://127.0.0.1:80",
		":8080":          "http://127.0.0.1:8080",
		"[::1]:8080":     "http://[::1]:8080",
		"wiber.local:99": "https://wiber.local:99",
	} {
		if got := baseOf(listen); got != want {
			t.Errorf("%s: got %s, want %s", listen, got, want)
		}
	}
	for arg0, want := range map[string]string{
		"./bin/wiberctl":                           "./bin/wiberctl",
		"/tmp/go-build123/b001/exe/wiberctl":       "go run ./cmd/wiberctl",
		"/root/.cache/go-build/1a/1a2b-d/wiberctl": "go run ./cmd/wiberctl",
	} {
		if got := programName(arg0); got != want {
			t.Errorf("%s: got %s, want %s", arg0, got, want)
		}
	}
}

func TestErrorOfAPublishHasItsLine(t *testing.T) {
	unknown := outcome{number: 12, Result: client.Result{N: 12, Err: &client.PublishError{Class: wire.Unknown, Err: wire.Errorf(wire.Timeout, "no answer")}}}
	for want, err := range map[string]error{
		"line 12: publish: unknown outcome: TIMEOUT no answer; the 11 before it are acknowledged":                                                                                  outcomeError(unknown, "line", true, 0),
		"line 12: publish: unknown outcome: TIMEOUT no answer; the 11 before it are acknowledged, and 3 after it may have been stored: check the topic before you send them again": outcomeError(unknown, "line", true, 3),
		"publish: unknown outcome: TIMEOUT no answer": outcomeError(unknown, "message", false, 0),
	} {
		if err.Error() != want {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}

func TestPubRejectsConflictingFlags(t *testing.T) {
	for _, c := range []struct {
		flags pubFlags
		stdin bool
		want  string
	}{
		{pubFlags{count: 3}, false, ""},
		{pubFlags{count: 1, id: "i", hasID: true}, false, ""},
		{pubFlags{count: 3, id: "i", hasID: true}, false, "--id cannot be used with --count: only the first message would be stored"},
		{pubFlags{count: 0}, false, "--count must be 1 or more"},
		{pubFlags{count: 2}, true, "--count cannot be used with standard input"},
		{pubFlags{count: 1, id: "i", hasID: true}, true, "--id cannot be used with standard input: only the first line would be stored"},
		{pubFlags{count: 1, hasID: true}, false, "--id is empty"},
		{pubFlags{count: 1, headers: []string{"novalue"}}, false, `--header "novalue" is not of the form name=value`},
		{pubFlags{count: 1, json: true}, true, ""},
		{pubFlags{count: 1, json: true}, false, "--json reads messages from standard input and takes no TEXT"},
		{pubFlags{count: 1, json: true, hasKey: true}, true, "--json reads keys, ids and headers from standard input: remove --key, --id and --header"},
	} {
		_, err := c.flags.message("t", c.stdin)
		got := ""
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%+v %v: got %q, want %q", c.flags, c.stdin, got, c.want)
		}
	}
	m, err := (&pubFlags{count: 1, hasKey: true, headers: []string{"a=b=c", "d="}}).message("t", false)
	if err != nil {
		t.Fatal(err)
	}
	if m.Key == nil || len(m.Key) != 0 {
		t.Errorf("an empty key is a key: %v", m.Key)
	}
	if len(m.Headers) != 2 || string(m.Headers[0].Value) != "b=c" || string(m.Headers[1].Value) != "" {
		t.Errorf("headers: %q", m.Headers)
	}
}

// stallingController answers the first request for a cluster, and no later one.
type stallingController struct{ answered bool }

func (c *stallingController) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch {
	case strings.HasSuffix(r.URL.Path, "/nodes"):
		w.WriteString(`{"items": [
			{"metadata": {"name": "n1"}, "status": {"phase": "Starting", "reason": "waiting for n2"}},
			{"metadata": {"name": "n2"}, "status": {"phase": "Pending", "reason": "cannot resolve m22"}}]}`)
	case c.answered:
		<-r.Context().Done()
		return nil, r.Context().Err()
	default:
		c.answered = true
		w.WriteString(`{"status": {"conditions": [{"type": "Ready", "status": "False", "message": "0 of 2 nodes are ready"}]}}`)
	}
	return w.Result(), nil
}

// The error has the last known state of the cluster even if the timeout interrupts a request. It
// lists all nodes, because the first one may only be waiting for the one that has the problem.
func TestWaitTimeoutSaysWhatIsNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &app{clock: timesvc.NewSystem(timesvc.Skew{})}
		s := &apiclient.Client{Base: "http://controller", Clock: a.clock, HTTP: &http.Client{Transport: new(stallingController)}}
		const want = "cluster.wiber.dev/shop is not ready after 3s: 0 of 2 nodes are ready; node n1: Starting, waiting for n2; node n2: Pending, cannot resolve m22"
		if err := a.waitReady(t.Context(), s, []string{"shop"}, 3*time.Second); fmt.Sprint(err) != want {
			t.Errorf("got  %v\nwant %s", err, want)
		}
	})
}

// scalingController has a cluster in which n2 replaces the dead node n3, whose status is outdated.
type scalingController struct{}

func (scalingController) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if strings.HasSuffix(r.URL.Path, "/nodes") {
		w.WriteString(`{"items": [{"metadata": {"name": "n1"}}, {"metadata": {"name": "n2"}, "status": {"membership": {"state": "joining", "percent": 42}}},
			{"metadata": {"name": "n3"}, "status": {"phase": "Stopped", "reason": "killed by SIGKILL"}}]}`)
	} else {
		w.WriteString(`{"spec": {"nodes": [{"id": "n1"}, {"id": "n2"}]},
			"status": {"conditions": [{"type": "Ready", "status": "False"}, {"type": "Scaling", "status": "True", "message": "adding n2"}]}}`)
	}
	return w.Result(), nil
}

// A dead node that is being removed is no reason to give up.
func TestWaitShowsTheProgressOfJoiningNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		a := &app{clock: timesvc.NewSystem(timesvc.Skew{}), stderr: &stderr}
		s := &apiclient.Client{Base: "http://controller", Clock: a.clock, HTTP: &http.Client{Transport: scalingController{}}}
		const want = "waiting: adding n2; node n2: 42% copied\n"
		if err := a.waitReady(t.Context(), s, []string{"shop"}, 10*time.Second); err == nil || stderr.String() != want {
			t.Errorf("%v\ngot  %q\nwant %q", err, &stderr, want)
		}
	})
}
