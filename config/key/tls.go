package key

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// peerName is the name in the certificate of every node. Certificates need no individual names,
// because nodes identify themselves after the handshake. The certificates contain no addresses
// either, because a node's address may change.
const peerName = "node.wiber"

// The protocols for ALPN.
const (
	protocol = "wiber/1"
	// protocolGreeting is for connections within one machine. Only the first message (the greeting)
	// and its answer are encrypted.
	protocolGreeting = "wiber/1 greeting"
	// The protocols of version 2 differ from those above only in the layout of the greeting.
	protocol2         = "wiber/2"
	protocol2Greeting = "wiber/2 greeting"
)

// Certificates are valid at any time that a clock may show. In addition, processes that have the
// key verify certificates as of the fixed time checkedAt, so that a wrong clock cannot disconnect a
// node.
var (
	validFrom  = time.Date(1970, 1, 1, 0, 0, 0, 0, time.UTC)
	validUntil = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	checkedAt  = func() time.Time { return time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC) }
)

// authority returns the CA of the key: the same private key and certificate in every process.
func (k *Key) authority() (*ecdsa.PrivateKey, *x509.Certificate, error) {
	var private *ecdsa.PrivateKey
	for n := 0; private == nil; n++ {
		// About one candidate in 2^32 is not a valid private key for the curve.
		private, _ = ecdsa.ParseRawPrivateKey(elliptic.P256(), k.derive("", "ca "+strconv.Itoa(n), 32))
	}
	public, err := private.PublicKey.Bytes()
	if err != nil {
		return nil, nil, err
	}
	id := sha256.Sum256(public)
	// The serial number depends on the key, because all our CAs have the same name, and Firefox
	// refuses two CAs with the same name and serial number.
	serial := new(big.Int).SetBytes(id[20:])
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: "Wiber"}, SubjectKeyId: id[:20],
		NotBefore: validFrom, NotAfter: validUntil,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(nil, template, template, &private.PublicKey, private) // no random source, so that the signature is deterministic
	if err != nil {
		return nil, nil, err
	}
	ca, err := x509.ParseCertificate(der)
	return private, ca, err
}

// sign creates a private key and its certificate. template provides the names and the usage.
func (k *Key) sign(template *x509.Certificate) (tls.Certificate, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template.NotBefore, template.NotAfter = validFrom, validUntil
	template.KeyUsage = x509.KeyUsageDigitalSignature
	der, err := x509.CreateCertificate(rand.Reader, template, k.ca, &private.PublicKey, k.signer) // CreateCertificate chooses a random serial number
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, err
}

// configure creates this process's certificate and the TLS configurations.
func (k *Key) configure() (err error) {
	if k.signer, k.ca, err = k.authority(); err != nil {
		return err
	}
	certificate, err := k.sign(&x509.Certificate{
		Subject: pkix.Name{CommonName: peerName}, DNSNames: []string{peerName},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	})
	if err != nil {
		return err
	}
	pool := x509.NewCertPool()
	for _, each := range k.All() {
		pool.AddCert(each.ca)
	}
	k.remote = &tls.Config{
		MinVersion: tls.VersionTLS13, Time: checkedAt, ServerName: peerName, RootCAs: pool, ClientCAs: pool,
		ClientAuth: tls.RequireAndVerifyClientCert, Certificates: []tls.Certificate{certificate},
		NextProtos: []string{protocol2, protocol},
		// Connections within one machine switch to plain text after the greeting (see Greeted). A
		// session ticket could arrive after that switch, and corrupt the stream.
		SessionTicketsDisabled: true,
	}
	k.local = k.remote.Clone()
	k.local.NextProtos = []string{protocol2Greeting, protocolGreeting, protocol2, protocol}
	return nil
}

// ErrOtherKey means that the other side has a different key, or none.
var ErrOtherKey = errors.New("it has a different key: start all nodes with the same key file")

// Conn is an authenticated connection between two nodes.
type Conn struct {
	*tls.Conn
	first []byte // the byte that First has read, until Read returns it
}

// Client starts TLS on a dialled connection and checks that the other side has the key. If ctx ends
// before the handshake is complete, c is closed. After an error the caller must close c.
//
// If greeting is true, both sides must call Greeted after the first message (the greeting) and its
// answer. Greeted returns the connection to use from then on, which is unencrypted if both nodes
// are on one machine.
func (k *Key) Client(ctx context.Context, c net.Conn, greeting bool) (*Conn, error) {
	config := k.remote
	if greeting && sameMachine(c) {
		config = k.local
	}
	return handshake(ctx, tls.Client(c, config))
}

// Server is like Client, for an accepted connection.
func (k *Key) Server(ctx context.Context, c net.Conn) (*Conn, error) {
	config := k.remote
	if sameMachine(c) {
		config = k.local
	}
	return handshake(ctx, tls.Server(c, config))
}

func handshake(ctx context.Context, c *tls.Conn) (*Conn, error) {
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, explain(err)
	}
	return &Conn{Conn: c}, nil
}

// explain replaces TLS errors by messages that say what to do.
func explain(err error) error {
	var certificate *tls.CertificateVerificationError
	var record tls.RecordHeaderError
	var op *net.OpError
	switch {
	case errors.As(err, &certificate), errors.As(err, &op) && op.Op == "remote error" && strings.Contains(op.Err.Error(), "certificate"):
		return ErrOtherKey
	case errors.As(err, &record):
		return errors.New("it does not use TLS: it is not a node, or its version is too old")
	}
	return err
}

// sameMachine reports whether both ends of a connection have loopback addresses.
func sameMachine(c net.Conn) bool {
	for _, a := range []net.Addr{c.LocalAddr(), c.RemoteAddr()} {
		if ap, err := netip.ParseAddrPort(a.String()); err != nil || !ap.Addr().Unmap().IsLoopback() {
			return false
		}
	}
	return true
}

// Greeted returns the connection to use after the greeting. That is c itself or, between nodes on
// one machine, the underlying unencrypted connection. Neither side may send anything else until the
// greeting has been answered.
func Greeted(c net.Conn) net.Conn {
	if c, ok := c.(*Conn); ok && c.negotiated(protocolGreeting, protocol2Greeting) {
		return c.NetConn()
	}
	return c
}

// Version returns the newest version of the protocol between nodes that both sides support: 1 or 2.
func (c *Conn) Version() int {
	if c.negotiated(protocol2, protocol2Greeting) {
		return 2
	}
	return 1
}

func (c *Conn) negotiated(protocols ...string) bool {
	return slices.Contains(protocols, c.ConnectionState().NegotiatedProtocol)
}

// First returns the first byte that the other side sends. It does not consume the byte: the next
// Read returns it again.
func (c *Conn) First() (byte, error) {
	var b [1]byte
	if _, err := c.Conn.Read(b[:]); err != nil {
		return 0, err
	}
	c.first = b[:]
	return b[0], nil
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.first) > 0 && len(b) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

// Close closes the connection without sending a TLS alert. If the other side does not read,
// tls.Conn.Close would wait up to 5 s to send the alert.
func (c *Conn) Close() error { return c.NetConn().Close() }
