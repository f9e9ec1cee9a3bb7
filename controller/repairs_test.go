package controller

import (
	"slices"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

func TestEachRepairIsOneEvent(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		for _, s := range []nodestatus.Storage{
			{Repairs: 1, Repaired: []string{"a"}},
			{Repairs: 2, Repaired: []string{"a", "b"}},
			{Repairs: 9, Repaired: []string{"c"}},
		} {
			w.nodes.set(func() { w.nodes.storage = s })
			w.pass(3 * everyResync)
		}
		want := []string{
			"Warning DataRepaired×1 a was damaged and has been repaired; check the disk",
			"Warning DataRepaired×1 b was damaged and has been repaired; check the disk",
			"Warning DataRepaired×1 7 damaged files have been repaired, see the node's log; check the disk",
			"Warning DataRepaired×1 c was damaged and has been repaired; check the disk",
		}
		if got := w.eventsOf("n2", v1alpha1.EventDataRepaired); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
