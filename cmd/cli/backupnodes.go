package cli

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/topics/wire"
)

// supportBatches reports whether the nodes can send and restore record batches as they are stored.
// Nodes that cannot be reached do not count.
func (a *app) supportBatches(ctx context.Context, addresses []string) bool {
	var older atomic.Bool
	var wg sync.WaitGroup
	for _, address := range addresses {
		wg.Go(func() {
			if help, err := a.nodeHelp(ctx, address, wire.History); err == nil && !bytes.Contains(help, []byte("[batches]")) {
				older.Store(true)
			}
		})
	}
	wg.Wait()
	return !older.Load()
}

// nodeHelp returns a node's syntax of a verb. It needs no password.
func (a *app) nodeHelp(ctx context.Context, address string, verb wire.Verb) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	conn, err := a.connect(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := conn.Write(wire.AppendRequest(nil, &wire.Request{Verb: wire.Help, HelpVerb: verb.String()})); err != nil {
		return nil, err
	}
	var reply wire.Reply
	for in := wire.NewReplyReader(conn, 0); reply.Kind != wire.KindHelp; {
		if err := in.Next(&reply); err != nil {
			return nil, err
		}
	}
	return reply.Text, nil
}
