package controller

import (
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
)

// passes counts the reconcile passes, separately for clusters and for nodes.
type passes struct{ clusters, nodes passCount }

type passCount struct {
	passes, failed atomic.Uint64
	nanos          atomic.Int64
}

// count adds one pass over the cluster or node k. took is the duration of the pass, and err is not
// nil if the pass failed.
func (p *passes) count(k key, took time.Duration, err error) {
	of := &p.nodes
	if k.node == "" {
		of = &p.clusters
	}
	of.passes.Add(1)
	of.nanos.Add(int64(took))
	if err != nil {
		of.failed.Add(1)
	}
}

func (p *passCount) metrics(kind string) apiserver.PassMetrics {
	return apiserver.PassMetrics{Kind: kind, Passes: p.passes.Load(), Failed: p.failed.Load(), Time: time.Duration(p.nanos.Load())}
}

// Metrics implements apiserver.Backend.
func (c *Controller) Metrics() apiserver.Metrics {
	return apiserver.Metrics{
		Version: c.o.Version,
		Passes:  []apiserver.PassMetrics{c.passes.clusters.metrics("cluster"), c.passes.nodes.metrics("node")},
		Events:  c.events.Metrics(),
	}
}
