package apiserver

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// If many requests fail with the same internal error, the error is logged only once, so that
// clients cannot flood the log.
func TestRepeatedErrorsAreLoggedOnce(t *testing.T) {
	var logged bytes.Buffer
	h := handlerOf(Options{Backend: &fakeBackend{err: errors.New("disk of cheese")}, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
	for range 20 {
		r := httptest.NewRequest(http.MethodGet, "/apis/wiber.dev/v1alpha1/clusters/a", nil)
		r.Host = host
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != http.StatusInternalServerError {
			t.Fatal(w.Code, w.Body)
		}
	}
	if n := strings.Count(logged.String(), "\n"); n != 1 || !strings.Contains(logged.String(), "disk of cheese") {
		t.Errorf("%d lines:\n%s", n, logged.String())
	}
}
