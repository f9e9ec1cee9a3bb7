package member

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"time"

	"github.com/wiber/wiber/member/internal/recovery"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
)

// recoveryByte is the first byte of a connection from the coordinator of a recovery. One request and
// its response follow, in JSON.
const recoveryByte = 'V'

const (
	maxRecoveryBytes = 16 << 20
	// recoveryTimeout limits one request. For its report, a node reads the entries that it has not applied.
	recoveryTimeout = 30 * time.Second
)

// Recover coordinates a recovery from a lost majority; see package recovery. If it has begun, the node
// restarts when answered is called.
func (b nodeBackend) Recover(ctx context.Context, lost []string, accept bool) (r nodestatus.Recovery, answered func(), err error) {
	restart := false
	r, err = b.survivor.Coordinate(lost, accept, func(to topics.Node, q recovery.Request) (a recovery.Response, err error) {
		if to.Name == b.n.o.Node {
			a, restart = b.survivor.Handle(q)
			return a, nil
		}
		if known, _ := b.layout().ByName(to.Name); known.Address.Host != "" {
			to.Address = known.Address
		}
		if err := b.n.beforeDial(ctx, to.Name); err != nil {
			return a, err
		}
		return b.n.askSurvivor(ctx, peerAddr(specOf(to.Name, to.Address)), q)
	})
	if err == nil && accept {
		b.n.log.Warn("recovering from a lost majority by user request", "lost", r.Lost, "recovery", r.Number)
	}
	return r, func() {
		if restart {
			b.n.restartForRecovery()
		}
	}, err
}

func (n *node) askSurvivor(ctx context.Context, addr string, q recovery.Request) (a recovery.Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	dialing, dialed := context.WithTimeout(ctx, handTimeout)
	defer dialed()
	c, err := dialPeer(dialing, n.o.Key, &net.Dialer{LocalAddr: localAddr(n.self.Host)}, addr)
	if err != nil {
		return a, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	request, err := json.Marshal(q)
	if err != nil {
		return a, err
	}
	if _, err := c.Write(append([]byte{recoveryByte}, request...)); err != nil {
		return a, err
	}
	err = json.NewDecoder(io.LimitReader(c, maxRecoveryBytes)).Decode(&a)
	return a, err
}

// serveRecovery answers the request of a coordinator.
func (n *node) serveRecovery(c net.Conn) {
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), recoveryTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	_, _ = c.Read(make([]byte, 1)) // recoveryByte
	var q recovery.Request
	if json.NewDecoder(io.LimitReader(c, maxRecoveryBytes)).Decode(&q) != nil {
		return
	}
	a, restart := recovery.Response{Refused: "it has no data, or is still starting"}, false
	if e := n.engine.Load(); e != nil {
		a, restart = e.survivor.Handle(q)
	}
	_ = json.NewEncoder(c).Encode(a) // the coordinator reports a missing response
	if restart {
		n.restartForRecovery()
	}
}

// restartForRecovery stops the node without draining, because requests that wait for a lost majority
// cannot be answered. Run then starts it again.
func (n *node) restartForRecovery() { n.inbox.put(func() error { return recovery.ErrRestart }) }
