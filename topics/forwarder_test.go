package topics

import (
	"errors"
	"slices"
	"testing"
)

func newForwarder() *Forwarder { return NewForwarder(n1, 10, 16<<20, 64<<20) }

func submit(t *testing.T, f *Forwarder, token uint64) (ticket uint64) {
	t.Helper()
	ticket, err := f.Submit(Request{Kind: KindPublish, Body: make([]byte, 100)}, token)
	if err != nil {
		t.Fatal(err)
	}
	return ticket
}

// sent calls Outgoing until it returns nothing more, and returns the sequence numbers of all the
// requests that it got.
func sent(f *Forwarder) (numbers []uint64) {
	for {
		_, rs := f.Outgoing()
		if len(rs) == 0 {
			return numbers
		}
		for _, r := range rs {
			numbers = append(numbers, r.Sequence)
		}
	}
}

func tokens(cs []Completion) (ts []uint64) {
	for _, c := range cs {
		ts = append(ts, c.Token)
	}
	return ts
}

func wantNumbers(t *testing.T, got []uint64, want ...uint64) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestNothingIsSentWithoutALeader(t *testing.T) {
	f := newForwarder()
	a, b, c := submit(t, f, 11), submit(t, f, 12), submit(t, f, 13)
	wantNumbers(t, sent(f))
	if !f.Withdraw(b) {
		t.Fatal("not withdrawn although it was not sent")
	}
	f.SetLeader(2, 1)
	wantNumbers(t, sent(f), 1, 2)
	if f.Withdraw(a) || f.Withdraw(c) {
		t.Fatal("withdrawn after it was sent")
	}
	wantNumbers(t, tokens(f.Results(n1, []Result{{Sequence: 2}, {Sequence: 1}, {Sequence: 2}})), 13, 11)
	if s, w := f.Pending(); s != 0 || w != 0 {
		t.Fatal(s, w)
	}
}

// The leader has applied the first of two cancelled requests, and never got the second.
func TestCancelledRequestsKeepTheirNumbers(t *testing.T) {
	f := newForwarder()
	f.SetLeader(1, 1)
	for token := range uint64(3) {
		submit(t, f, token)
	}
	sent(f)
	f.Cancel(func(token uint64) bool { return token < 2 })
	f.SetLeader(2, 2)
	_, rs := f.Outgoing()
	if len(rs) != 3 || rs[1].Sequence != 2 || len(rs[0].Body)+len(rs[1].Body) != 0 || len(rs[2].Body) == 0 {
		t.Fatalf("resent %+v", rs)
	}
	done := f.Results(n1, []Result{{Sequence: 1}, {Sequence: 2, Code: Malformed}, {Sequence: 3, Code: Malformed}})
	if done[0].Cancelled || !done[1].Cancelled || done[2].Cancelled || f.windowBytes != 0 {
		t.Errorf("completions %+v, and %d bytes in the window", done, f.windowBytes)
	}
}

func TestUnansweredRequestsAreSentAgainInOrder(t *testing.T) {
	f := NewForwarder(n1, 2, 16<<20, 64<<20)
	f.SetLeader(2, 1)
	for i := range uint64(4) {
		submit(t, f, i)
	}
	wantNumbers(t, sent(f), 1, 2, 3, 4)
	f.Results(n1, []Result{{Sequence: 1}, {Sequence: 3}})
	f.Broken()
	wantNumbers(t, sent(f), 2, 4)
	f.SetLeader(3, 2)
	wantNumbers(t, sent(f), 2, 4)
	f.SetLeader(3, 2)
	wantNumbers(t, sent(f))
	f.Nack(n1, Nack{Expect: 4})
	wantNumbers(t, sent(f), 4)
	f.Nack(n1, Nack{Expect: 4}) // a second nack for the same gap
	wantNumbers(t, sent(f))
	f.Tick()
	wantNumbers(t, sent(f))
	f.Tick()
	wantNumbers(t, sent(f), 2, 4)
	f.Tick()
	f.Tick()
	wantNumbers(t, sent(f)) // not resent yet: the interval doubled after the last resend
	f.Tick()
	f.Tick()
	wantNumbers(t, sent(f), 2, 4)
	f.Nack(n1, Nack{Expect: 2, Busy: true})
	wantNumbers(t, sent(f))
	f.Tick()
	wantNumbers(t, sent(f), 2, 4)
	if got := f.Results(ForwardingSession{1, 0}, []Result{{Sequence: 2}}); got != nil {
		t.Fatal("a result for another session is accepted")
	}
}

// When a message is lost, the leader answers each later message with a nack, and these nacks may
// ask for different sequence numbers. The Forwarder must resend the unanswered requests only once,
// not once per nack.
func TestOneResendPerGap(t *testing.T) {
	f := newForwarder()
	f.SetLeader(2, 1)
	for i := range uint64(8) {
		submit(t, f, i)
	}
	wantNumbers(t, sent(f), 1, 2, 3, 4, 5, 6, 7, 8)
	f.Nack(n1, Nack{Expect: 3})
	wantNumbers(t, sent(f), 3, 4, 5, 6, 7, 8)
	for _, expect := range []uint64{3, 4, 4, 6, 8} {
		f.Nack(n1, Nack{Expect: expect})
		wantNumbers(t, sent(f))
	}
	submit(t, f, 8)
	wantNumbers(t, sent(f), 9)
	submit(t, f, 9)
	wantNumbers(t, sent(f), 10)
	f.Nack(n1, Nack{Expect: 9}) // a new gap, among the requests sent later
	wantNumbers(t, sent(f), 9, 10)
	f.Nack(n1, Nack{Expect: 5})
	wantNumbers(t, sent(f))
	f.Tick() // after a tick the same nack counts again, because the resend may be lost too
	f.Nack(n1, Nack{Expect: 5})
	wantNumbers(t, sent(f), 5, 6, 7, 8, 9, 10)
}

// After a leader change, each unanswered request is resent at most once, even with high latency and
// long queues. This assumes that the network does not reorder messages.
func TestNewLeaderCostsOneWindow(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("orders", nil), 0)
	f := newForwarder()
	type message struct {
		due      int
		requests []Request
		results  []Result
		nack     *Nack
	}
	var links []message // all messages have the same delay
	const delay, breaks, rounds = 7, 5, 200
	highest, again, allowed, answered := uint64(0), 0, 0, uint64(0)
	token := uint64(0)
	f.SetLeader(2, g.term)
	for now := range breaks * rounds {
		if now%rounds == rounds-1 { // the leader dies, and the messages in flight are lost
			unanswered, _ := f.Pending()
			allowed += unanswered
			links = nil
			g.lead(g.term + 1)
			f.SetLeader(2, g.term)
		}
		for range 3 {
			r := NewPublish(g.message(s, "x"), 0, g.catIdx)
			if _, err := f.Submit(r, token); err != nil {
				t.Fatal(err)
			}
			token++
		}
		for _, rs := f.Outgoing(); len(rs) > 0; _, rs = f.Outgoing() {
			for _, r := range rs {
				if r.Sequence <= highest {
					again++
				}
				highest = max(highest, r.Sequence)
			}
			links = append(links, message{due: now + delay, requests: rs})
		}
		for len(links) > 0 && links[0].due == now {
			m := links[0]
			links = links[1:]
			switch {
			case m.requests != nil:
				answers, nack := g.leader.Receive(n1, m.requests)
				links = append(links, message{due: now + delay, results: answers, nack: nack})
				var results []Result
				for _, o := range g.step() {
					results = append(results, o.Result)
				}
				links = append(links, message{due: now + delay, results: results})
			default:
				answered += uint64(len(f.Results(n1, m.results)))
				if m.nack != nil {
					f.Nack(n1, *m.nack)
				}
			}
		}
		if now%delay == 0 {
			f.Tick()
		}
	}
	if again == 0 || again > allowed {
		t.Errorf("%d requests were sent again in %d breaks, when %d were unanswered then", again, breaks, allowed)
	}
	if answered < token*9/10 {
		t.Errorf("%d of %d requests are answered", answered, token)
	}
}

func TestTheWindowSlidesInOrder(t *testing.T) {
	f := newForwarder()
	f.limits.window = 4
	f.SetLeader(2, 1)
	for i := range uint64(20) {
		submit(t, f, i)
	}
	wantNumbers(t, sent(f), 1, 2, 3, 4)
	f.Results(n1, []Result{{Sequence: 2}, {Sequence: 3}, {Sequence: 4}})
	wantNumbers(t, sent(f)) // 1 is unanswered, so the window cannot advance
	f.Results(n1, []Result{{Sequence: 1}})
	wantNumbers(t, sent(f), 5, 6, 7, 8)
}

func TestForwarderLimits(t *testing.T) {
	f := newForwarder()
	f.limits.windowBytes, f.limits.queueBytes, f.limits.messageBytes = 500, 600, 400
	for i := range uint64(3) {
		submit(t, f, i)
	}
	if _, err := f.Submit(Request{Body: make([]byte, 100)}, 9); !errors.Is(err, errQueueFull) {
		t.Fatal(err)
	}
	f.SetLeader(2, 1)
	if _, rs := f.Outgoing(); len(rs) != 2 {
		t.Fatalf("%d requests in a message", len(rs))
	}
	wantNumbers(t, sent(f))
	f.Results(n1, []Result{{Sequence: 1}})
	wantNumbers(t, sent(f), 3)
	if _, err := f.Submit(Request{Body: make([]byte, 10_000)}, 9); err != nil {
		t.Fatalf("an empty queue refuses a large request: %v", err)
	}
	f.Results(n1, []Result{{Sequence: 2}, {Sequence: 3}})
	wantNumbers(t, sent(f), 4)
}
