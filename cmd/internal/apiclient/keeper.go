package apiclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

// reconnectEvery is the interval at which a lost connection to the controller is retried.
const reconnectEvery = 250 * time.Millisecond

// stopError tells Keeper.Keep to return instead of reopening the stream. Keep then returns the
// wrapped err, which may be nil.
type stopError struct{ err error }

func (e *stopError) Error() string { return fmt.Sprint(e.err) }

// Stop returns an error with which the read function of Keeper.Keep ends the stream for good. Keep
// then returns err, which may be nil.
func Stop(err error) error { return &stopError{err} }

// stopped wraps err in a *stopError, so that Keeper.Keep does not reopen the stream. It returns nil
// if err is nil.
func stopped(err error) error {
	if err == nil {
		return nil
	}
	return &stopError{err}
}

// Keeper reopens streams from the controller when they break. If several streams break together, it
// calls Notify only once.
type Keeper struct {
	Client *Client
	// Notify is called with a message for the user when the connection is lost, and when it is back.
	Notify func(text string)

	mu     sync.Mutex // guards broken
	broken int        // the number of broken streams
}

// Keep opens a stream, passes it to the function read, and reopens the stream whenever it breaks.
// When ctx ends, Keep returns nil. It also stops in three other cases: read returns the result of
// Stop, the controller refuses the request, or the first attempt to connect fails.
func (k *Keeper) Keep(ctx context.Context, open func() (io.ReadCloser, error), read func(io.Reader) error) error {
	broken := false
	defer func() {
		if broken {
			k.count(-1, "")
		}
	}()
	for first := true; ; first = false {
		body, err := open()
		if err == nil {
			if broken {
				broken = false
				k.count(-1, "reconnected")
			}
			err = read(body)
			body.Close()
			var stop *stopError
			if errors.As(err, &stop) {
				return stop.err
			}
			if ctx.Err() == nil {
				broken = true
				k.count(+1, "lost connection to the controller at "+k.Client.Base+"; reconnecting")
			}
		}
		code := RefusalCode(err)
		switch {
		case ctx.Err() != nil:
			return nil
		case broken && (code == 0 || code == http.StatusServiceUnavailable):
		case first || err != nil:
			return err
		}
		if !k.Client.pause(ctx, reconnectEvery) {
			return nil
		}
	}
}

// count adds the argument change, +1 or -1, to the number of broken streams. It calls Notify only
// when the first stream breaks or the last broken one recovers.
func (k *Keeper) count(change int, text string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.broken
	k.broken += change
	if text != "" && (before == 0 || k.broken == 0) {
		k.Notify(text)
	}
}
