package catalogue

import (
	"sync"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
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
func (c *changes) next(g *group.Replica) (news []topics.Change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g.View(func(v group.View) { news = c.nextLocked(v) })
	return news
}

func (c *changes) nextLocked(v group.View) []topics.Change {
	term := uint64(0)
	if v.State.Proposing {
		term = v.State.Term
	}
	if c.term != term {
		c.changeProgress = changeProgress{term: term, out: make(map[changeKey]bool)}
	}
	if term == 0 || len(c.out) >= maxChanges {
		return nil
	}
	pending := v.Catalogue.Pending(c.begun, maxChanges-len(c.out))
	if len(pending) == 0 && c.due && c.again != 0 {
		c.begun, c.again = min(c.begun, c.again-1), 0
		pending = v.Catalogue.Pending(c.begun, maxChanges-len(c.out))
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

// Tick sends the pending changes to the shards, including those that have failed.
func (c *Copy) Tick() {
	c.outgoing.retry()
	c.BringChanges()
}

// BringChanges sends pending changes to the shards. It does not wait for their answers.
func (c *Copy) BringChanges() {
	for _, p := range c.outgoing.next(c.g) {
		c.bring(&p)
	}
}

// bring sends a change to all shards that it affects. When all of them have applied it, bring
// confirms the change in the catalogue.
func (c *Copy) bring(p *topics.Change) {
	var mu sync.Mutex
	left, failed := len(p.Shards), error(nil)
	answered := func(r topics.Result, err error) {
		if err == nil && r.Code != topics.NoTopic { // NoTopic is fine: a later change deleted the topic
			err = group.ResultError(r)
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
			c.outgoing.end(p, err)
		default:
			c.g.Submit(topics.NewConfirm(topics.Confirm{UID: p.UID, Index: p.Index}), 0,
				func(_ topics.Result, err error) {
					c.outgoing.end(p, err)
					if err == nil {
						c.BringChanges() // there is room for another change in flight now
					}
				})
		}
	}
	for _, shard := range p.Shards {
		c.groups.Sender(raftnode.Shard(int(shard))).Submit(p.Request, 0, answered)
	}
}
