package fifo

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestQueueKeepsTheOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var q Queue[int]
	var model []int
	for i := range 100_000 {
		// The chance of a Push alternates between 50% and 70% every 20,000 steps, so that the queue
		// grows in some phases. If the queue is empty, the step is always a Push.
		if rng.IntN(1000) < 500+200*(i/20_000%2) || len(model) == 0 {
			q.Push(i)
			model = append(model, i)
		} else {
			if first, got := q.First(), q.Pop(); first != model[0] || got != model[0] {
				t.Fatalf("step %d: First returns %d and Pop %d, want %d", i, first, got, model[0])
			}
			model = model[1:]
		}
		if q.Len() != len(model) {
			t.Fatalf("step %d: Len returns %d, want %d", i, q.Len(), len(model))
		}
		if i%997 == 0 && !slices.Equal(q.Items(), model) {
			t.Fatalf("step %d: Items returns %d, want %d", i, q.Items(), model)
		}
	}
}

func TestQueueReusesItsMemory(t *testing.T) {
	q := Of(make([]*int, 100))
	item := new(int)
	for range 10_000 {
		q.Push(item)
		q.Pop()
	}
	if n := cap(q.items); n > 4*q.Len() {
		t.Errorf("a queue of %d items has grown to a capacity of %d", q.Len(), n)
	}
	// AllocsPerRun rounds its average down, so each run makes many calls.
	allocs := testing.AllocsPerRun(10, func() {
		for range 10_000 {
			q.Push(item)
			q.Pop()
		}
	})
	if allocs != 0 {
		t.Errorf("Push and Pop allocate %v times", allocs)
	}
	for q.Len() > 0 {
		q.Pop()
	}
	if q.First() != nil || q.Pop() != nil {
		t.Error("an empty queue returns an item")
	}
	if i := slices.Index(q.items[:cap(q.items)], item); i >= 0 {
		t.Errorf("a popped item is still referenced at %d", i)
	}
}
