package member

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
)

// ErrRestart means that the node has drained because a restart was requested over HTTP. The process
// should exit with v1alpha1.ExitRestart.
var ErrRestart = errors.New("a restart was requested")

// process describes one call of Run. It stays the same when the node rejoins as a new replica.
type process struct {
	start    string        // a random id of this call of Run
	began    time.Duration // on the monotonic clock
	settings string        // hash of the settings
	revision string        // hash of the revision
	address  string        // hash of the node's own address; empty if its file does not list it
	build    string        // identifies the program
	restart  atomic.Bool   // a restart was requested
	resume   atomic.Bool   // the node drains only to start again within this call of Run
}

func newProcess(o Options) *process {
	program, _ := os.Executable() // without a path, the build is unknown
	p := &process{start: newID(), began: o.Clock.Mono(), settings: o.Cluster.Spec.SettingsHash(),
		revision: o.Cluster.RevisionHash(), build: nodestatus.BuildOf(program)}
	if self, ok := o.Cluster.Spec.Node(o.Node); ok {
		p.address = self.AddressHash()
	}
	return p
}

func (n *node) processStatus() nodestatus.Process {
	p := n.o.process
	return nodestatus.Process{Start: p.start, PID: os.Getpid(), UptimeMillis: (n.clock.Mono() - p.began).Milliseconds(),
		Settings: p.settings, Draining: n.exit.isRequested(), Waiting: n.exit.waiting(),
		Revision: p.revision, Address: p.address, Build: p.build, MaxLevel: int(topics.HighestLevel())}
}

// LogFile implements server.Process.
func (b nodeBackend) LogFile() string { return filepath.Join(b.n.dir, "logs", "console.log") }

// Restart implements server.Process.
func (b nodeBackend) Restart(start, reason string, force bool) bool {
	if start != b.n.o.process.start {
		return false
	}
	b.n.o.process.restart.Store(true)
	b.n.requestExit(reason, force)
	return true
}
