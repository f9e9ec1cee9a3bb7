package web

import (
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/wiber/wiber/timesvc/latency"
)

// Metrics returns the handler for GET /metrics. For each request, the handler calls collect and
// serves the metrics that collect reports. It also serves the metrics of the Go runtime, of the
// process, and of any further collectors that the caller passes.
func Metrics(collect func(Scrape), others ...prometheus.Collector) Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(append(others, scraper(collect), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))...)
	h := promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4, Timeout: 10 * time.Second})
	return func(w http.ResponseWriter, r *http.Request) error {
		h.ServeHTTP(w, r)
		return nil
	}
}

// scraper turns a function into a prometheus.Collector. It declares no metrics in advance, so the
// function may report different ones on each request.
type scraper func(Scrape)

// Describe implements prometheus.Collector.
func (scraper) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (f scraper) Collect(out chan<- prometheus.Metric) { f(out) }

// Scrape receives the metrics for one request to /metrics. The labels argument of its methods
// alternates between a label's name and its value.
type Scrape chan<- prometheus.Metric

// Gauge reports a value that can rise and fall.
func (s Scrape) Gauge(name, help string, v float64, labels ...string) {
	s.value(prometheus.GaugeValue, name, help, v, labels)
}

// Counter reports a value that only rises.
func (s Scrape) Counter(name, help string, v uint64, labels ...string) {
	s.value(prometheus.CounterValue, name, help, float64(v), labels)
}

// Bool reports 1 for true and 0 for false.
func (s Scrape) Bool(name, help string, v bool, labels ...string) {
	n := 0.0
	if v {
		n = 1
	}
	s.Gauge(name, help, n, labels...)
}

func (s Scrape) value(kind prometheus.ValueType, name, help string, v float64, labels []string) {
	desc, values := describe(name, help, labels)
	s <- prometheus.MustNewConstMetric(desc, kind, v, values...)
}

// Summary reports a count of events and their total duration.
func (s Scrape) Summary(name, help string, count uint64, sum time.Duration, labels ...string) {
	desc, values := describe(name, help, labels)
	s <- prometheus.MustNewConstSummary(desc, count, sum.Seconds(), nil, values...)
}

// Histogram reports durations.
func (s Scrape) Histogram(name, help string, v latency.Snapshot) {
	desc, _ := describe(name, help, nil)
	s <- prometheus.MustNewConstHistogram(desc, v.Count(), v.Sum.Seconds(), v.Buckets())
}

// Fail makes the request fail.
func (s Scrape) Fail(err error) {
	s <- prometheus.NewInvalidMetric(prometheus.NewInvalidDesc(err), err)
}

func describe(name, help string, labels []string) (desc *prometheus.Desc, values []string) {
	names := make([]string, 0, len(labels)/2)
	for pair := range slices.Chunk(labels, 2) {
		names, values = append(names, pair[0]), append(values, pair[1])
	}
	return prometheus.NewDesc(name, help, names, nil), values
}
