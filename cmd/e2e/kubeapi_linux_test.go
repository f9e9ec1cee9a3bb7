package e2e

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// setAccount sets the files of the Pods' service account.
func (k *kubelet) setAccount(token string, ca []byte) {
	k.setFiles(accountFiles, map[string][]byte{"token": []byte(token), "ca.crt": ca, "namespace": []byte("default")})
}

// serveScale starts an API server in the Pods' network. It knows only the scale of the StatefulSet
// wiber, which the test changes through the result.
func (k *kubelet) serveScale(count int) *atomic.Int64 {
	const token = "page"
	replicas := new(atomic.Int64)
	replicas.Store(int64(count))
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: clock.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.ParseIP(bridgeAddress)}}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	k.check(err)
	k.setAccount(token, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}))
	var listener net.Listener
	if err := k.net.bridge.inside(func() (err error) {
		listener, err = net.Listen("tcp", net.JoinHostPort(bridgeAddress, apiPort))
		return err
	}); err != nil {
		k.t.Fatal(err)
	}
	server := &http.Server{
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}}},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != "GET" || r.URL.Path != "/apis/apps/v1/namespaces/default/statefulsets/wiber/scale" || r.Header.Get("Authorization") != "Bearer "+token {
				http.Error(w, "", http.StatusForbidden)
				return
			}
			fmt.Fprintf(w, `{"kind": "Scale", "spec": {"replicas": %d}}`, replicas.Load())
		}),
	}
	go server.ServeTLS(listener, "", "")
	k.t.Cleanup(func() { server.Close() })
	return replicas
}
