package kafka

import (
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// unsupportedError says that a client needs a request or a version that the server does not offer.
type unsupportedError struct {
	request string // its name; all unknown requests have the same one
	reason  string
}

func (e *unsupportedError) Error() string { return e.reason }

func unsupportedf(key kmsg.Key, format string, args ...any) *unsupportedError {
	return &unsupportedError{key.Name(), fmt.Sprintf(format, args...)}
}

// missingEvery is how often the same missing request is logged.
const missingEvery = time.Hour

// missingFeatures limits the log lines about unsupported requests. Clients repeat these forever. With
// the limit of Server.log, which counts by message, one such client would hide all others.
type missingFeatures struct {
	mu   sync.Mutex
	next map[string]time.Duration // by request, when it may be logged again
}

func (m *missingFeatures) due(request string, now time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if next, logged := m.next[request]; logged && now < next {
		return false
	}
	if m.next == nil {
		m.next = map[string]time.Duration{}
	}
	m.next[request] = now + missingEvery
	return true
}

func (c *conn) logMissing(e *unsupportedError) {
	if c.missing.due(e.request, c.o.Clock.Mono()) {
		c.o.Logger.Warn("a Kafka client needs a feature that is not supported", "addr", c.nc.RemoteAddr().String(), "client", c.client.ID, "reason", e.reason)
	}
}
