package page

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/ui"
)

// acting is an expression for the names of the controls that change something.
const acting = `[...document.querySelectorAll('main button, main textarea')]
	.map((e) => e.matches('textarea') ? 'textarea' : e.getAttribute('aria-label') || e.textContent)
	.filter((s) => /^(Kill|Hold|Re?start|Stop|Start|Publish|New topic|Delete|Settings|Reset|Restore|Undo|Plan|Add|Remove|Fault|textarea)/.test(s)).join()`

// The page of a read-only controller has all the usual views, but no controls that change anything.
// For comparison, the test also checks that the page of a normal controller has such controls.
func TestPageOfAReadOnlyController(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.change(2, object{"phase": "Stopped", "reason": "Held", "pid": 0})
	f.spec.AllowFaults = true
	f.setFault("demo", "cut", faultOn("n2", v1alpha1.FaultPartition), "Active", 1)
	page, err := ui.New(ui.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(f.routes(page))
	defer func() {
		f.cut()
		server.CloseClientConnections()
		server.Close()
	}()
	b := newTab(t)
	for _, url := range []string{f.server.URL, server.URL} {
		b.Open(url)
		b.AwaitText(".faults", "Partition on n2")
		if heals := browser.Ask[bool](b, "!!document.querySelector('.faults button')"); heals != (url == f.server.URL) {
			t.Errorf("%s offers to heal: %t", url, heals)
		}
		for _, v := range views {
			visit(b, v)
			acts := url == f.server.URL && !slices.Contains([]string{"groups", "timeline", "nowhere"}, v.name)
			if got := browser.Ask[string](b, acting); (got != "") != acts {
				t.Errorf("%s of %s has the buttons %q", v.name, url, got)
			}
		}
	}
}

// If the user has logged in with a name other than admin, the page does not request the output of
// nodes or the faults, because the controller would refuse those requests.
func TestPageOfAnotherName(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.spec.AllowFaults = true
	page, err := ui.New(ui.Options{IsLimited: func(*http.Request) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	routes := f.routes(page)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/nodes/") && !strings.HasSuffix(r.URL.Path, "/v1/status") || strings.HasSuffix(r.URL.Path, "/faults") {
			t.Errorf("the page has requested %s", r.URL)
		}
		routes.ServeHTTP(w, r)
	}))
	defer func() {
		f.cut()
		server.CloseClientConnections()
		server.Close()
	}()
	b := newTab(t)
	b.Open(server.URL)
	b.AwaitText(".tools", "Log in as admin")
	for _, v := range views {
		if v.name == "cluster" || v.name == "node" {
			b.Show(v.fragment)
			b.AwaitText("."+v.name+" .admin-only", "Only admin can see the output of nodes.")
		}
		if v.name == "operator" || v.name == "manifest" || v.name == "group" {
			visit(b, v)
			if got := browser.Ask[string](b, acting); got != "" {
				t.Errorf("%s has the buttons %q", v.name, got)
			}
		}
	}
}

// The page offers only the actions that work for a node on another machine.
func TestPageOfNodesElsewhere(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.change(1, object{"phase": "Running", "pid": 1, "elsewhere": true})
	f.change(2, object{"phase": "Unknown", "reason": "cannot reach it on 10.0.0.3: no route to host", "elsewhere": true})
	b := newTab(t)
	for node, want := range map[string]string{"n2": "Restart,Stop,Fault…", "n3": "Stop,Fault…"} {
		b.Open(f.server.URL + "/#/node/" + node)
		b.Await("the buttons of "+node, fmt.Sprintf(`document.querySelector('.actions[aria-label$=%s]')`, node))
		b.AwaitText(".facts", "on another machine")
		if got := browser.Ask[string](b, `[...document.querySelectorAll('.actions[role=group] button')].map((e) => e.textContent).join()`); got != want {
			t.Errorf("%s has the buttons %q, want %q", node, got, want)
		}
	}
}
