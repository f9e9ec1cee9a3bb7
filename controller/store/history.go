package store

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// ErrExpired means that changes after the given version are no longer available. The client has to
// list the objects again.
var ErrExpired = errors.New("store: the version is too old")

const (
	// historyChanges and historyBytes limit how many changes are kept for each kind of object, by
	// number and by total size. That is enough for a few minutes of a busy cluster. A Follower that
	// is further behind gets ErrExpired.
	historyChanges = 1024
	historyBytes   = 8 << 20
)

// Change is one change of an object.
type Change struct {
	Type v1alpha1.WatchType // Added, Modified or Deleted
	Key  Key
	// Version is the resourceVersion of the change.
	Version uint64
	// Object is the object after the change, as JSON. For a deletion, it is the last state of the
	// object, with the resourceVersion of the deletion.
	Object json.RawMessage
}

// history holds the latest changes to the objects of one kind, such as Node. It keeps them in
// memory, in the order of their versions. Followers read it at their own pace; one that is too far
// behind gets ErrExpired.
type history struct {
	mu      sync.Mutex
	start   uint64 // every change after this version is still in the history
	changes []Change
	bytes   int
	newsc   chan struct{} // closed and replaced when changes are appended
}

// newHistory returns a history that begins after the given version.
func newHistory(start uint64) *history {
	return &history{start: start, newsc: make(chan struct{})}
}

// append adds changes in the order of their versions.
func (h *history) append(changes ...Change) {
	if len(changes) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range changes {
		h.changes = append(h.changes, c)
		h.bytes += len(c.Object)
	}
	drop := 0
	for len(h.changes)-drop > historyChanges || h.bytes > historyBytes && drop < len(h.changes) {
		h.bytes -= len(h.changes[drop].Object)
		h.start = h.changes[drop].Version
		h.changes[drop] = Change{} // so that the garbage collector can free the change's JSON
		drop++
	}
	h.changes = h.changes[drop:]
	close(h.newsc)
	h.newsc = make(chan struct{})
}

// Follower reads the changes to the objects of one kind. It is not safe for concurrent use.
type Follower struct {
	h     *history
	after uint64
}

// Version returns the version up to which all changes were returned.
func (f *Follower) Version() uint64 { return f.after }

// Next returns the changes that it has not returned yet. If there are none, it waits until there is
// one or ctx ends. It returns ErrExpired if some of them were already dropped from the history. The
// result is shared and must not be modified.
func (f *Follower) Next(ctx context.Context) ([]Change, error) {
	for {
		changes, newsc, err := f.next()
		if len(changes) > 0 || err != nil {
			return changes, err
		}
		select {
		case <-newsc:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (f *Follower) next() (changes []Change, newsc <-chan struct{}, err error) {
	f.h.mu.Lock()
	defer f.h.mu.Unlock()
	if f.after < f.h.start {
		return nil, nil, fmt.Errorf("%w: it is %d, and the oldest available is %d", ErrExpired, f.after, f.h.start)
	}
	at := len(f.h.changes)
	for at > 0 && f.h.changes[at-1].Version > f.after {
		at--
	}
	if at == len(f.h.changes) {
		return nil, f.h.newsc, nil
	}
	changes = slices.Clone(f.h.changes[at:])
	f.after = changes[len(changes)-1].Version
	return changes, nil, nil
}
