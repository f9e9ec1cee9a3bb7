package web

import (
	"net/http"
	"sync"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// writeWait is how long a client may read nothing before it is disconnected.
const writeWait = 10 * time.Second

// Patience is how long a client may stall if its request holds a resource that other requests are
// waiting for. The resource is either memory, or one of a limited number of slots for concurrent
// requests.
const Patience = time.Second

// hurry cuts off a slow client when other requests need its resources. Once per Patience it calls
// the function wanted, which reports whether others are waiting. The first time the answer is yes,
// it calls the function cut. cut is never called after stop has returned. If wanted is nil, hurry
// does nothing.
func hurry(clock timesvc.Clock, wanted func() bool, cut func()) (stop func()) {
	if wanted == nil {
		return func() {}
	}
	return poll(clock, Patience, wanted, cut)
}

// poll calls the function condition at an interval until it returns true, and then calls the
// function then. Neither is called after stop has returned.
func poll(clock timesvc.Clock, every time.Duration, condition func() bool, then func()) (stop func()) {
	var mu sync.Mutex // guards what follows, and is held while the functions are called
	var timer timesvc.Timer
	stopped := false
	mu.Lock()
	defer mu.Unlock()
	timer = clock.AfterFunc(every, func() {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case stopped:
		case condition():
			then()
		default:
			timer.Reset(every)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}

// AllowTime extends the deadlines of a request whose handler may run for as long as d. Otherwise
// the server's read deadline would cancel the request's context.
func AllowTime(w http.ResponseWriter, d time.Duration) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // the error is ignored: not every ResponseWriter supports deadlines
	_ = control.SetWriteDeadline(timesvc.Deadline(d + writeWait))
}
