package apiserver

import (
	"bufio"
	"cmp"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/web"
)

// Metrics are the controller's counters. They start at zero when the controller starts.
type Metrics struct {
	Version string
	Passes  []PassMetrics
	Events  []EventMetrics
}

// PassMetrics counts the reconcile passes over one kind of object. Kind is "cluster" or "node".
type PassMetrics struct {
	Kind           string
	Passes, Failed uint64
	Time           time.Duration // the total duration of these passes
}

// EventMetrics counts the events that have the same type and reason. An event that repeats is
// counted each time.
type EventMetrics struct {
	Type   v1alpha1.EventType
	Reason string
	Events uint64
}

// metrics holds the metrics of HTTP requests. All unknown paths get the same label value, and so do
// all unknown methods, so that clients cannot create an unlimited number of series. docs/monitoring.md
// lists all metrics.
type metrics struct {
	requests *prometheus.CounterVec
	latency  *prometheus.HistogramVec
}

var knownMethods = []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete, http.MethodPatch, http.MethodOptions}

func newMetrics() *metrics {
	return &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "wiber_controller_requests_total", Help: "HTTP requests, by path pattern.",
		}, []string{"method", "path", "status"}),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "wiber_controller_request_seconds", Help: "Duration of HTTP requests, except for streams and watches.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 9),
		}, []string{"path"}),
	}
}

// count wraps next so that requests are counted and timed. The path label of a request is the
// pattern in mux that matches the request.
func (s *Server) count(mux *web.Mux, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := mux.Pattern(r)
		// For a CONNECT request, ServeMux may return the client's own path instead of a registered
		// pattern. If that path became a label, clients could create an unlimited number of series.
		if path == "" || path == "/" || r.Method == http.MethodConnect {
			path = "other"
		}
		method := r.Method
		if !slices.Contains(knownMethods, method) {
			method = "OTHER"
		}
		c := &counted{ResponseWriter: w, status: http.StatusOK}
		began := s.clock.Mono()
		next.ServeHTTP(c, r)
		s.metrics.requests.WithLabelValues(method, path, strconv.Itoa(c.status)).Inc()
		if !c.stream {
			s.metrics.latency.WithLabelValues(path).Observe((s.clock.Mono() - began).Seconds())
		}
	})
}

// counted is a ResponseWriter that remembers the status code of the response. It passes Flush and
// Hijack on to the wrapped writer.
type counted struct {
	http.ResponseWriter
	status int
	sent   bool // the header was sent
	stream bool // the response was flushed or hijacked
}

// WriteHeader implements http.ResponseWriter.
func (c *counted) WriteHeader(status int) {
	if !c.sent && status >= http.StatusOK {
		c.status, c.sent = status, true
	}
	c.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (c *counted) Write(b []byte) (int, error) {
	c.sent = true
	return c.ResponseWriter.Write(b)
}

// Unwrap lets an http.ResponseController reach the wrapped writer.
func (c *counted) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// FlushError is called by http.ResponseController to flush the response. A response that is flushed
// is treated as a stream, whose duration is not measured.
func (c *counted) FlushError() error {
	c.stream = true
	return http.NewResponseController(c.ResponseWriter).Flush()
}

// Hijack implements http.Hijacker, for WebSockets.
func (c *counted) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(c.ResponseWriter).Hijack()
	if err == nil {
		c.status = http.StatusSwitchingProtocols
		c.sent = true
		c.stream = true
	}
	return conn, rw, err
}

// scrape adds the metrics of the controller, its clusters and their nodes to out.
func (s *Server) scrape(out web.Scrape) {
	m := s.back.Metrics()
	out.Gauge("wiber_controller_info", "Always 1; the label has the controller's version.", 1, "version", m.Version)
	out.Gauge("wiber_controller_streams", "Open watches, followed logs and subscriptions.", float64(s.streams.Len()))
	out.Counter("wiber_controller_wrong_passwords_total", "Requests with a wrong name or password.", s.guard.WrongPasswords())
	for _, p := range m.Passes {
		out.Summary("wiber_controller_reconcile_seconds", "Reconciliations of objects: their number and total duration.", p.Passes, p.Time, "kind", p.Kind)
		out.Counter("wiber_controller_reconcile_errors_total", "Reconciliations that failed and will be retried.", p.Failed, "kind", p.Kind)
	}
	for _, e := range m.Events {
		out.Counter("wiber_controller_events_total", "Events of clusters, nodes and topics since the controller started.", e.Events, "type", string(e.Type), "reason", e.Reason)
	}
	clusters, err := s.back.Clusters("")
	if err != nil {
		out.Fail(err)
		return
	}
	for i := range clusters.Items {
		cl := &clusters.Items[i]
		for _, condition := range cl.Status.Conditions {
			value := map[v1alpha1.ConditionStatus]float64{v1alpha1.ConditionTrue: 1, v1alpha1.ConditionUnknown: -1}[condition.Status]
			out.Gauge("wiber_controller_cluster_condition", "1 if the condition is True, 0 if it is False, -1 if that is unknown.", value, "cluster", cl.Name, "condition", condition.Type)
		}
		if err := s.scrapeNodes(out, cl.Name); err != nil {
			out.Fail(err)
		}
	}
}

// scrapeNodes reports the metrics of each node of a cluster, and the number of nodes in each phase.
func (s *Server) scrapeNodes(out web.Scrape, cluster string) error {
	nodes, err := s.back.Nodes(cluster)
	if v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound {
		return nil // the cluster has just been deleted
	}
	if err != nil {
		return err
	}
	phases, held := make(map[v1alpha1.NodePhase]int), 0
	for i := range nodes.Items {
		n := &nodes.Items[i]
		phases[cmp.Or(n.Status.Phase, v1alpha1.NodePending)]++
		if n.Status.Reason == v1alpha1.NodeHeld {
			held++
		}
		out.Bool("wiber_controller_node_ready", "1 if the node is ready, else 0.", v1alpha1.IsConditionTrue(n.Status.Conditions, v1alpha1.NodeReady), "cluster", cluster, "node", n.Name)
		out.Counter("wiber_controller_node_restarts_total", "Restarts after unexpected exits.", uint64(n.Status.Restarts), "cluster", cluster, "node", n.Name)
	}
	for _, phase := range v1alpha1.NodePhases {
		out.Gauge("wiber_controller_nodes", "Nodes of a cluster by phase.", float64(phases[phase]), "cluster", cluster, "phase", string(phase))
	}
	out.Gauge("wiber_controller_nodes_held", "Nodes that are held down.", float64(held), "cluster", cluster)
	return nil
}
