package apiserver

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

const (
	// forwardTimeout limits a request that is forwarded to a node.
	forwardTimeout = 30 * time.Second
	// headerTimeout is how long the node may take to begin its response.
	headerTimeout = 10 * time.Second
)

// nodeDialer has a short connect timeout and frequent keep-alives, so that a connection fails
// within seconds when the machine of a node is gone. This matters when a client follows the node's
// log: the controller must notice the failure and reconnect, or the client would get no new lines
// after the node returns.
var nodeDialer = net.Dialer{
	Timeout:         3 * time.Second,
	KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 3},
}

func (s *Server) routeNodes(mux *web.Mux, o Options) {
	transport := &access.Transport{Login: o.Login, Base: &http.Transport{
		DialContext:         access.Dial(nodeDialer, o.TLS),
		MaxIdleConnsPerHost: 4, IdleConnTimeout: time.Minute, ResponseHeaderTimeout: headerTimeout, DisableCompression: true,
	}}
	s.nodes = transport
	mux.Handle("/nodes/{id}/{path...}", access.NeedNothing, func(w http.ResponseWriter, r *http.Request) {
		err := web.Check(r, forwardNeeds[r.PathValue("path")], "use this path of a node through the controller")
		if err == nil {
			err = s.forward(w, r, transport)
		}
		if err != nil {
			s.fail(w, r, err)
		}
	})
}

// forward passes a GET or HEAD request to the node's HTTP server. It refuses other methods: changes
// must be made through the controller's own API, because the controller knows which other
// operations on the node are in progress.
func (s *Server) forward(w http.ResponseWriter, r *http.Request, transport http.RoundTripper) error {
	if web.MayChange(r) {
		w.Header().Set("Allow", "GET, HEAD")
		return v1alpha1.NewStatus(v1alpha1.ReasonMethodNotAllowed, "only GET requests can be forwarded to a node")
	}
	if web.IsWebSocket(r) || strings.HasSuffix(r.URL.Path, "/stream") {
		return badRequest("streams cannot be forwarded to a node; use /topics/{topic}/stream of the controller, which continues when a node exits")
	}
	id := r.PathValue("id")
	addr, err := s.back.NodeAddr(cluster(r), id)
	if err != nil {
		return err
	}
	web.AllowTime(w, forwardTimeout)
	ctx, cancel := context.WithTimeout(r.Context(), forwardTimeout)
	defer cancel()
	var failed error
	proxy := &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme = "http"
			p.Out.URL.Host = addr
			p.Out.Host = addr
			p.Out.URL.Path, p.Out.URL.RawPath = "/"+r.PathValue("path"), ""
			q := p.In.URL.Query()
			q.Del("cluster")
			p.Out.URL.RawQuery = q.Encode()
			// These headers of the client are meant for the controller, not for the node.
			for _, name := range []string{"Origin", "Authorization", "Cookie"} {
				p.Out.Header.Del(name)
			}
		},
		ModifyResponse: func(resp *http.Response) error {
			// The controller has already set these headers, so the node's would be duplicates.
			for _, name := range []string{"Server", "Cache-Control", "X-Content-Type-Options"} {
				resp.Header.Del(name)
			}
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) { failed = err },
	}
	proxy.ServeHTTP(w, r.WithContext(ctx))
	switch {
	case failed == nil:
		return nil
	case errors.Is(failed, context.DeadlineExceeded):
		return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "node %s did not respond within %v", id, headerTimeout)
	}
	return v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "node %s is not responding: %v", id, failed)
}
