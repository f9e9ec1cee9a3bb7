package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// quietFor is how long a command waits for a response before it prints why there is none.
	quietFor = 2 * time.Second
	// quietLook is how long quiet.why waits for the nodes when it checks which of them respond.
	quietLook = time.Second
)

// quiet explains a long silence: while the client is retrying, it tells the user why there is no
// response.
type quiet struct {
	*app
	client    *client.Client
	addresses []string
	limit     time.Duration    // how long the client retries; 0 means forever
	producer  *client.Producer // nil in every command except pub
	stall     stall
}

// stall is the current period without a response.
type stall struct {
	// since is when the period began. quiet.look begins a new period whenever another publish has
	// finished, or no publish is pending.
	since    time.Duration
	outcomes int    // how many publishes had finished when the period began
	printed  string // the reason that was last printed
}

// soon starts a timer that prints why there is no response after the duration quietFor. When a
// response arrives, call the returned function to cancel the timer.
func (q *quiet) soon(ctx context.Context) (answered func() bool) {
	return q.clock.AfterFunc(quietFor, func() { q.say(ctx) }).Stop
}

// say prints why there is no response, unless the reason is the same as the last one printed.
func (q *quiet) say(ctx context.Context) {
	if why := q.why(ctx); why != q.stall.printed && ctx.Err() == nil {
		q.stall.printed = why
		until := ""
		if q.limit > 0 {
			until = fmt.Sprintf(" for up to %gs", q.limit.Seconds())
		}
		fmt.Fprintf(q.stderr, "%s; still retrying%s, press Ctrl-C to stop\n", why, until)
	}
}

// look is called periodically by the command pub. It prints why there is no response if no publish
// has finished for the duration quietFor. The argument outcomes is the number of publishes that
// have finished so far, and waiting tells whether any message is still pending.
func (q *quiet) look(ctx context.Context, outcomes int, waiting bool) {
	now := q.clock.Mono()
	if q.stall.since == 0 || !waiting || outcomes != q.stall.outcomes {
		q.stall = stall{since: now, outcomes: outcomes}
		return
	}
	if now-q.stall.since >= quietFor {
		q.say(ctx)
	}
}

// explain adds a reason to the error of a publish that timed out. If a node had responded with
// BUSY, that response is the reason. Otherwise explain checks which nodes can be reached, because
// the client's error describes only the last connection that the client tried.
func (q *quiet) explain(ctx context.Context, err error) error {
	var failed *client.PublishError
	if !errors.As(err, &failed) || !errors.Is(err, client.ErrDeadline) {
		return err
	}
	if busy := busyReason(err); busy != nil {
		return &client.PublishError{Class: failed.Class, Err: fmt.Errorf("timed out waiting for an acknowledgement: %w", busy)}
	}
	return &client.PublishError{Class: failed.Class, Err: fmt.Errorf("timed out waiting for an acknowledgement: %s", q.why(ctx))}
}

// busyReason returns the BUSY error that err wraps, or nil.
func busyReason(err error) *wire.Error {
	var refused *wire.Error
	if errors.As(err, &refused) && refused.Code == wire.Busy {
		return refused
	}
	return nil
}

// why connects to every node and returns the likely reason why there is no response.
func (q *quiet) why(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, quietLook)
	defer cancel()
	var mu sync.Mutex // guards the map "there"
	there := map[string]bool{}
	addresses := q.client.Addresses() // the nodes may have changed since the command began
	total := len(addresses)
	var wg sync.WaitGroup
	errs := make([]error, len(addresses))
	for i, address := range addresses {
		wg.Go(func() {
			hello, err := q.app.greet(ctx, address)
			if errs[i] = err; err == nil {
				mu.Lock()
				defer mu.Unlock()
				there[hello.Node] = true
			}
		})
	}
	wg.Go(func() {
		if nodes, err := q.client.Info(ctx); err == nil {
			// Ask for the size of the cluster, because --nodes may list only some of the nodes.
			total = len(nodes)
		}
	})
	wg.Wait()
	switch {
	case len(there) == 0:
		return fmt.Sprintf("no node can be reached (%v)", errs[0])
	case len(there) <= total/2 && len(addresses) >= total:
		return fmt.Sprintf("no majority: %d of %d nodes can be reached", len(there), total)
	}
	if q.producer != nil {
		if busy := busyReason(q.producer.Refusal()); busy != nil {
			return busy.Error()
		}
	}
	return "no response yet; the nodes may be electing a leader"
}

// protocolOptions matches the text protocol's options read=, from= and until=. The command line has
// flags with the same names.
var protocolOptions = regexp.MustCompile(`\b(read|from|until)=\w*`)

// inFlags rewrites a node's error for the command line: protocol options such as read=local become
// flags. It adds a hint if the topic does not exist or the messages have expired.
func inFlags(err error) error {
	var refused *wire.Error
	if !errors.As(err, &refused) {
		return err
	}
	advice := ""
	if refused.Code == wire.NoTopic {
		advice = `; "wiberctl get topics" lists the topics`
	}
	if _, first, expired := refused.Start(); expired {
		advice = fmt.Sprintf("; older messages have expired: use --from %d", first)
	}
	return errors.New(protocolOptions.ReplaceAllStringFunc(err.Error(), func(option string) string {
		name, value, _ := strings.Cut(option, "=")
		return strings.TrimSpace("--" + name + " " + value)
	}) + advice)
}
