package member

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestHostNamesOfTheClusterAreAllowed(t *testing.T) {
	cluster := &v1alpha1.Cluster{Spec: v1alpha1.ClusterSpec{Nodes: []v1alpha1.NodeSpec{{ID: "n1", Host: "VM"}, {ID: "n2", Host: "vm2.example"}}}}
	guard := newGuard(Options{Cluster: cluster, AllowedHosts: []string{"wiber.example"}, AllowedOrigins: []string{"https://ops.example"}, Key: testKey, Logger: slog.New(slog.DiscardHandler)})
	h := guard.Handler(http.NotFoundHandler(), func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusForbidden) })
	for host, status := range map[string]int{"vm:9301": 404, "vm2.example": 404, "wiber.example": 404, "vm3": 403} {
		r := httptest.NewRequest("POST", "/v1/drain", nil)
		r.Host = host
		r.Header.Set("Origin", "https://ops.example")
		r.SetBasicAuth("ops", testKey.Password("ops"))
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != status {
			t.Errorf("host %q: %d, want %d", host, w.Code, status)
		}
	}
}
