package kafka

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestShutdownEndsWhenTheBackendHasStopped(t *testing.T) {
	abort := make(chan struct{})
	close(abort)
	serveWith(t, func(o *Options) { o.Abort = abort }, func(r *rig) {
		r.Hold()
		r.dial().send(produceRequest("orders", 0, records(1, 1)))
		synctest.Wait()
		start := time.Now()
		r.shutDown()
		r.equal("time", time.Since(start), time.Duration(0))
		r.Release()
	})
}
