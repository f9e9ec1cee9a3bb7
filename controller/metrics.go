package controller

import (
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/supervise"
)

// passes counts the reconcile passes, separately for clusters and for nodes.
type passes struct{ clusters, nodes passCount }

type passCount struct {
	passes, failed atomic.Uint64
	nanos          atomic.Int64
}

// count adds one step. It is a pass over a node if its input is about one. took includes the effects
// that are not tasks, and err is not nil if one of them failed.
func (p *passes) count(in supervise.Input, took time.Duration, err error) {
	of := &p.nodes
	switch in.(type) {
	case supervise.Applied, supervise.Begin, supervise.Tick, supervise.Requested, supervise.Canceled, supervise.StoppedSet, supervise.Deleted:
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
