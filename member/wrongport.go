package member

import (
	"bytes"
	"log/slog"
	"net"
	"regexp"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// clientProtocol is a protocol that has a port of its own.
type clientProtocol struct {
	// warning is a constant, so that each protocol has its own rate limit.
	warning string
	port    func(v1alpha1.NodeSpec) int
	begins  func(first []byte) bool
}

// clientProtocols are told apart by the first bytes of a connection. All ports accept TLS.
var clientProtocols = []clientProtocol{
	{"a Kafka client connected to the wrong port", func(n v1alpha1.NodeSpec) int { return n.KafkaPort },
		// A client's first request is small, and begins with its size in four bytes.
		func(first []byte) bool { return bytes.HasPrefix(first, []byte{0, 0}) }},
	{"an HTTP client connected to the wrong port", func(n v1alpha1.NodeSpec) int { return n.HTTPPort },
		regexp.MustCompile(`^(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) /`).Match},
	{"a client of the text protocol connected to the wrong port", func(n v1alpha1.NodeSpec) int { return n.Port },
		regexp.MustCompile(`^(?i:PING|PUBN?|PRODUCER|SUB|HISTORY|TOPICS|INFO|TIME|HELP|AUTH)\s`).Match},
}

// warnOfWrongPort returns a function that looks at the first bytes of a connection to port. If they
// belong to the protocol of another port, it logs which port the client should use. A Kafka client
// has no other way to find out, because it cannot show the reply.
func warnOfWrongPort(log *slog.Logger, self v1alpha1.NodeSpec, port int) func(net.Conn, []byte) {
	return func(conn net.Conn, first []byte) {
		for _, p := range clientProtocols {
			if right := p.port(self); right != port && p.begins(first) {
				log.Warn(p.warning, "addr", conn.RemoteAddr().String(), "port", port, "use_port", right)
			}
		}
	}
}
