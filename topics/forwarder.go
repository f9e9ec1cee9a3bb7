package topics

import (
	"errors"

	"github.com/wiber/wiber/topics/fifo"
)

// errQueueFull means that too many requests are waiting for the group's leader. The request was not
// accepted, so it was certainly not written.
var errQueueFull = errors.New("topics: too many requests are waiting for the shard's leader: try again")

type forwarderLimits struct {
	window       int // maximum number of unanswered requests; must not exceed rememberedResults
	windowBytes  int // maximum total size of unanswered requests, which are kept for resending
	queueBytes   int // maximum total size of requests that were not sent yet
	messageBytes int // maximum total size per call of Outgoing; one request may be larger
	resendTicks  int // ticks without an answer before all unanswered requests are resent
}

// Completion is an answered request.
type Completion struct {
	Token  uint64
	Result Result
	// Cancelled is set if the request had no effect because of Forwarder.Cancel.
	Cancelled bool
}

// Forwarder sends a node's requests to a group's leader, in order. Each request that was sent is
// answered exactly once, and applied exactly once unless it is cancelled. After a disconnect or a
// leader change, the Forwarder resends all unanswered requests, and the leader recognises
// duplicates by their sequence numbers.
//
// It is not safe for concurrent use.
type Forwarder struct {
	session ForwardingSession
	limits  forwarderLimits

	leader, term uint64
	window       []unanswered // the request with sequence number n is at index n % len(window)
	base         uint64       // the lowest unanswered sequence number
	next         uint64       // the sequence number that the next waiting request will get
	windowBytes  int

	waiting      fifo.Queue[waiting] // requests that were never sent, and have no sequence number yet
	firstTicket  uint64              // ticket of the first waiting request
	waitingBytes int
	waitingLive  int // number of waiting requests that were not withdrawn

	sending
	completions []Completion // the slice that Results returns; each call reuses it
}

// sending records how far the Forwarder has got in sending the unanswered requests to the current
// leader.
type sending struct {
	cursor  uint64 // the next sequence number to send; base <= cursor <= next
	paused  bool   // if set, nothing is sent until the next tick
	quiet   int    // ticks since the last answer
	backoff int    // how many times the interval between resends has been doubled
	resent  uint64 // requests below this number were just resent after a nack; each tick resets it
}

type unanswered struct {
	request   Request
	token     uint64
	done      bool
	cancelled bool
}

type waiting struct {
	request   Request
	token     uint64
	withdrawn bool
}

// NewForwarder returns the Forwarder of a new forwarding session. If no answer arrives for
// resendTicks ticks, it resends all unanswered requests. The interval doubles after each resend, up
// to 8 times resendTicks. windowBytes limits the total size of unanswered requests, and queueBytes
// the total size of unsent ones.
func NewForwarder(session ForwardingSession, resendTicks, windowBytes, queueBytes int) *Forwarder {
	return &Forwarder{
		session: session, limits: forwarderLimits{rememberedResults, windowBytes, queueBytes, 1 << 20, resendTicks},
		base: 1, next: 1, sending: sending{cursor: 1}, firstTicket: 1,
	}
}

// SetWindowBytes changes the limit of unanswered requests. Those that were sent stay in the window.
func (f *Forwarder) SetWindowBytes(bytes int) { f.limits.windowBytes = bytes }

// Submit queues a request. token is a value of the caller's choice, which comes back in the
// request's Completion. The returned ticket identifies the request in a call of Withdraw. r.Body
// must not be modified after the call.
func (f *Forwarder) Submit(r Request, token uint64) (ticket uint64, err error) {
	size := len(r.Body) + requestOverhead
	if f.waitingBytes > 0 && f.waitingBytes+size > f.limits.queueBytes {
		return 0, errQueueFull
	}
	ticket = f.firstTicket + uint64(f.waiting.Len())
	f.waiting.Push(waiting{request: r, token: token})
	f.waitingBytes += size
	f.waitingLive++
	return ticket, nil
}

// Withdraw removes a request that has not been sent yet. Such a request is then certain never to be
// written. If the request was already sent, Withdraw returns false, and the outcome of the request
// is unknown until its Completion arrives.
func (f *Forwarder) Withdraw(ticket uint64) bool {
	if ticket < f.firstTicket || ticket-f.firstTicket >= uint64(f.waiting.Len()) {
		return false
	}
	w := &f.waiting.Items()[ticket-f.firstTicket]
	if !w.withdrawn {
		f.waitingBytes -= len(w.request.Body) + requestOverhead
		f.waitingLive--
		*w = waiting{withdrawn: true}
	}
	return true
}

// Cancel stops the resending of the unanswered requests whose token matches. A leader may already
// have such a request, so its outcome is still unknown until its Completion arrives.
//
// Sequence numbers must have no gaps, so an empty request takes the place of the cancelled one. If
// the original is in the log, the leader answers with the original's result. Otherwise it refuses
// the empty request as Malformed, at any feature level.
func (f *Forwarder) Cancel(match func(token uint64) bool) {
	for n := f.base; n < f.next; n++ {
		if u := f.at(n); !u.done && !u.cancelled && match(u.token) {
			f.windowBytes -= len(u.request.Body)
			u.request, u.cancelled = Request{Sequence: n, Kind: KindRefused}, true
		}
	}
}

// SetLeader sets the group's leader and the leader's term. leader is 0 if the leader is unknown. If
// either value changes, all unanswered requests are sent again.
func (f *Forwarder) SetLeader(leader, term uint64) {
	if f.leader == leader && f.term == term {
		return
	}
	f.leader, f.term = leader, term
	f.Broken()
}

// Broken tells the Forwarder that sent requests may have been lost. It then resends all unanswered
// requests.
func (f *Forwarder) Broken() { f.sending = sending{cursor: f.base} }

// Outgoing returns the next requests to send and the leader to send them to. After calling any
// other method, call Outgoing until it returns no requests.
func (f *Forwarder) Outgoing() (to uint64, requests []Request) {
	if f.leader == 0 || f.paused {
		return 0, nil
	}
	size := 0
	for {
		if f.cursor == f.next && !f.assign() {
			break
		}
		u := f.at(f.cursor)
		if u.done {
			f.cursor++
			continue
		}
		r := &u.request
		size += len(r.Body) + requestOverhead
		if len(requests) > 0 && size > f.limits.messageBytes {
			break
		}
		requests = append(requests, *r)
		f.cursor++
	}
	return f.leader, requests
}

// at returns the window's slot for the request with the given sequence number.
func (f *Forwarder) at(sequence uint64) *unanswered {
	return &f.window[sequence%uint64(len(f.window))]
}

// assign moves the next waiting request into the window and assigns its sequence number. It
// returns false if there is none, or if the window is full.
func (f *Forwarder) assign() bool {
	for f.waiting.First().withdrawn {
		f.shift()
	}
	if f.waiting.Len() == 0 {
		return false
	}
	w := f.waiting.First()
	size := len(w.request.Body) + requestOverhead
	if f.next-f.base >= uint64(f.limits.window) || f.windowBytes > 0 && f.windowBytes+size > f.limits.windowBytes {
		return false
	}
	f.grow()
	w.request.Sequence = f.next
	*f.at(f.next) = unanswered{request: w.request, token: w.token}
	f.next++
	f.windowBytes += size
	f.waitingBytes -= size
	f.waitingLive--
	f.shift()
	return true
}

// shift removes the first waiting request.
func (f *Forwarder) shift() {
	f.waiting.Pop()
	f.firstTicket++
}

// grow makes room in the window for another request.
func (f *Forwarder) grow() {
	if f.next-f.base < uint64(len(f.window)) {
		return
	}
	old := f.window
	f.window = make([]unanswered, max(16, 2*len(old)))
	for n := f.base; n < f.next; n++ {
		*f.at(n) = old[n%uint64(len(old))]
	}
}

// Results marks the request of each result as answered, and returns a Completion for it. The
// results may be in any order. Duplicate results and results for another session are ignored. The
// returned slice is valid until the next call.
func (f *Forwarder) Results(to ForwardingSession, results []Result) []Completion {
	f.completions = f.completions[:0]
	if to != f.session {
		return nil
	}
	for i := range results {
		r := &results[i]
		if r.Sequence < f.base || r.Sequence >= f.next || f.at(r.Sequence).done {
			continue
		}
		u := f.at(r.Sequence)
		f.completions = append(f.completions, Completion{Token: u.token, Result: *r, Cancelled: u.cancelled && r.Code == Malformed})
		f.windowBytes -= len(u.request.Body) + requestOverhead
		*u = unanswered{done: true}
		f.quiet, f.backoff = 0, 0
	}
	for f.base < f.next && f.at(f.base).done {
		*f.at(f.base) = unanswered{}
		f.base++
	}
	f.cursor = max(f.cursor, f.base)
	return f.completions
}

// Nack handles a nack from the leader: sending continues at the request that the leader expects.
// When one message is lost, the leader answers every later message with a nack. All these nacks
// should cause only one resend, so a nack for a request that was just resent is ignored until the
// next tick. In two cases sending pauses until the next tick: if the leader is busy, and if it
// expects a request that was already answered, which means that the leader is behind.
func (f *Forwarder) Nack(to ForwardingSession, n Nack) {
	if to != f.session || n.Expect >= f.cursor {
		return
	}
	if n.Busy || n.Expect < f.base {
		f.cursor = max(f.base, n.Expect)
		f.paused = true
		return
	}
	if n.Expect >= f.resent {
		f.cursor, f.resent = n.Expect, f.cursor
	}
}

// Tick sends all unanswered requests again if there was no answer for a long time.
func (f *Forwarder) Tick() {
	f.paused, f.resent = false, 0
	if f.leader == 0 || f.cursor == f.base {
		f.quiet = 0
		return
	}
	if f.quiet++; f.quiet >= f.limits.resendTicks<<f.backoff {
		f.cursor = f.base
		f.quiet = 0
		f.backoff = min(f.backoff+1, 3)
	}
}

// Pending returns two counts: the requests that were sent but not yet answered, and the requests
// that were not sent yet.
func (f *Forwarder) Pending() (sent, waiting int) {
	n := 0
	for i := f.base; i < f.next; i++ {
		if !f.at(i).done {
			n++
		}
	}
	return n, f.waitingLive
}
