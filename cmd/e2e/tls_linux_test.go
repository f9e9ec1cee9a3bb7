package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
)

// serveOn starts a controller and one node on the machine m1. It also returns a second machine, m2,
// for clients. m2 has the cluster's certificate in the file "ca.pem", and the password of admin in
// the file "password".
func serveOn(t *testing.T, prepare, flags string) (n *network, m1, m2 *machine) {
	n = newNetwork(t)
	m1, m2 = n.add("m1", "10.0.0.1"), n.add("m2", "10.0.0.2")
	m1.write("cluster.yaml", "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: e2e}\nspec:\n  nodes: [{id: n1, host: m1, port: 9101}]\n")
	if out := m1.run(prepare + "wiberctl up -d -f cluster.yaml --listen 10.0.0.1:8080 " + flags); !strings.Contains(out, "https://10.0.0.1:8080") || strings.Contains(out, "http://10.") {
		t.Errorf("up must print an https address:\n%s", out)
	}
	m2.write("ca.pem", m1.run("wiberctl certificate"))
	m2.write("password", m1.run("wiberctl password admin"))
	return n, m1, m2
}

// expectOutput runs shell commands on the machine and checks their output. Each row of the table
// has a command and a text that the command's output must contain. Exit codes are ignored.
func (m *machine) expectOutput(table [][2]string) {
	m.net.t.Helper()
	for _, line := range table {
		if out, _ := m.try("P=$(cat password 2>/dev/null); " + line[0]); !strings.Contains(out, line[1]) {
			m.net.t.Errorf("%s$ %s\n%s\nwant %q", m.name, line[0], out, line[1])
		}
	}
}

func TestClientsOfAnotherMachineUseTLS(t *testing.T) {
	need(t, "curl", "openssl", "python3", "kcat")
	t.Parallel()
	n, m1, m2 := serveOn(t, "", "")
	m1.expectOutput([][2]string{ // loopback works too, without TLS and without a password
		{"wiberctl pub orders first --nodes 127.0.0.1:9101 && curl -sS http://127.0.0.1:8080/topics/orders/messages", "first"},
		{"curl -sS --cacert /dev/stdin https://localhost:9301/v1/identity <<E\n$(wiberctl certificate)\nE", `"n1"`},
	})
	m2.write("wiber.key", m1.run("cat .data/controller/key"))
	const login = "WIBER_LOGIN=admin:$P WIBER_CA_FILE=ca.pem "
	const kcat = "timeout 120 kcat -m 60 -b m1:9401 -X security.protocol=SASL_SSL -X ssl.ca.location=ca.pem -X sasl.mechanism=PLAIN -X sasl.username=admin -X sasl.password=$P "
	m2.expectOutput([][2]string{
		{"curl -sS --cacert ca.pem -u admin:$P https://m1:8080/topics/orders/messages", "first"},
		{"curl -sS --cacert ca.pem -u admin:$P https://10.0.0.1:9301/topics/orders/messages", "first"},
		{"curl -sS --cacert ca.pem https://m1:9301/topics", "a password is required"},
		{"curl -sS -u admin:$P http://m1:8080/topics", "use https://m1:8080"},
		{"curl -sS -u admin:$P http://m1:9301/topics", "use https://m1:9301"},
		{"curl -sS http://m1:9301/readyz", "ready"},
		{`printf 'AUTH admin %s\nHISTORY orders\nQUIT\n' $P | openssl s_client -quiet -verify_return_error -x509_strict -CAfile ca.pem m1:9101`, "first"},
		{`python3 -c 'import socket, ssl; print(ssl.create_default_context(cafile="ca.pem").wrap_socket(socket.create_connection(("m1", 9101)), server_hostname="m1").recv(200))'`, "+HELLO"},
		{kcat + "-C -t orders -e", "first"},
		{login + "wiberctl get nodes --server https://m1:8080", "n1"},
		{login + "timeout 60 wiberctl sub orders --group g --limit 1 --nodes m1:9101", "first"},
		{login + "wiberctl bench pub --duration 100ms --rate 100 --nodes m1:9101", "Throughput"},
		{"WIBER_LOGIN=admin:wrong timeout 60 wiberctl sub orders --group g --ca-file ca.pem --nodes m1:9101", "wrong name or password"},
		{"WIBER_LOGIN=admin:$P wiberctl get nodes --server https://m1:8080", "specify it with --ca-file"},
		{"WIBER_LOGIN=admin:$P wiberctl history orders --nodes m1:9101", "specify it with --ca-file"},
		{"WIBER_LOGIN=admin:$P wiberctl pub orders lost --nodes m1:9101", "specify it with --ca-file"},
		{"WIBER_LOGIN=admin timeout 30 wiberctl pub orders lost --ca-file ca.pem --nodes m1:9101", "WIBER_LOGIN: is not NAME:PASSWORD"},
		{"WIBER_LOGIN=admin wiberctl status --ca-file ca.pem --server http://m1:8080", "error: WIBER_LOGIN: is not NAME:PASSWORD"},
		{"echo \"nodes: [{id: n1, host: m1, port: 9101}]\" | WIBER_LOGIN=admin:$P wiberctl apply -f - --ca-file missing --server https://m1:8080", "error: CA file: open missing"},
		{"WIBER_LOGIN=admin:$P timeout 30 wiberctl sub orders --ca-file missing --nodes m1:9101", "CA file: open missing"},
		{"timeout 30 wiberctl sub orders --group g --key-file missing --nodes m1:9101", "key file missing does not exist"},
		{"wiberctl history orders --node n1 --key-file missing --nodes m1:9101", "error: m1:9101: key file missing does not exist"},
		{"chmod 600 wiber.key; wiberctl history orders --key-file wiber.key --server https://10.0.0.1:8080", "first"},
	})

	// Without TLS, a client on another machine is refused even if it sends the correct password.
	password := strings.TrimSpace(m2.run("cat password"))
	for port, want := range map[string]string{"9101": "-ERR DENIED TLS is required except on loopback", "9401": ""} {
		conn, err := n.dial(t.Context(), "tcp", "m1:"+port)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(timesvc.Deadline(busy * 30 * time.Second))
		io.WriteString(conn, "AUTH admin "+password+"\nPUB orders plain\n")
		if got, _ := io.ReadAll(conn); !strings.HasPrefix(string(got), want) || strings.Contains(string(got), "+") {
			t.Errorf("port %s: %q", port, got)
		}
	}

	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM([]byte(m2.run("cat ca.pem")))
	for _, roots := range []*x509.CertPool{pool, x509.NewCertPool()} {
		c, err := client.New(client.Options{
			Nodes: []string{"m1:9101"}, TLS: &tls.Config{RootCAs: roots},
			Login: func() (string, string, error) { return "admin", password, nil },
			Dial:  func(ctx context.Context, addr string) (net.Conn, error) { return n.dial(ctx, "tcp", addr) },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ctx := limited(t)
		receipt, err := c.Publish(ctx, client.Message{Topic: "orders", Value: []byte("second")})
		if roots == pool && (err != nil || receipt.Offset != 1) {
			t.Errorf("the Go client: offset %d, %v", receipt.Offset, err)
		}
		if roots != pool && (!errors.As(err, new(*tls.CertificateVerificationError)) || ctx.Err() != nil) {
			t.Errorf("the Go client must give up at once if it does not trust the node: %v", err)
		}
	}
}

// A controller that is started with --tls-cert shows that certificate to clients, and so does the
// node that it starts. The controller's own connections to the node still rely on the cluster's
// key. The second pass of the loop checks that both use a renewed certificate without a restart.
func TestOwnCertificate(t *testing.T) {
	need(t, "curl", "openssl")
	t.Parallel()
	const create = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=m1 -addext subjectAltName=DNS:m1 -keyout tls.key -out tls.crt 2>/dev/null; "
	_, m1, m2 := serveOn(t, create, "--tls-cert tls.crt --tls-key tls.key")
	for range 2 {
		m2.write("own.pem", m1.run("cat tls.crt"))
		m2.expectOutput([][2]string{
			{"curl -sS --cacert own.pem -u admin:$P https://m1:8080/nodes/n1/v1/identity", `"n1"`},
			{"curl -sS --cacert own.pem https://m1:9301/readyz", `"ready"`},
		})
		m1.run(create)
	}
}
