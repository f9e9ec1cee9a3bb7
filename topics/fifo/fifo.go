// Package fifo provides a first-in, first-out queue that reuses its memory.
package fifo

// Queue is a first-in, first-out queue. The zero value is empty. It is not safe for
// concurrent use.
type Queue[T any] struct {
	items []T
	head  int // index of the oldest item; items[:head] have been popped
}

// Of returns a queue that contains items. The queue takes ownership of the slice.
func Of[T any](items []T) Queue[T] { return Queue[T]{items: items} }

// Len returns the number of items.
func (q *Queue[T]) Len() int { return len(q.items) - q.head }

// Items returns the items, oldest first. The slice is valid until the next Push or Pop.
func (q *Queue[T]) Items() []T { return q.items[q.head:] }

// Push adds an item at the end.
func (q *Queue[T]) Push(item T) {
	if q.head > 64 && q.head > len(q.items)/2 {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items, q.head = q.items[:n], 0
	}
	q.items = append(q.items, item)
}

// First returns the oldest item, or the zero value if the queue is empty.
func (q *Queue[T]) First() (item T) {
	if q.Len() > 0 {
		item = q.items[q.head]
	}
	return item
}

// Pop removes the oldest item and returns it, or the zero value if the queue is empty.
func (q *Queue[T]) Pop() (item T) {
	if q.Len() == 0 {
		return item
	}
	item = q.items[q.head]
	clear(q.items[q.head : q.head+1]) // so that the garbage collector can free the item
	q.head++
	if q.head == len(q.items) {
		q.items, q.head = q.items[:0], 0
	}
	return item
}
