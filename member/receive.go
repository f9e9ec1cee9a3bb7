package member

import (
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
)

// Receive processes a non-raft message from another node. Malformed messages are logged and
// ignored, which is safe because requests are resent until they are answered.
func (e *Engine) Receive(from uint64, m transport.Message) {
	g := e.groups.Sender(raftnode.GroupID(m.Group))
	if g == nil {
		return
	}
	var err error
	switch m.Kind {
	case transport.KindFetch, transport.KindChunk:
		e.keeper.Receive(from, m)
	case transport.KindConfirm:
		err = e.receiveConfirm(from, m.Body)
	default:
		err = g.Receive(from, m)
	}
	if err != nil {
		e.refuse(from, g.ID(), err)
	}
}

// refuse logs that an invalid message was ignored.
func (e *Engine) refuse(from uint64, g raftnode.GroupID, err error) {
	e.limited.Warn("a message was refused", "peer", e.nodeName(from), g.Attr(), "err", err)
}
