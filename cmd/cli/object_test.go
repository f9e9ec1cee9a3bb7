package cli

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/timesvc"
)

// delayedController responds to each request after a delay.
type delayedController struct {
	after  time.Duration
	status int
	body   string
}

func (c *delayedController) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-r.Context().Done():
		return nil, r.Context().Err()
	case <-time.After(c.after):
		header := http.Header{"Content-Type": {"application/json"}}
		return &http.Response{StatusCode: c.status, Header: header, Body: io.NopCloser(strings.NewReader(c.body)), Request: r}, nil
	}
}

func TestTimeoutOfApplyIsForEachObject(t *testing.T) {
	var text strings.Builder
	for i := range 100 {
		fmt.Fprintf(&text, "---\napiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: t%d}\n", i)
	}
	documents, err := manifests.DecodeBytes("topics.yaml", []byte(text.String()))
	if err != nil {
		t.Fatal(err)
	}
	const unavailable = `{"kind":"Status","reason":"ServiceUnavailable","message":"no quorum"}`
	for _, c := range []struct {
		name       string
		controller delayedController
		err        string
		took       time.Duration // how long app.send is expected to take, and likewise app.dryRun
	}{
		{"slow", delayedController{time.Second, http.StatusOK, `{}`}, "", 100 * time.Second},
		{"hanging", delayedController{time.Hour, http.StatusOK, `{}`}, "http://controller did not answer within 5s", 5 * time.Second},
		{"unavailable", delayedController{0, http.StatusServiceUnavailable, unavailable}, "Error from server (ServiceUnavailable): no quorum", 5 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				clock := timesvc.NewSystem(timesvc.Skew{})
				a := &app{clock: clock, stdout: newOutput(io.Discard, clock), stderr: io.Discard, http: &http.Client{Transport: &c.controller}}
				a.settings = config.New(nil)
				s := a.controllerAt("http://controller")
				s.Timeout = 5 * time.Second
				for what, run := range map[string]func() error{
					"apply":   func() error { return a.send(t.Context(), s, documents) },
					"dry run": func() error { return a.dryRun(t.Context(), s, documents, nil) },
				} {
					begin := time.Now()
					err := run()
					if got := fmt.Sprint(err); c.err == "" && err != nil || c.err != "" && got != c.err {
						t.Errorf("%s: got %q, want %q", what, got, c.err)
					}
					took := time.Since(begin)
					if what == "dry run" && c.err == "" {
						took /= 2 // a dry run makes two requests per object
					}
					if took != c.took {
						t.Errorf("%s took %s, want %s", what, took, c.took)
					}
				}
			})
		})
	}
}
