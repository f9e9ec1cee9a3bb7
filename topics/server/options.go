package server

import (
	"cmp"
	"errors"
	"log/slog"
	"math"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend"
)

// Backend is the node that a Server serves.
type Backend interface {
	backend.Publisher
	backend.Reader
	backend.Topics
	backend.Groups
	backend.Node
}

// Options configure a Server. Backend and Clock are required. Other fields get their defaults if
// they are zero.
type Options struct {
	Backend Backend
	Clock   timesvc.Clock
	Logger  *slog.Logger // default: none

	// Guard decides which clients and HTTP requests are allowed. The default is a Guard with
	// default access.Options.
	Guard *access.Guard

	// MaxConnections limits client connections; default 10,000. At the limit, a new connection
	// replaces the one that has been idle for longest, or gets the error BUSY if none is idle.
	// Trusted clients can connect even then, because another MaxConnections/16 places, at most 128,
	// are reserved for them. A client is trusted if it is admin, or runs on this machine as the
	// node's user or as root. A session needs about 16 KiB plus the memory of its unanswered
	// requests.
	MaxConnections int
	// SessionBytes limits the memory of a session's unanswered requests; default 8 MiB. At the
	// limit, the session stops reading. A larger value lets a client have more requests in flight.
	SessionBytes int
	// NodeBytes limits the memory of the unanswered requests of all sessions; default 64 MiB. In
	// addition, partly received requests may use up to NodeBytes/2, and large outgoing messages up
	// to NodeBytes. The positions of all subscriptions may use six times NodeBytes.
	NodeBytes int
	// MaxSources limits the total number of partitions that one session may subscribe to. Default
	// 100,000.
	MaxSources int

	// PublishTimeout is the timeout of a publish that does not have the option timeout=.
	// ReadTimeout is how long a read waits for this node to catch up. Both default to 10 s.
	PublishTimeout time.Duration
	ReadTimeout    time.Duration

	// If a client does not read for SlowAfter (default 10 s), the server ends each of its
	// subscriptions that is at least SlowBehind (default 10,000) messages behind. If a client does
	// not read for CutAfter (default 60 s), the server closes its connection. If other sessions are
	// waiting for memory that this client's session holds, the server closes the connection after
	// only one second.
	SlowAfter  time.Duration
	SlowBehind uint64
	CutAfter   time.Duration

	// DrainTimeout is how long the server keeps answering requests during shutdown. Default 5 s.
	DrainTimeout time.Duration
	// Abort, when it is closed, ends that time at once, because the Backend answers no more. Optional.
	Abort <-chan struct{}
}

// MaxConnections is the default of Options.MaxConnections.
const MaxConnections = 10_000

const (
	flushBytes = 64 << 10    // replies are written to the connection in chunks of about this size
	readBytes  = 64 << 10    // how much one reader reads from the log at a time
	linger     = time.Second // how long a client has to read the last replies before it is disconnected
	forEver    = time.Duration(math.MaxInt64)
)

func (o Options) withDefaults() (Options, error) {
	if o.Backend == nil || o.Clock == nil {
		return o, errors.New("server: Options need a Backend and a Clock")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Guard == nil {
		o.Guard = access.New(access.Options{})
	}
	o.MaxConnections = cmp.Or(o.MaxConnections, MaxConnections)
	o.SessionBytes = cmp.Or(o.SessionBytes, 8<<20)
	o.NodeBytes = cmp.Or(o.NodeBytes, 64<<20)
	o.MaxSources = cmp.Or(o.MaxSources, 100_000)
	o.PublishTimeout = cmp.Or(o.PublishTimeout, 10*time.Second)
	o.ReadTimeout = cmp.Or(o.ReadTimeout, 10*time.Second)
	o.SlowAfter = cmp.Or(o.SlowAfter, 10*time.Second)
	o.SlowBehind = cmp.Or(o.SlowBehind, 10_000)
	o.CutAfter = cmp.Or(o.CutAfter, time.Minute)
	o.DrainTimeout = cmp.Or(o.DrainTimeout, 5*time.Second)
	if o.MaxConnections < 0 || o.SessionBytes < 0 || o.NodeBytes < 0 || o.MaxSources < 0 {
		return o, errors.New("server: a limit in Options is negative")
	}
	return o, nil
}
