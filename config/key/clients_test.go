package key

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// visit runs a client's handshake with a server, and returns the client's error.
func visit(t *testing.T, server, client *tls.Config) error {
	t.Helper()
	near, far := connect(t)
	go func() { _ = tls.Server(far, server).Handshake() }()
	return tls.Client(near, client).Handshake()
}

// trusting returns the TLS configuration of a client that connects to host and trusts the CA
// certificates of k. Users get these certificates from "wiberctl certificate".
func trusting(k *Key, host string) *tls.Config {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(k.Authorities())
	return &tls.Config{RootCAs: pool, ServerName: host}
}

func serverTLS(t *testing.T, k *Key, o ServerOptions) *tls.Config {
	t.Helper()
	config, err := k.ServerTLS(o)
	if err != nil {
		t.Fatal(err)
	}
	return config
}

func TestCertificatesHaveTheNamesThatClientsUse(t *testing.T) {
	k := newKey(t, 1)
	server := serverTLS(t, k, ServerOptions{
		Hosts:   []string{"Wiber.Example.", "m1:8080", ":8080", "0.0.0.0:8080", "192.0.2.7", "[2001:db8::7]"},
		HasHost: func(name string) bool { return name == "m2" },
	})
	for host, want := range map[string]bool{
		"wiber.example": true, "m1": true, "M2": true, "localhost": true, "127.0.0.1": true, "::1": true, "192.0.2.7": true, "2001:db8::7": true,
		"bank.example": false, "192.0.2.8": false, "0.0.0.0": false,
	} {
		if err := visit(t, server, trusting(k, host)); (err == nil) != want {
			t.Errorf("%s: %v", host, err)
		}
	}
	if visit(t, server, trusting(newKey(t, 2), "localhost")) == nil || visit(t, server, newKey(t, 2).ClientTLS()) == nil {
		t.Error("a client accepted a server with another key")
	}
}

func TestClientsWithWrongClocks(t *testing.T) {
	k := newKey(t, 1)
	server := serverTLS(t, k, ServerOptions{})
	for _, year := range []int{1970, 2016, 2036, 2500} {
		client := trusting(k, "localhost")
		client.Time = func() time.Time { return time.Date(year, 6, 1, 0, 0, 0, 0, time.UTC) }
		if err := visit(t, server, client); err != nil {
			t.Errorf("in %d: %v", year, err)
		}
	}
}

func TestOwnCertificateIsReloaded(t *testing.T) {
	dir := t.TempDir()
	files := Files{filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key")}
	replace := func(path, kind string, der []byte) {
		if err := os.WriteFile(path+".new", pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	issue := func(ca *Key) (certificate, private []byte) {
		c, err := ca.sign(serverTemplate([]string{"wiber.example"}))
		if err == nil {
			private, err = x509.MarshalPKCS8PrivateKey(c.PrivateKey)
		}
		if err != nil {
			t.Fatal(err)
		}
		return c.Certificate[0], private
	}
	k, firstCA, secondCA := newKey(t, 1), newKey(t, 2), newKey(t, 3)
	var log bytes.Buffer
	o := ServerOptions{Own: files, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	if _, err := k.ServerTLS(o); err == nil || !strings.Contains(err.Error(), files.Cert) {
		t.Fatalf("without files: %v", err)
	}
	certificate, private := issue(firstCA)
	replace(files.Cert, "CERTIFICATE", certificate)
	replace(files.Key, "PRIVATE KEY", private)
	server := serverTLS(t, k, o)
	expect := func(when string, ca *Key) {
		t.Helper()
		if err := visit(t, server, trusting(ca, "wiber.example")); err != nil {
			t.Errorf("%s: %v", when, err)
		}
		if err := visit(t, server, k.ClientTLS()); err != nil {
			t.Errorf("%s, a client with the key: %v", when, err)
		}
	}
	expect("at the start", firstCA)
	certificate, private = issue(secondCA)
	replace(files.Cert, "CERTIFICATE", certificate)
	expect("with only one file replaced", firstCA)
	expect("again", firstCA)
	replace(files.Key, "PRIVATE KEY", private)
	expect("with both files replaced", secondCA)
	if strings.Count(log.String(), "level=WARN") != 1 {
		t.Errorf("want one warning:\n%s", &log)
	}
}

// keyFile writes a key file and reads it back. The file has one key for each hex digit in digits,
// made by repeating that digit.
func keyFile(t *testing.T, path, digits string) (*Key, error) {
	t.Helper()
	var text []byte
	for _, digit := range digits {
		text = fmt.Appendln(text, strings.Repeat(string(digit), 2*Bytes))
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return Read(path)
}

// A rotation from key a to key b takes the key file through four steps: [a], [a, b], [b, a] and
// [b]. Two processes can connect to each other if their files are at most one step apart.
func TestEachStepOfARotationWorksWithTheNext(t *testing.T) {
	var steps []*Key
	var paths []string
	for _, digits := range []string{"a", "ab", "ba", "b"} {
		path := filepath.Join(t.TempDir(), "key")
		k, err := keyFile(t, path, digits)
		if err != nil {
			t.Fatal(err)
		}
		steps, paths = append(steps, k), append(paths, path)
	}
	for i, a := range steps {
		for j, b := range steps {
			near, far := connect(t)
			_, _, clientErr, serverErr := meet(t, a, b, near, far)
			_, restoreErr := a.Restore(paths[j])
			want := max(i-j, j-i) <= 1
			if (clientErr == nil && serverErr == nil) != want || a.WorksWith(b.ID()) != want || (restoreErr == nil) != want {
				t.Errorf("steps %d and %d: dialler: %v; acceptor: %v; WorksWith: %v; Restore: %v", i, j, clientErr, serverErr, a.WorksWith(b.ID()), restoreErr)
			}
			if !want {
				continue
			}
			if err := visit(t, serverTLS(t, b, ServerOptions{}), trusting(a, "localhost")); err != nil {
				t.Errorf("a client of step %d at a server of step %d: %v", i, j, err)
			}
			if password := a.Password("shop"); password != b.Password("shop") && password != b.SecondPassword("shop") {
				t.Errorf("the password of step %d is refused in step %d", i, j)
			}
		}
	}
}

func TestFilesWithSeveralKeys(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	for digits, want := range map[string]string{"abc": "more than two keys", "ax": "the second key: "} {
		if _, err := keyFile(t, path, digits); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", digits, err)
		}
	}
	k, err := keyFile(t, path, "ab")
	if err != nil {
		t.Fatal(err)
	}
	restored := path + ".restored"
	if _, err := k.Restore(restored); err != nil {
		t.Fatal(err)
	}
	if again, err := Read(restored); err != nil || again.ID() != k.ID() {
		t.Errorf("the restored file does not have both keys: %v", err)
	}
}
