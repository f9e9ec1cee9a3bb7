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
	// quietLook is the timeout for checking the nodes to find out why there is no response.
	quietLook = time.Second
)

// quiet explains a long silence: while the client is retrying, it tells the user why there is no
// response.
type quiet struct {
	*app
	client    *client.Client
	addresses []string
	limit     time.Duration    // how long the client retries; 0: forever
	producer  *client.Producer // set only by pub
	stall     stall
}

// stall is the current period without a response.
type stall struct {
	since    time.Duration // when quiet.look last saw a publish finish, or saw that none was pending
	outcomes int           // the number of finished publishes at that time
	printed  string        // the reason that was last printed
}

// soon starts a timer. When it fires, after the duration quietFor, it prints why there is no
// response. Call the returned function to cancel the timer when a response arrives.
func (q *quiet) soon(ctx context.Context) (answered func() bool) {
	return q.clock.AfterFunc(quietFor, func() { q.say(ctx) }).Stop
}

// say prints why there is no response, unless it has printed the same reason before.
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

// look prints why there is no response if pub has made no progress for the duration quietFor. pub
// calls it periodically. outcomes is the number of publishes that have finished so far, and waiting
// is set if any message is still pending.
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
// BUSY, explain uses that response. Otherwise it checks all nodes, because the client's error
// describes only its last connection.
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
	total := len(q.addresses)
	var wg sync.WaitGroup
	for _, address := range q.addresses {
		wg.Go(func() {
			if hello, err := q.app.greet(ctx, address); err == nil {
				mu.Lock()
				defer mu.Unlock()
				there[hello.Node] = true
			}
		})
	}
	wg.Go(func() {
		if nodes, err := q.client.Info(ctx); err == nil {
			total = len(nodes) // --nodes may list only some of the nodes
		}
	})
	wg.Wait()
	switch {
	case len(there) == 0:
		return "no node can be reached"
	case len(there) <= total/2 && len(q.addresses) >= total:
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
