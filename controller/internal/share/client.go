package share

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Client sends requests to other controllers.
type Client interface {
	// Exchange sends this controller's copy of a cluster and returns the peer's.
	Exchange(ctx context.Context, addr, cluster string, mine v1alpha1.Shared) (apiserver.Exchange, error)
}

// HTTP is the Client for production.
type HTTP struct{ http *nodeapi.HTTP }

// Exchange implements Client.
func (h HTTP) Exchange(ctx context.Context, addr, cluster string, mine v1alpha1.Shared) (apiserver.Exchange, error) {
	var body json.RawMessage
	with := *h.http
	with.Header = http.Header{}
	apiserver.WriteClusterIDs(with.Header, mine.IDs)
	header, err := with.Do(ctx, http.MethodPost, addr, apiserver.SharePath, url.Values{"cluster": {cluster}}, mine, &body)
	if err != nil {
		return apiserver.Exchange{}, err
	}
	theirs, err := apiserver.DecodeExchange(body)
	if err == nil {
		theirs.IDs, err = apiserver.ReadClusterIDs(header)
	}
	if err != nil {
		return theirs, &nodeapi.Error{Message: err.Error()}
	}
	return theirs, nil
}

// NewHTTP returns a Client whose requests have "localhost" in the Host header. A
// controller rejects host names that it does not know, and one that has no cluster yet does not
// know the name under which the others reach its machine.
func NewHTTP(login access.Login, config *tls.Config) HTTP {
	h := nodeapi.NewHTTP(login, config)
	h.Host = "localhost"
	return HTTP{h}
}
