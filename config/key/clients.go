package key

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
)

// maxIssued is the maximum number of server certificates that an issuer caches.
const maxIssued = 256

// ServerOptions configure TLS on the ports for clients.
type ServerOptions struct {
	// Hosts are the names and addresses by which clients reach this process, with or without a port.
	// The loopback addresses, localhost and the address at which a connection arrives are always
	// included.
	Hosts []string
	// HasHost reports whether a name that is not in Hosts belongs to the installation. The name is in
	// lower case. Optional; must be safe for concurrent use.
	HasHost func(name string) bool
	// Own is an optional certificate that the user provides. By default, the server shows a
	// certificate signed by the CA that is derived from the key. If Own is set, the server shows
	// Own instead. Clients that have the key always get a certificate signed by the derived CA.
	Own Files
	// Logger reports changes of the files in Own. Required if Own is set.
	Logger *slog.Logger
}

// Files are the paths of a certificate chain and its private key, both in PEM format.
type Files struct{ Cert, Key string }

// Load reads the files.
func (f Files) Load() (*tls.Certificate, error) {
	c, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, fmt.Errorf("load the certificate %s with the private key %s: %w", f.Cert, f.Key, err)
	}
	return &c, nil
}

// ServerTLS returns the TLS configuration of the ports for clients.
func (k *Key) ServerTLS(o ServerOptions) (*tls.Config, error) {
	forClients := (&issuer{key: k, o: o, issued: map[string]*tls.Certificate{}}).certificate
	if o.Own != (Files{}) {
		own := &reloader{files: o.Own, log: o.Logger, seen: o.Own.stat()}
		var err error
		if own.current, err = o.Own.Load(); err != nil {
			return nil, err
		}
		forClients = own.certificate
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if hello.ServerName == peerName {
				return &k.remote.Certificates[0], nil
			}
			return forClients(hello)
		},
	}, nil
}

// ClientTLS returns the TLS configuration for a process that has the key and connects to a client
// port. The configuration checks only that the server has the key too. It ignores the server's host
// name and address, and the current time.
func (k *Key) ClientTLS() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, Time: checkedAt, ServerName: peerName, RootCAs: k.remote.RootCAs}
}

// Authorities returns the CA certificates that clients must trust, in PEM format: one for each key
// in the key file.
func (k *Key) Authorities() []byte {
	var text []byte
	for _, each := range k.All() {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: each.ca.Raw})...)
	}
	return text
}

// issuer signs the certificates that the server shows to clients. It signs each one when it is first
// needed, because the addresses of a machine and the hosts of a controller's clusters can change.
type issuer struct {
	key *Key
	o   ServerOptions

	mu     sync.Mutex
	issued map[string]*tls.Certificate // the map key is the certificate's hosts, joined with spaces
}

func (i *issuer) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	hosts := append([]string{"localhost", "127.0.0.1", "::1"}, i.o.Hosts...)
	if at, ok := hello.Conn.LocalAddr().(*net.TCPAddr); ok {
		hosts = append(hosts, at.IP.String())
	}
	if name := strings.ToLower(hello.ServerName); name != "" && i.o.HasHost != nil && i.o.HasHost(name) {
		hosts = append(hosts, name)
	}
	id := strings.Join(hosts, " ")
	i.mu.Lock()
	defer i.mu.Unlock()
	if c := i.issued[id]; c != nil {
		return c, nil
	}
	c, err := i.key.sign(serverTemplate(hosts))
	if err != nil {
		return nil, err
	}
	if len(i.issued) >= maxIssued {
		clear(i.issued)
	}
	i.issued[id] = &c
	return &c, nil
}

// serverTemplate describes a server's certificate for these names and addresses.
func serverTemplate(hosts []string) *x509.Certificate {
	t := &x509.Certificate{Subject: pkix.Name{CommonName: "Wiber server"}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}
	for _, host := range hosts {
		if h, _, err := net.SplitHostPort(host); err == nil {
			host = h
		}
		host, _, _ = strings.Cut(strings.Trim(host, "[]"), "%") // drop the zone of an IPv6 address
		host = strings.TrimSuffix(strings.ToLower(host), ".")
		switch ip := net.ParseIP(host); {
		case host == "" || ip.IsUnspecified():
		case ip == nil && !slices.Contains(t.DNSNames, host):
			t.DNSNames = append(t.DNSNames, host)
		case ip != nil && !slices.ContainsFunc(t.IPAddresses, ip.Equal):
			t.IPAddresses = append(t.IPAddresses, ip)
		}
	}
	return t
}

// reloader provides the user's own certificate. At each handshake it checks whether the files have
// changed.
type reloader struct {
	files Files
	log   *slog.Logger

	mu      sync.Mutex
	seen    [2]os.FileInfo // the result of files.stat at the last attempt to load the files
	current *tls.Certificate
}

func (r *reloader) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.files.stat()
	if IsUnchanged(r.seen[0], now[0]) && IsUnchanged(r.seen[1], now[1]) {
		return r.current, nil
	}
	r.seen = now
	if c, err := r.files.Load(); err != nil {
		// This also happens when only one of the two files has been replaced so far.
		r.log.Warn("cannot reload the TLS certificate; using the previous one", "err", err)
	} else {
		r.current = c
		r.log.Info("reloaded the TLS certificate", "path", r.files.Cert)
	}
	return r.current, nil
}

// stat describes the two files. An entry is nil if its file is missing.
func (f Files) stat() (infos [2]os.FileInfo) {
	infos[0], _ = os.Stat(f.Cert)
	infos[1], _ = os.Stat(f.Key)
	return infos
}

// IsUnchanged reports whether two results of os.Stat describe the same file, with the same
// modification time, size and mode. A nil argument stands for a missing file.
func IsUnchanged(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() && a.Mode() == b.Mode()
}
