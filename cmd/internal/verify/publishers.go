package verify

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// idTimeout is how long a message with an id is tried while there are faults.
	idTimeout = time.Second
	// idLifetime is how long ids are sent again. It is half of the topic's dedupWindow.
	idLifetime = 5 * time.Minute
	// resendEvery is the time between two requests with old ids, which have resendCount of them.
	resendEvery = 250 * time.Millisecond
	resendCount = 10

	// fillMessages messages with fillPadding bytes each fill two segments of SegmentBytes.
	fillMessages = 2 * SegmentBytes / fillPadding
	fillPadding  = 32 << 10
)

// produceLoop publishes messages with sequence numbers. A failure ends a producer, so the loop then
// continues with a new one.
func (w *Workload) produceLoop(index int, c *client.Client, rate int) {
	var producer *client.Producer
	end := func() {
		if producer == nil {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), stall)
		defer cancel()
		producer.Flush(ctx) // each message has its own outcome
		producer.Close()
		producer = nil
		w.rec.NewSession(index)
	}
	defer end()
	w.paced(rate, func(n int) {
		if producer == nil {
			var err error
			if producer, err = c.Producer(client.ProducerOptions{}); err != nil {
				w.surprise("create a producer: %v", err)
				return
			}
		}
		for range n {
			a := w.rec.Begin(index)
			m := client.Message{Topic: w.topic, Key: strconv.AppendInt(nil, int64(a.Number%31), 10), Value: a.Value}
			if err := producer.Send(w.running, m, func(r client.Result) { w.finish(a, r) }); err != nil {
				w.rec.Finish(a, history.Refused, wire.Receipt{}, err) // it was not queued
				end()
				return
			}
		}
	})
}

// publishAll publishes messages in one call, and returns their outcomes.
func (w *Workload) publishAll(ctx context.Context, c *client.Client, attempts []history.Attempt, timeout time.Duration) []history.Outcome {
	messages := make([]client.Message, len(attempts))
	for i, a := range attempts {
		messages[i] = client.Message{Topic: w.topic, ID: a.ID, Value: a.Value, Timeout: timeout}
	}
	outcomes := make([]history.Outcome, len(attempts))
	for i, r := range c.PublishAll(ctx, messages) {
		outcomes[i] = w.finish(attempts[i], r)
	}
	return outcomes
}

// begin begins the next n messages of a client.
func (w *Workload) begin(index, n int) []history.Attempt {
	attempts := make([]history.Attempt, n)
	for i := range attempts {
		attempts[i] = w.rec.Begin(index)
	}
	return attempts
}

// fill publishes enough for every node to seal a segment, and so to save a checkpoint.
func (w *Workload) fill(ctx context.Context) {
	w.publishAll(ctx, w.roaming[0], w.begin(w.filler, fillMessages), calmTimeout)
}

// idPublisher publishes messages with ids, and later sends some of them again through each node.
type idPublisher struct {
	*Workload
	index  int
	client *client.Client

	listsMu sync.Mutex
	// stored and unknown have the messages with these outcomes that are not in flight, roughly from
	// the oldest to the newest.
	stored, unknown []sentID
}

// sentID is a message with an id, and the time when it was first sent.
type sentID struct {
	key history.Key
	at  time.Duration
}

func newIDPublisher(w *Workload, c *client.Client) *idPublisher {
	return &idPublisher{Workload: w, client: c, index: w.rec.AddClient(history.Client{Name: "text-ids", Role: history.Publisher, IDs: true})}
}

func (p *idPublisher) publishLoop(rate int) {
	inFlight := make(slots, 4)
	p.paced(rate, func(n int) {
		inFlight.try(&p.wg, func() {
			now, attempts := p.rec.Now(), p.begin(p.index, n)
			for i, outcome := range p.publishAll(p.running, p.client, attempts, p.timeout(idTimeout)) {
				if outcome != history.Refused {
					p.remember(sentID{attempts[i].Key, now}, outcome)
				}
			}
		})
	})
}

func (p *idPublisher) remember(id sentID, outcome history.Outcome) {
	p.listsMu.Lock()
	defer p.listsMu.Unlock()
	if outcome == history.Acknowledged {
		p.stored = append(p.stored, id)
	} else {
		p.unknown = append(p.unknown, id)
	}
}

// resendLoop sends acknowledged messages again, through each node in turn.
func (p *idPublisher) resendLoop() {
	turn := 0
	p.every(resendEvery, func() {
		turn++
		p.resend(p.pinned[turn%len(p.pinned)], p.pickStored())
	})
}

// pickStored returns random acknowledged messages. Half of them are recent, because the last fault
// has most likely affected those.
func (p *idPublisher) pickStored() (picked []sentID) {
	const recent = 500
	p.listsMu.Lock()
	defer p.listsMu.Unlock()
	for len(p.stored) > 0 && p.expired(p.stored[0]) {
		p.stored = p.stored[1:]
	}
	for i := range min(resendCount, len(p.stored)) {
		from := p.stored
		if i%2 == 0 {
			from = from[max(0, len(from)-recent):]
		}
		if id := from[rand.IntN(len(from))]; !slices.Contains(picked, id) {
			picked = append(picked, id)
		}
	}
	return picked
}

func (p *idPublisher) expired(id sentID) bool { return p.rec.Now()-id.at > idLifetime }

// resendUnknown sends the messages with an unknown outcome again. Each must then be stored exactly
// once, whether or not the first attempt took effect.
func (p *idPublisher) resendUnknown() {
	p.listsMu.Lock()
	unknown := p.unknown
	p.unknown = nil
	p.listsMu.Unlock()
	for ids := range slices.Chunk(unknown, 1000) {
		if failed := p.resend(p.patient, ids); failed > 0 {
			p.surprise("%d messages with an unknown outcome could not be sent again after the faults", failed)
			return
		}
	}
}

// resend sends messages again, and returns how many were not acknowledged.
func (p *idPublisher) resend(c *client.Client, ids []sentID) (failed int) {
	var attempts []history.Attempt
	for _, id := range ids {
		if !p.expired(id) {
			attempts = append(attempts, p.rec.BeginAgain(id.key))
		}
	}
	if len(attempts) == 0 {
		return 0
	}
	for _, outcome := range p.publishAll(p.running, c, attempts, p.timeout(idTimeout)) {
		if outcome != history.Acknowledged {
			failed++
		}
	}
	return failed
}
