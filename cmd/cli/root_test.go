package cli

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// wiberctl must not follow a redirect, because the server that it leads to could ask for the
// password and would then receive it.
func TestRedirectToAnotherServerIsNotFollowed(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("the other server got %s", r.URL)
	}))
	defer other.Close()
	first := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer first.Close()
	var stdout, stderr strings.Builder
	status := Main([]string{"get", "nodes", "--server", first.URL}, strings.NewReader(""), &stdout, &stderr)
	if status != 1 || !strings.Contains(stderr.String(), "redirects to "+other.URL) {
		t.Errorf("status %d, %q", status, stderr.String())
	}
}
