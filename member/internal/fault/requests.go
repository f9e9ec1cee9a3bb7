package fault

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// KafkaError returns the error code with which a Kafka request for the given topics must fail, or 0.
// If only is not empty, just that topic fails.
func (h *Hooks) KafkaError(request v1alpha1.FaultRequest, topics []string) (code int16, only string) {
	for _, f := range h.table.state.Load().faults {
		if f.spec.Action == v1alpha1.FaultKafkaError && f.hitBy(request, topics) {
			return f.spec.ErrorCode(), f.spec.Topic
		}
	}
	return 0, ""
}

// BeforeResponse is called once for a request that has succeeded for the given topics. It returns
// nil if no fault affects the response. Otherwise the caller calls hold, and then sends the response
// if the result is true, or closes the connection.
//
// A delay counts from since, on the monotonic clock, so that the delays of pipelined requests do not
// add up.
func (h *Hooks) BeforeResponse(request v1alpha1.FaultRequest, topics []string, since time.Duration) (hold func(context.Context) bool) {
	var delays []*fault
	drop := false
	for _, f := range h.table.state.Load().faults {
		switch f.spec.Action {
		case v1alpha1.FaultDelayResponse:
			if f.hitBy(request, topics) {
				delays = append(delays, f)
			}
		case v1alpha1.FaultDropResponse:
			drop = drop || f.hitBy(request, topics)
		}
	}
	if delays == nil && !drop {
		return nil
	}
	return func(ctx context.Context) bool {
		return h.delay(ctx, since, delays) == nil && h.AwaitResume(ctx) == nil && !drop
	}
}

// hitBy counts a hit if the fault affects the request.
func (f *fault) hitBy(request v1alpha1.FaultRequest, topics []string) bool {
	return cmp.Or(f.spec.Request, v1alpha1.RequestProduce) == request && len(topics) > 0 &&
		(f.spec.Topic == "" || slices.Contains(topics, f.spec.Topic)) && f.hit()
}
