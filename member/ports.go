package member

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/timesvc/loglimit"
)

// ports are the listeners of a node. The peer port is open for TCP and UDP.
type ports struct {
	client, peer, http, kafka net.Listener
	kafkaInternal             net.Listener // nil if the node has no kafkaInternalPort
	packets                   *net.UDPConn
}

// listener wraps a net.Listener so that every call of Close waits until the port is free. Without
// the wrapper, a second call of Close returns at once, even if the first call is still closing the
// socket in another goroutine.
type listener struct {
	net.Listener
	close func() error
}

func (l listener) Close() error { return l.close() }

func newListener(ln net.Listener, err error) (net.Listener, error) {
	if err != nil {
		return nil, err
	}
	return listener{ln, sync.OnceValue(ln.Close)}, nil
}

// serverTLS returns the TLS configuration of the ports for clients. It warns if Kafka clients would
// refuse the user's own certificate at the address in kafkaAdvertise.
func (o Options) serverTLS(log *slog.Logger) (*tls.Config, error) {
	if self, _ := o.Cluster.Spec.Node(o.Node); self.KafkaAdvertise != "" && o.Certificate != (key.Files{}) {
		host, _ := self.KafkaAddress()
		if own, err := o.Certificate.Load(); err == nil && own.Leaf != nil && own.Leaf.VerifyHostname(host) != nil {
			log.Warn("the TLS certificate is not valid for the host in kafkaAdvertise", "host", host, "path", o.Certificate.Cert)
		}
	}
	return o.Key.ServerTLS(key.ServerOptions{Hosts: o.hosts(), Own: o.Certificate, Logger: log})
}

// listen opens all ports.
func (n *node) listen(ctx context.Context) error {
	config, err := n.o.serverTLS(n.log)
	if err != nil {
		return &RefusedError{err.Error()}
	}
	limited := loglimit.New(n.log)
	forClients := func(addr string, port int) (net.Listener, error) {
		ln, err := access.ListenAndInspect(ctx, addr, config, warnOfWrongPort(limited, n.self, port))
		if err == nil && n.o.embedded != nil {
			ln = n.o.embedded.Listener(ln)
		}
		return newListener(ln, err)
	}
	p := &n.ports
	for _, l := range []struct {
		name string
		port int
		open func(addr string) error
	}{
		{"port", n.self.Port, func(addr string) (err error) {
			p.client, err = forClients(addr, n.self.Port)
			return err
		}},
		{"peerPort", n.self.PeerPort, func(addr string) (err error) { p.peer, err = newListener(net.Listen("tcp", addr)); return err }},
		{"peerPort", n.self.PeerPort, func(string) (err error) {
			p.packets, err = listenPackets(n.self.Host, n.self.PeerPort)
			return err
		}},
		{"httpPort", n.self.HTTPPort, func(addr string) (err error) { p.http, err = forClients(addr, n.self.HTTPPort); return err }},
		{"kafkaPort", n.self.KafkaPort, func(addr string) (err error) {
			p.kafka, err = forClients(addr, n.self.KafkaPort)
			return err
		}},
		{"kafkaInternalPort", n.self.KafkaInternalPort, func(addr string) (err error) {
			if n.self.KafkaInternalPort != 0 {
				p.kafkaInternal, err = forClients(addr, n.self.KafkaPort) // the protocol of kafkaPort is the right one here
			}
			return err
		}},
	} {
		if err := l.open(net.JoinHostPort(n.self.Host, strconv.Itoa(l.port))); err != nil {
			p.close()
			return fmt.Errorf("%s of node %s: %w; free the port, or choose another one in the file", l.name, n.o.Node, err)
		}
	}
	return nil
}

// close closes all ports, and returns when they are free.
func (p ports) close() {
	for _, ln := range []net.Listener{p.client, p.peer, p.http, p.kafka, p.kafkaInternal} {
		if ln != nil {
			_ = ln.Close()
		}
	}
	if p.packets != nil {
		_ = p.packets.Close()
	}
}
