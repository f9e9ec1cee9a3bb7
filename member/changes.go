package member

import (
	"context"
	"sync"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

// changes tracks the topic changes that are being sent from the catalogue to the shards. Only the
// catalogue's leader sends changes, and it confirms each change in the catalogue when the shards
// have applied the change. A new leader resends all unconfirmed changes. That is safe, because
// applying a change a second time has no effect.
type changes struct {
	mu  sync.Mutex
	due bool // set by retry; tells next to resend the failed changes if no new ones are waiting
	changeProgress
}

// changeProgress is the part of changes that is reset in each term.
type changeProgress struct {
	term  uint64             // the current term if this node leads the catalogue, otherwise 0
	begun uint64             // changes up to this index have been sent
	again uint64             // the lowest index of a failed change, or 0
	out   map[changeKey]bool // the changes in flight
}

type changeKey struct{ index, uid uint64 }

// maxChanges is the approximate limit on changes in flight.
const maxChanges = 4096

// next returns the changes to send now.
func (c *changes) next(cat *catalogue) []topics.Change {
	c.mu.Lock()
	defer c.mu.Unlock()
	cat.g.mu.Lock()
	defer cat.g.mu.Unlock()
	term := uint64(0)
	if cat.g.state.Proposing {
		term = cat.g.state.Term
	}
	if c.term != term {
		c.changeProgress = changeProgress{term: term, out: make(map[changeKey]bool)}
	}
	if term == 0 || len(c.out) >= maxChanges {
		return nil
	}
	pending := cat.cat.Pending(c.begun, maxChanges-len(c.out))
	if len(pending) == 0 && c.due && c.again != 0 {
		c.begun, c.again = min(c.begun, c.again-1), 0
		pending = cat.cat.Pending(c.begun, maxChanges-len(c.out))
	}
	c.due = false
	var news []topics.Change
	for _, p := range pending {
		c.begun = p.Index
		if k := (changeKey{p.Index, p.UID}); !c.out[k] {
			c.out[k] = true
			news = append(news, p)
		}
	}
	return news
}

// end records the result of a change. A failed change is retried later.
func (c *changes) end(p *topics.Change, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.out, changeKey{p.Index, p.UID})
	if err != nil && (c.again == 0 || p.Index < c.again) {
		c.again = p.Index
	}
}

// retry allows failed changes to be sent again. New changes are still sent first. Otherwise, the
// many changes that fail while one shard has no leader would delay the changes for other shards.
func (c *changes) retry() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.due = true
}

// bringChanges sends pending changes to the shards. It does not wait for their answers.
func (e *Engine) bringChanges() {
	for _, p := range e.changes.next(e.cat) {
		e.bring(&p)
	}
}

// bring sends a change to all shards that it affects. When all of them have applied it, bring
// confirms the change in the catalogue.
func (e *Engine) bring(p *topics.Change) {
	var mu sync.Mutex
	left, failed := len(p.Shards), error(nil)
	answered := func(r topics.Result, err error) {
		if err == nil && r.Code != topics.NoTopic { // NoTopic is fine: a later change deleted the topic
			err = resultError(r)
		}
		mu.Lock()
		left--
		if err != nil {
			failed = err
		}
		last, err := left == 0, failed
		mu.Unlock()
		switch {
		case !last:
		case err != nil:
			e.changes.end(p, err)
		default:
			e.submit(raftnode.Catalogue, topics.NewConfirm(topics.Confirm{UID: p.UID, Index: p.Index}), 0,
				func(_ topics.Result, err error) {
					e.changes.end(p, err)
					if err == nil {
						e.bringChanges() // there is room for another change in flight now
					}
				})
		}
	}
	for _, shard := range p.Shards {
		e.submit(raftnode.Shard(int(shard)), p.Request, 0, answered)
	}
}

// Confirmed reports whether the shards of a topic have applied all of its changes, according to
// this node's copy of the catalogue.
func (e *Engine) Confirmed(uid uint64) bool {
	e.cat.g.mu.Lock()
	defer e.cat.g.mu.Unlock()
	return e.cat.cat.Confirmed(uid)
}

// awaitSettings waits until all shards of a topic use its current dedupWindow, number of partitions
// and retention.
func (e *Engine) awaitSettings(ctx context.Context, name string, uid uint64) error {
	if e.awaitCatalogue(ctx, func() bool { return e.Confirmed(uid) }) != nil {
		return wire.Errorf(wire.Timeout, "topic %s was changed, but not every shard has confirmed its new settings yet: the previous ones may still be in use; apply it again to wait for the shards", name)
	}
	return nil
}

// awaitDeletion waits until no shard accepts messages for a deleted topic.
func (e *Engine) awaitDeletion(ctx context.Context, name string, uid uint64) error {
	if e.awaitCatalogue(ctx, func() bool { return e.Confirmed(uid) }) != nil {
		return wire.Errorf(wire.Timeout, "topic %s was deleted, but not every shard has confirmed it yet: messages published now may be deleted with it; delete it again to wait for the shards", name)
	}
	return nil
}

// deleting returns the uid of a deleted topic that some shards may still have.
func (c *catalogue) deleting(name string) (uid uint64, ok bool) {
	c.g.mu.Lock()
	defer c.g.mu.Unlock()
	return c.cat.Deleting(name)
}
