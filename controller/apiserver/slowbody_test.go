package apiserver

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/topics/web/webtest"
)

// The server has a fixed amount of memory for request bodies. If clients fill it with bodies that
// they never finish sending, the server refuses some of those clients with 503, so that another
// client's request still succeeds.
func TestSlowBodiesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handlerOf(Options{Backend: &fakeBackend{}})
		put := func(w http.ResponseWriter, body io.Reader, length int64) {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPut, "http://localhost"+apiPrefix+"clusters/demo", body)
			r.ContentLength = length
			h.ServeHTTP(w, r)
		}
		var slow []webtest.SlowClient
		ended := make(chan struct{})
		for range 32 { // enough clients to fill the memory for request bodies
			w, body := webtest.NewSlowClient()
			slow = append(slow, w)
			go func() { put(w, body, manifests.MaxFileBytes); ended <- struct{}{} }()
		}
		synctest.Wait()
		other := httptest.NewRecorder()
		if put(other, strings.NewReader(clusterBody), int64(len(clusterBody))); other.Code != http.StatusOK {
			t.Error("another client:", other.Code, other.Body)
		}
		for _, w := range slow {
			w.Body.Close()
		}
		for range slow {
			<-ended
		}
		refused := 0
		for _, w := range slow {
			if w.Code == http.StatusServiceUnavailable && w.Header().Get("Retry-After") != "" {
				refused++
			}
		}
		if refused == 0 {
			t.Error("all memory for bodies was taken, and no slow client was refused")
		}
	})
}
