package statefulset

import (
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// newMock starts an API server on loopback, and returns a client and its service account's folder.
func newMock(t *testing.T, handler http.HandlerFunc) (api *API, account string) {
	t.Helper()
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	account = t.TempDir()
	write(t, account, "ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	write(t, account, "namespace", "shop")
	write(t, account, "token", "first\n")
	api, err := NewAPI(server.Listener.Addr().String(), account, "wiber")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	return api, account
}

func write(t *testing.T, folder, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestRequestUsesTheCurrentToken(t *testing.T) {
	t.Parallel()
	var last atomic.Value
	api, account := newMock(t, func(w http.ResponseWriter, r *http.Request) {
		last.Store(fmt.Sprint(r.Method, " ", r.URL, " ", r.Header.Get("Authorization")))
		io.WriteString(w, `{"kind": "Scale", "spec": {"replicas": 5}, "status": {"replicas": 3}}`)
	})
	for _, token := range []string{"first", "second"} {
		count, err := api.Replicas(t.Context())
		if want := "GET /apis/apps/v1/namespaces/shop/statefulsets/wiber/scale Bearer " + token; count != 5 || err != nil || last.Load() != want {
			t.Errorf("got %d, %v after %q; want 5 after %q", count, err, last.Load(), want)
		}
		write(t, account, "token", "second")
	}
}

func TestResponses(t *testing.T) {
	t.Parallel()
	const invalid = "0 the API server's response is not a valid Scale"
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{200, `{"kind": "Scale", "spec": {}}`, "0 <nil>"},
		{403, `{"kind": "Status", "message": "wiber is forbidden"}`, "0 403 Forbidden: wiber is forbidden"},
		{502, `<html>`, "0 502 Bad Gateway"},
		{307, ``, "0 307 Temporary Redirect"},
		{200, `{"spec": {"replicas": 1}}`, invalid},
		{200, `{"kind": "Scale", "spec": {"replicas": -1}}`, invalid},
		{200, strings.Repeat(" ", maxResponse) + `{"kind": "Scale", "spec": {"replicas": 1}}`, invalid},
	} {
		api, _ := newMock(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(c.status)
			io.WriteString(w, c.body)
		})
		if got := fmt.Sprint(api.Replicas(t.Context())); got != c.want {
			t.Errorf("%d %.50q: got %s, want %s", c.status, c.body, got, c.want)
		}
	}
}

func TestUntrustedServerGetsNoToken(t *testing.T) {
	t.Parallel()
	api, _ := newMock(t, func(http.ResponseWriter, *http.Request) { t.Error("the request was sent") })
	api.transport.TLSClientConfig.ServerName = "another.invalid"
	if _, err := api.Replicas(t.Context()); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("got %v", err)
	}
}

func TestMissingServiceAccountIsExplained(t *testing.T) {
	t.Parallel()
	if _, err := NewAPI("", t.TempDir(), "wiber"); err == nil || !strings.Contains(err.Error(), "automountServiceAccountToken") {
		t.Errorf("got %v", err)
	}
}

func FuzzParseScale(f *testing.F) {
	f.Add(200, []byte(`{"kind": "Scale", "spec": {"replicas": 5}}`))
	f.Add(404, []byte(`{"kind": "Status", "message": "not found"}`))
	f.Fuzz(func(t *testing.T, status int, body []byte) {
		if count, err := parseScale(status, body); count < 0 || count > 0 && (err != nil || status != http.StatusOK) {
			t.Errorf("got %d, %v", count, err)
		}
	})
}
