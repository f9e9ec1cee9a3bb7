package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/key"
)

// certificateCommand prints the certificate that clients must trust.
func (a *app) certificateCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "certificate",
		Short: "Print the certificate that TLS clients must trust",
		Long: `Prints the certificate of the cluster's certificate authority (CA) in PEM format. Clients
on other machines connect with TLS, and need it to verify the controller and the nodes.
It is not secret, and it never expires. If the cluster runs with --tls-cert, clients need
the authority of that certificate instead.

The certificate is derived from the cluster's key, so run this command in the folder in
which you started the cluster, or specify the key file. If the file has two keys, the
command prints two certificates.`,
		Example: `  wiberctl certificate > ca.pem
  curl --cacert ca.pem -u billing:PASSWORD https://10.0.0.1:8080/topics
  WIBER_LOGIN=billing:PASSWORD wiberctl sub orders --nodes 10.0.0.1:9101 --ca-file ca.pem`,
		Args: noArguments,
		RunE: func(*cobra.Command, []string) error {
			k, err := a.key()
			if err != nil {
				return err
			}
			fmt.Fprintf(a.stdout, "%s", k.Authorities())
			return nil
		},
	}
}

// ownCertificate returns the files given with --tls-cert and --tls-key, as absolute paths. The
// result is empty if neither flag is set.
func (a *app) ownCertificate() (f key.Files, err error) {
	if err := cmp.Or(set(&f.Cert, a.settings.TLSCert), set(&f.Key, a.settings.TLSKey)); err != nil || f == (key.Files{}) {
		return f, err
	}
	if f.Cert == "" || f.Key == "" {
		return f, errors.New("specify both --tls-cert and --tls-key, or neither")
	}
	if f.Cert, err = filepath.Abs(f.Cert); err != nil {
		return f, err
	}
	if f.Key, err = filepath.Abs(f.Key); err != nil {
		return f, err
	}
	_, err = f.Load()
	return f, err
}

// trust is how wiberctl verifies servers.
type trust struct {
	config *tls.Config
	advice string // what to do if a server's certificate is not accepted
}

// trust decides which certificates to trust. It uses the first of these that is available: the file
// given with --ca-file, the cluster's key, or the system's certificate authorities. If WIBER_LOGIN
// is set, the cluster's key is used only if a key file is specified explicitly. The key that
// wiberctl finds by default may belong to a different cluster than the login.
func (a *app) trust() (trust, error) {
	var caFile, keyFile, login string
	if err := cmp.Or(set(&caFile, a.settings.CAFile), set(&keyFile, a.settings.KeyFile), set(&login, a.settings.Login)); err != nil {
		return trust{}, err
	}
	if caFile != "" {
		return trustFile(caFile)
	}
	system := trust{&tls.Config{}, `save the output of "wiberctl certificate" and specify it with --ca-file, or specify the cluster's key with --key-file`}
	if keyFile == "" && login != "" {
		return system, nil
	}
	k, err := a.key()
	switch {
	case keyFile == "" && (errors.As(err, new(*noKeyError)) || errors.Is(err, fs.ErrPermission)):
		return system, nil
	case err != nil:
		return trust{}, err
	}
	path, err := a.clientKeyFile()
	return trust{k.ClientTLS(), fmt.Sprintf("the server does not have the key in %s; specify its key with --key-file, or its certificate with --ca-file", path)}, err
}

func trustFile(path string) (trust, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return trust{}, fmt.Errorf("CA file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return trust{}, fmt.Errorf(`CA file %s contains no certificate in PEM format; "wiberctl certificate" prints one`, path)
	}
	return trust{&tls.Config{RootCAs: pool}, fmt.Sprintf(`check that %s has the output of "wiberctl certificate"`, path)}, nil
}

// explain adds advice to an error about a server's certificate. It returns other errors unchanged.
func (t trust) explain(err error) error {
	failed, ok := errors.AsType[*tls.CertificateVerificationError](err)
	if !ok {
		return err
	}
	if name, ok := errors.AsType[x509.HostnameError](failed.Err); ok && name.Host != t.config.ServerName {
		return &apiclient.CertificateError{Err: failed, Advice: "use one of the certificate's names, or start the server with --allowed-hosts " + name.Host}
	}
	return &apiclient.CertificateError{Err: failed, Advice: t.advice}
}

// transport sends the HTTP requests of wiberctl. Even for an http:// URL, a password never crosses
// the network in plain text: the connection is opened by app.connect, which uses TLS unless the
// server is on a loopback address.
type transport struct {
	app  *app
	http *http.Transport
	// https is the transport for https:// URLs. It is created on first use, because the settings
	// are not known earlier. After a failed request it is created again, because a controller that
	// is just starting may have written the key file only after the previous transport was created.
	https atomic.Pointer[trustingTransport]
}

type trustingTransport struct {
	*http.Transport
	trust trust
}

func (a *app) newTransport() *transport {
	direct := http.DefaultTransport.(*http.Transport).Clone()
	direct.DialContext, direct.Proxy = a.connect, nil
	return &transport{app: a, http: direct}
}

// refuseRedirect stops every redirect, because the password must go only to the server that the user
// has named. Controllers and nodes do not redirect.
func refuseRedirect(r *http.Request, _ []*http.Request) error {
	return fmt.Errorf("the server redirects to %s://%s; if you trust that address, use it as --server", r.URL.Scheme, r.URL.Host)
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme != "https" {
		return t.http.RoundTrip(r)
	}
	https := t.https.Load()
	if https == nil {
		trust, err := t.app.trust()
		if err != nil {
			return nil, &access.SettingError{Err: err}
		}
		https = &trustingTransport{http.DefaultTransport.(*http.Transport).Clone(), trust}
		https.TLSClientConfig = trust.config
		t.https.Store(https)
	}
	resp, err := https.RoundTrip(r)
	if err != nil {
		t.https.Store(nil)
	}
	return resp, https.trust.explain(err)
}
