package member

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// advertising returns the options of node n1 in a cluster of two nodes with these values of
// kafkaAdvertise.
func advertising(t *testing.T, n1, n2 string) Options {
	k, err := key.New([key.Bytes]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	return Options{Node: "n1", Key: k, Cluster: &v1alpha1.Cluster{Spec: v1alpha1.ClusterSpec{Nodes: []v1alpha1.NodeSpec{
		{ID: "n1", Host: "m1.example", KafkaAdvertise: n1}, {ID: "n2", Host: "m2.example", KafkaAdvertise: n2},
	}}}}
}

// shownCertificate returns the certificate that a node shows to clients, and what it has logged.
func shownCertificate(t *testing.T, o Options) (*tls.Certificate, string) {
	t.Helper()
	var log bytes.Buffer
	config, err := o.serverTLS(slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	conn, _ := net.Pipe()
	c, err := config.GetCertificate(&tls.ClientHelloInfo{Conn: conn})
	if err != nil {
		t.Fatal(err)
	}
	return c, log.String()
}

func TestCertificateHasTheAdvertisedHosts(t *testing.T) {
	t.Parallel()
	c, _ := shownCertificate(t, advertising(t, "Kafka.example:19092", "[2001:db8::7]:19092"))
	leaf, err := x509.ParseCertificate(c.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"kafka.example", "2001:db8::7", "m1.example", "m2.example"} {
		if err := leaf.VerifyHostname(host); err != nil {
			t.Error(err)
		}
	}
}

func TestOwnCertificateWithoutTheAdvertisedHostIsReported(t *testing.T) {
	t.Parallel()
	c, _ := shownCertificate(t, advertising(t, "old.example:9092", ""))
	private, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "own.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Certificate[0]}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	for address, want := range map[string]bool{"": false, "old.example:9092": false, "new.example:9092": true} {
		o := advertising(t, address, "")
		o.Certificate = key.Files{Cert: path, Key: path}
		if _, log := shownCertificate(t, o); strings.Contains(log, "not valid for the host") != want {
			t.Errorf("kafkaAdvertise %q: the node logs %q", address, log)
		}
	}
}
