package verify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	// faultDuration ends a fault if this process cannot heal it, because it was killed.
	faultDuration = v1alpha1.Duration(time.Minute)
	// awaitLimit is how long a play waits for nodes to serve. It then continues without them.
	awaitLimit = 10 * time.Second
)

// director performs plays on a cluster, through the controller's API. It is their stage, and is used
// by one goroutine.
type director struct {
	*observer
	ctx      context.Context // ends at an interrupt
	workload *Workload
	log      Log

	play     string   // the current play
	heals    []func() // of the current play's faults
	injected int
	err      error // set if a fault may not have healed
}

// perform runs a play, heals its faults, and lets the cluster recover.
func (d *director) perform(p play, random *rand.Rand) {
	d.play, d.heals = p.name, nil
	p.run(scene{stage: d, random: random, nodes: d.cluster.Names(), topic: d.workload.topic})
	for _, heal := range d.heals {
		heal()
	}
	d.await(d.cluster.Names()...)
}

func (d *director) inject(spec v1alpha1.FaultSpec) (heal func()) {
	if d.ctx.Err() != nil {
		return func() {}
	}
	d.injected++
	name := fmt.Sprintf("%s-%d", d.workload.topic, d.injected)
	fault := history.Fault{Span: history.Span{Start: d.rec.Now()}, Action: string(spec.Action), Nodes: spec.Nodes, Detail: describe(spec), Play: d.play}
	if len(fault.Nodes) == 0 {
		fault.Nodes = d.cluster.Names()
	}
	spec.Duration = faultDuration
	// An interrupt does not cancel the request, which could otherwise overtake the healing.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(d.ctx), requestTimeout)
	defer cancel()
	if _, _, err := d.cluster.API.Inject(ctx, name, spec); err != nil {
		d.log.Warn(fmt.Errorf("inject %s: %w", spec.Action, err))
		fault.Detail = strings.TrimPrefix(fault.Detail+", not confirmed", ", ")
	}
	heal = sync.OnceFunc(func() {
		fault.Effective = d.heal(name) > 0
		fault.End = d.rec.Now()
		d.rec.AddFault(fault)
	})
	d.heals = append(d.heals, heal)
	return heal
}

// heal ends a fault, also after an interrupt, and returns its hits.
func (d *director) heal(name string) (hits int64) {
	if d.err != nil {
		return 0
	}
	err := retry(context.WithoutCancel(d.ctx), d.workload.clock, requestTimeout, func(ctx context.Context) error {
		fault, err := d.cluster.API.Heal(ctx, name)
		if err == nil {
			hits = fault.Status.Hits
		} else if apiclient.RefusalCode(err) != http.StatusNotFound {
			return err
		}
		return nil
	})
	if err != nil {
		d.err = fmt.Errorf("heal fault %s: %w", name, err)
	}
	return hits
}

func (d *director) hold(duration time.Duration) { pause(d.ctx, d.workload.clock, duration) }

func (d *director) fill() { d.workload.fill(d.ctx) }

func (d *director) await(nodes ...string) {
	since := d.rec.Now()
	waiting := func(node string) bool { return !d.workload.serves(slices.Index(d.cluster.Names(), node), since) }
	for slices.ContainsFunc(nodes, waiting) && d.rec.Now() < since+awaitLimit && !d.crashed() && pause(d.ctx, d.workload.clock, tick) {
	}
}

// describe returns the fields of a fault other than its action and nodes, in words.
func describe(spec v1alpha1.FaultSpec) string {
	var parts []string
	add := func(set bool, format string, args ...any) {
		if set {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(len(spec.Peers) > 0, "peer %s", strings.Join(spec.Peers, ", "))
	add(spec.OneWay, "one way")
	add(spec.Delay != 0, "delay %s", time.Duration(spec.Delay))
	add(spec.Request != "", "%s", spec.Request)
	add(spec.Error != "", "%s", spec.Error)
	add(spec.Count != 0, "count %d", spec.Count)
	return strings.Join(parts, ", ")
}
