package controller

import (
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestOnlyOneOfSeveralCreatesSucceeds(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		errc := make(chan error)
		for range 4 {
			cl := w.demo(nil)
			go func() {
				_, err := w.CreateCluster(cl, false)
				errc <- err
			}()
		}
		created := 0
		for range 4 {
			if err := <-errc; err == nil {
				created++
			} else {
				refused(t, err, v1alpha1.ReasonAlreadyExists, `clusters "demo" already exists`)
			}
		}
		if created != 1 {
			t.Errorf("%d creates succeeded", created)
		}
		_, err := w.CreateCluster(w.demo(nil), true)
		refused(t, err, v1alpha1.ReasonAlreadyExists, `clusters "demo" already exists`)
	})
}

func TestShutdownIfEmptySparesACluster(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		_, err := w.ShutdownIfEmpty(t.Context())
		refused(t, err, v1alpha1.ReasonConflict, "the controller has the cluster demo")
		must(t, w.delete("demo", false, false))
		_, err = w.ShutdownIfEmpty(t.Context())
		must(t, err)
		_, err = w.PutCluster(w.demo(nil), false)
		refused(t, err, v1alpha1.ReasonServiceUnavailable, "shutting down")
	})
}
