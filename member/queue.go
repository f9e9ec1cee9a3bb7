package member

import "sync"

// queue passes items to the goroutine that processes them. Adding an item never blocks.
type queue[T any] struct {
	// c signals that there may be items, or that wake was called.
	c chan struct{}

	mu    sync.Mutex // guards items
	items []T
}

func newQueue[T any]() *queue[T] { return &queue[T]{c: make(chan struct{}, 1)} }

func (q *queue[T]) wake() {
	select {
	case q.c <- struct{}{}:
	default:
	}
}

func (q *queue[T]) put(item T) {
	q.mu.Lock()
	q.items = append(q.items, item)
	q.mu.Unlock()
	q.wake()
}

func (q *queue[T]) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items)
}

// take removes and returns all items.
func (q *queue[T]) take() []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.items
	q.items = nil
	return items
}

// inbox is the queue through which other goroutines ask the raft loop to call the engine. If a call
// returns an error, the node stops.
type inbox struct{ *queue[func() error] }

func newInbox() inbox { return inbox{newQueue[func() error]()} }

func (i inbox) do(call func()) {
	i.put(func() error {
		call()
		return nil
	})
}
