package e2e

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/wiber/wiber/ui"
)

// The page shows everything, but no controls that change something.
func TestPageOfAReadOnlyController(t *testing.T) {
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
