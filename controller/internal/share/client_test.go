package share

import (
	"maps"
	"net"
	"net/http"
	"sync"
	"testing"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// echoBackend answers an exchange with what it got.
type echoBackend struct{ apiserver.Backend }

func (echoBackend) Exchange(_ string, theirs v1alpha1.Shared) (apiserver.Exchange, error) {
	return apiserver.Exchange{Shared: theirs}, nil
}

func TestClusterIDsAreSentInBothDirections(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := apiserver.New(apiserver.Options{Backend: echoBackend{}})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer server.Close()
	wg.Go(func() { _ = server.Serve(listener) })
	sent := v1alpha1.Shared{IDs: map[string]v1alpha1.ClusterIDs{"a": {First: "0123456789abcdef0123456789abcdef", Current: "fedcba9876543210fedcba9876543210"}}}
	got, err := HTTP{&nodeapi.HTTP{Client: new(http.Client)}}.Exchange(t.Context(), listener.Addr().String(), "demo", sent)
	if err != nil || !maps.Equal(got.IDs, sent.IDs) {
		t.Errorf("%+v, %v", got, err)
	}
}
