package statefulset

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	requestTimeout = 2 * time.Second
	maxResponse    = 64 << 10 // bytes
)

// API reads the scale of one StatefulSet from a Kubernetes API server.
type API struct {
	url, tokenFile string
	transport      *http.Transport // unlike a client, it follows no redirect; it uses no proxy
}

// NewAPI returns an API for the server at address (host:port). account is the folder with the files
// ca.crt, namespace and token of a service account.
func NewAPI(address, account, name string) (*API, error) {
	namespace, err := os.ReadFile(filepath.Join(account, "namespace"))
	ca, caErr := os.ReadFile(filepath.Join(account, "ca.crt"))
	if err := cmp.Or(err, caErr); err != nil {
		return nil, fmt.Errorf("read the Pod's service account: %w; the Pod needs automountServiceAccountToken: true", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%s has no certificate", filepath.Join(account, "ca.crt"))
	}
	path := "/apis/apps/v1/namespaces/" + strings.TrimSpace(string(namespace)) + "/statefulsets/" + name + "/scale"
	return &API{
		url:       (&url.URL{Scheme: "https", Host: address, Path: path}).String(),
		tokenFile: filepath.Join(account, "token"),
		transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, TLSHandshakeTimeout: requestTimeout},
	}, nil
}

// refusedError is an error response of the API server.
type refusedError struct {
	status  int
	message string
}

func (e *refusedError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%d %s: %s", e.status, http.StatusText(e.status), e.message), ": ")
}

// Replicas returns the number of Pods that the StatefulSet should have.
func (a *API) Replicas(ctx context.Context) (int, error) {
	token, err := os.ReadFile(a.tokenFile) // the kubelet replaces the token before it expires
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, a.url, nil)
	if err != nil {
		return 0, err
	}
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	r.Header.Set("Accept", "application/json")
	resp, err := a.transport.RoundTrip(r)
	if err != nil {
		return 0, fmt.Errorf("API server %s: %w", r.URL.Host, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return 0, fmt.Errorf("API server %s: %w", r.URL.Host, err)
	}
	return parseScale(resp.StatusCode, body)
}

// Close closes the connection to the API server.
func (a *API) Close() { a.transport.CloseIdleConnections() }

func parseScale(status int, body []byte) (int, error) {
	var object struct {
		Kind    string
		Message string                 // of a Status
		Spec    struct{ Replicas int } // of a Scale; 0 is omitted
	}
	err := json.Unmarshal(body, &object)
	switch {
	case status != http.StatusOK:
		return 0, &refusedError{status, object.Message}
	case err != nil || object.Kind != "Scale" || object.Spec.Replicas < 0:
		return 0, errors.New("the API server's response is not a valid Scale")
	}
	return object.Spec.Replicas, nil
}
