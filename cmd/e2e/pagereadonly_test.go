package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/ui"
)

// The page of a read-only controller has all the usual views, but no controls that change anything.
// For comparison, the test also checks that the page of a normal controller has such controls.
func TestPageOfAReadOnlyController(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.change(2, object{"phase": "Stopped", "reason": "Held", "pid": 0})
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
	b := newBrowser(t)
	const acting = `[...document.querySelectorAll('main button, main textarea')].map((e) => e.getAttribute('aria-label') || e.textContent || e.id)
		.filter((s) => /^(Kill|Hold|Re?start|Stop|Start|Publish|New topic|Delete|Settings|p-value)/.test(s)).join()`
	for _, v := range views {
		for _, c := range []struct {
			url  string
			acts bool
		}{{f.server.URL, !slices.Contains([]string{"groups", "group", "timeline", "nowhere"}, v.name)}, {server.URL, false}} {
			b.open(c.url + "/" + v.fragment)
			b.await(v.name+" is complete", fmt.Sprintf("document.querySelector(%q)", v.complete))
			if got := ask[string](b, acting); (got != "") != c.acts {
				t.Errorf("%s of %s has the buttons %q", v.name, c.url, got)
			}
		}
	}
}

// If the user has logged in with a name other than admin, the page does not request the output of
// nodes, because the controller would refuse those requests.
func TestPageOfAnotherName(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	page, err := ui.New(ui.Options{IsLimited: func(*http.Request) bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	routes := f.routes(page)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/nodes/") && !strings.HasSuffix(r.URL.Path, "/v1/status") {
			t.Errorf("the page has requested %s", r.URL)
		}
		routes.ServeHTTP(w, r)
	}))
	defer func() {
		f.cut()
		server.CloseClientConnections()
		server.Close()
	}()
	b := newBrowser(t)
	b.open(server.URL)
	b.awaitText(".tools", "Log in as admin")
	for _, v := range views {
		if v.name == "cluster" || v.name == "node" {
			b.show(v.fragment)
			b.awaitText("."+v.name+" .admin-only", "Only admin can see the output of nodes.")
		}
	}
}

// The page offers only the actions that work for a node on another machine.
func TestPageOfNodesElsewhere(t *testing.T) {
	t.Parallel()
	f := newFakeController(t, 3)
	f.change(1, object{"phase": "Running", "pid": 1, "elsewhere": true})
	f.change(2, object{"phase": "Unknown", "reason": "cannot reach it on 10.0.0.3: no route to host", "elsewhere": true})
	b := newBrowser(t)
	for node, want := range map[string]string{"n2": "Restart,Stop", "n3": "Stop"} {
		b.open(f.server.URL + "/#/node/" + node)
		b.await("the buttons of "+node, fmt.Sprintf(`document.querySelector('.actions[aria-label$=%s]')`, node))
		b.awaitText(".facts", "on another machine")
		if got := ask[string](b, `[...document.querySelectorAll('.actions[role=group] button')].map((e) => e.textContent).join()`); got != want {
			t.Errorf("%s has the buttons %q, want %q", node, got, want)
		}
	}
}
