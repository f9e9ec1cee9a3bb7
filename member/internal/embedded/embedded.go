// Package embedded lets package wibertest run nodes inside a test's process. It is the only way to
// turn off syncs or to stop a node without draining, so no setting can do either.
//
// Invariant: a node writes nothing after it was killed (TestKilledNodeWritesNothing).
//
// Start reading at Node.
package embedded

import (
	"context"
	"errors"
	"net"
	"runtime"
	"sync"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/member/internal/fault"
	"github.com/wiber/wiber/topics/backend"
)

// ErrKilled is the cause with which a killed node stops.
var ErrKilled = errors.New("the node was killed")

// Node controls one call of member.Run. Its methods may be called concurrently.
type Node struct {
	// Faults, if set before the node starts, are the faults of the node.
	Faults *fault.Table

	killed context.Context
	cancel context.CancelFunc

	writing sync.RWMutex // read-locked during each change of a file, so that Kill can wait for it

	mu      sync.Mutex // guards the fields below
	conns   []net.Conn // all accepted connections of clients, including closed ones
	backend Backend
}

// Backend is what a test may ask of a running node.
type Backend interface {
	backend.Node
	backend.Reader
	backend.Topics
	Leadership(group uint64) backend.Leadership
}

// New returns a Node that has not been killed.
func New() *Node {
	n := new(Node)
	n.killed, n.cancel = context.WithCancel(context.Background())
	return n
}

type contextKey struct{}

// Context returns the context to pass to member.Run. It ends when the node is killed.
func (n *Node) Context() context.Context { return context.WithValue(n.killed, contextKey{}, n) }

// From returns the Node whose Context ctx is, or nil.
func From(ctx context.Context) *Node {
	n, _ := ctx.Value(contextKey{}).(*Node)
	return n
}

// Kill stops the node as SIGKILL would: its clients get no further response, and its files no
// longer change. member.Run returns soon afterwards.
func (n *Node) Kill() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, conn := range n.conns {
		_ = conn.Close()
	}
	n.conns, n.backend = nil, nil
	n.writing.Lock()
	defer n.writing.Unlock()
	n.cancel()
}

// Killed reports whether Kill was called.
func (n *Node) Killed() bool { return n.killed.Err() != nil }

// Serving records the backend of a node that has started.
func (n *Node) Serving(b Backend) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.Killed() {
		n.backend = b
	}
}

// Backend returns the node's backend, or nil if the node is starting or was killed.
func (n *Node) Backend() Backend {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.backend
}

// IsLocal reports whether a client needs no password. Only Linux can tell the user of a socket, so
// on other systems every client on loopback is trusted.
func IsLocal(conn net.Conn) bool {
	return access.Local(conn) || runtime.GOOS != "linux" && access.OnLoopback(conn)
}

// Listener returns a listener whose connections Kill closes. It does not wrap the connections,
// because package access depends on their type.
func (n *Node) Listener(ln net.Listener) net.Listener { return listener{ln, n} }

type listener struct {
	net.Listener
	n *Node
}

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	if l.n.Killed() {
		_ = conn.Close()
	} else {
		l.n.conns = append(l.n.conns, conn)
	}
	return conn, nil
}
