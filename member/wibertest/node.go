package wibertest

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/member/internal/embedded"
	"github.com/wiber/wiber/member/internal/fault"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics"
)

// node is a node of the cluster, across its restarts. Its methods may be called concurrently.
type node struct {
	t      testing.TB
	o      member.Options
	faults *fault.Table
	failed atomic.Bool // the node has exited by itself

	mu      sync.Mutex // guards the fields below
	kills   int        // the calls of kill that revive has not undone
	process *embedded.Node
	exited  chan struct{} // closed when process has exited
}

// form creates the folders of the nodes, and records in each that it belongs to the cluster. That
// saves the TLS handshakes of joining, which would take half of the time of a start.
func form(c *v1alpha1.Cluster) error {
	var id [16]byte
	_, _ = rand.Read(id[:])
	m := &member.Membership{ClusterID: hex.EncodeToString(id[:]), Cluster: c.Name, Shards: c.Spec.Shards, Level: topics.HighestLevel()}
	var folders []*member.Folder
	for i, n := range c.Spec.Nodes {
		dir := filepath.Join(c.Spec.DataRoot, n.ID)
		if err := os.MkdirAll(filepath.Join(dir, "log"), 0o700); err != nil {
			return err
		}
		f, err := member.OpenFolder(embedded.New().FS(vfs.OS{}), dir, n.ID, rand.Reader)
		if err != nil {
			return err
		}
		folders = append(folders, f)
		m.Nodes = append(m.Nodes, member.NodeIdentity{Name: n.ID, RaftID: uint64(i + 1), UID: f.Identity().UID})
	}
	for _, f := range folders {
		if err := f.Join(m); err != nil {
			return err
		}
	}
	return nil
}

func startNode(t testing.TB, o member.Options) *node {
	n := &node{t: t, o: o, faults: fault.NewTable(o.Clock, o.Logger.With("node", o.Node)), kills: 1}
	n.revive()
	return n
}

func (n *node) name() string    { return n.o.Node }
func (n *node) hasFailed() bool { return n.failed.Load() }

// backend returns nil if the node is starting or killed.
func (n *node) backend() embedded.Backend {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process.Backend()
}

func (n *node) isKilled() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.kills > 0
}

// kill stops the node, and keeps it stopped until a matching call of revive.
func (n *node) kill() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.kills++
	n.process.Kill()
}

// awaitExit waits until a killed node has closed its ports and files.
func (n *node) awaitExit() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kills > 0 {
		<-n.exited
	}
}

// revive undoes a call of kill. After the last one, it starts the node.
func (n *node) revive() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.kills--; n.kills > 0 {
		return
	}
	process, previous, exited := embedded.New(), n.exited, make(chan struct{})
	process.Faults = n.faults
	n.process, n.exited = process, exited
	go func() {
		defer close(exited)
		if previous != nil {
			<-previous
		}
		if err := n.run(process); !process.Killed() {
			n.t.Errorf("wibertest: node %s has exited: %v", n.name(), err)
			n.failed.Store(true)
			process.Kill()
		}
	}()
}

// run runs the node, and returns why it has exited.
func (n *node) run(process *embedded.Node) error {
	// If the test is starting a program, that has copies of the previous run's sockets and lock until
	// it calls exec.
	const inUseFor, retryAfter = 5 * time.Second, 5 * time.Millisecond
	for began := n.o.Clock.Mono(); ; <-n.o.Clock.NewTimer(retryAfter).C() {
		err := member.Run(process.Context(), n.o)
		if err == nil {
			return errors.New("it was asked to stop")
		}
		inUse := errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, vfs.ErrLocked)
		if !inUse || process.Killed() || n.o.Clock.Mono()-began > inUseFor {
			return err
		}
	}
}

// logBuffer keeps the most recent lines that the nodes have logged.
type logBuffer struct {
	mu    sync.Mutex // guards lines
	lines []string
}

const maxLogLines = 2000

// Write takes one line.
func (l *logBuffer) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines[max(len(l.lines)+1-maxLogLines, 0):], string(line))
	return len(line), nil
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(l.lines, "")
}
