package e2e

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
)

// proxyHost is a name that browsers resolve to this machine.
const proxyHost = "wiber.localhost"

// proxy is an nginx server in front of a cluster's controller. It serves the page at two URLs. The
// URL in the field tls uses the nginx configuration from docs/security.md. The URL in the field
// plain uses nginx's default settings.
type proxy struct {
	tls, plain string // URLs of the page, without a trailing slash
	client     *http.Client
	password   string // password of admin
}

// startProxy starts nginx. It skips the test if nginx is not installed.
func startProxy(t *testing.T, c *cluster) *proxy {
	t.Helper()
	program := findNginx(t)
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "security.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, server, _ := strings.Cut(string(text), "```nginx\n")
	server, _, ok := strings.Cut(server, "```")
	if !ok {
		t.Fatal("docs/security.md has no configuration of nginx")
	}
	writeCertificate(t, c)
	tlsPort, plainPort := holdPort(t), holdPort(t)
	server = strings.NewReplacer("443", fmt.Sprint("127.0.0.1:", tlsPort), "wiber.example", proxyHost,
		"/etc/nginx/", "", "8080", fmt.Sprint(c.gateway)).Replace(server)
	config := c.write("nginx.conf", fmt.Sprintf(`daemon off;
pid nginx.pid;
error_log stderr;
events {}
http {
access_log off;
client_body_temp_path nginx; proxy_temp_path nginx; fastcgi_temp_path nginx; uwsgi_temp_path nginx; scgi_temp_path nginx;
%[1]s
upstream backend { server 127.0.0.1:%[2]d; }
server {
    listen 127.0.0.1:%[3]d;
    location / { proxy_pass http://127.0.0.1:%[2]d; }
    location = /healthz { proxy_pass http://backend; }
}
}
`, server, c.gateway, plainPort))
	ctx, cancel := context.WithCancel(t.Context())
	cmd := exec.CommandContext(ctx, program, "-p", c.dir, "-c", config, "-e", "stderr")
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // on SIGINT, nginx also stops its worker processes
	cmd.WaitDelay = 10 * time.Second
	cmd.Stderr = t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // the error only says that nginx was interrupted
	})
	p := &proxy{password: strings.TrimSpace(c.run("password", "admin")), tls: fmt.Sprintf("https://%s:%d", proxyHost, tlsPort), plain: fmt.Sprintf("http://%s:%d", proxyHost, plainPort)}
	p.client = &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DialContext: dialLoopback, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	eventually(t, 10*time.Second, "nginx answers", func() error {
		_, _, err := p.ask("GET", p.plain+"/healthz")
		return err
	})
	return p
}

func findNginx(t *testing.T) string {
	t.Helper()
	need(t)
	for _, name := range []string{"nginx", "/usr/sbin/nginx"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skip("NOT TESTED: nginx is not installed; on Debian: apt-get install nginx")
	return ""
}

// dialLoopback ignores the host in addr, and connects to addr's port on 127.0.0.1.
func dialLoopback(ctx context.Context, network, addr string) (net.Conn, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort("127.0.0.1", port))
}

// writeCertificate writes a self-signed certificate for nginx to wiber.crt, and its private key to
// wiber.key.
func writeCertificate(t *testing.T, c *cluster) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	now := clock.Now()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{proxyHost}, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	c.write("wiber.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})))
	c.write("wiber.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}

func (p *proxy) authorization() string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte("admin:"+p.password))
}

// ask sends a request with the password of admin. header has additional headers, as alternating
// names and values.
func (p *proxy) ask(method, url string, header ...string) (status int, body string, err error) {
	r, err := http.NewRequest(method, url, nil)
	if err != nil {
		return 0, "", err
	}
	r.Header.Set("Authorization", p.authorization())
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := p.client.Do(r)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(b), err
}

// Browser requests work through a proxy, with the configuration in the documentation and with
// nginx's default settings.
func TestBehindAProxy(t *testing.T) {
	t.Parallel()
	findNginx(t)
	c := newCluster(t, manifest{nodes: 1})
	c.start("--allowed-hosts", proxyHost, "--allowed-origins", "https://ops.example")
	p := startProxy(t, c)
	node := fmt.Sprintf("http://%s:%d", proxyHost, c.node["n1"].HTTPPort)
	const publish = "/topics/orders/messages"
	for _, r := range []struct {
		name, method, url string
		header            []string
		status            int
	}{
		{"the page", "GET", p.tls + "/", nil, 200},
		{"no password", "GET", p.tls + "/cluster/nodes", []string{"Authorization", ""}, 401},
		{"a script", "GET", p.tls + "/ui/x/app.js", []string{"Origin", p.tls, "Sec-Fetch-Site", "same-origin"}, 200},
		{"the API", "GET", p.tls + "/cluster/nodes", []string{"Sec-Fetch-Site", "same-origin"}, 200},
		{"a publish", "POST", p.tls + publish, []string{"Origin", p.tls, "Sec-Fetch-Site", "same-origin"}, 200},
		{"a publish of an older browser", "POST", p.tls + publish, []string{"Origin", p.tls}, 200},
		{"another site", "POST", p.tls + publish, []string{"Origin", "https://evil.example", "Sec-Fetch-Site", "cross-site"}, 403},
		{"an allowed site", "POST", p.tls + publish, []string{"Origin", "https://ops.example", "Sec-Fetch-Site", "cross-site"}, 200},
		{"an allowed site at a node", "POST", node + publish, []string{"Origin", "https://ops.example"}, 200},
		{"another site at a node", "POST", node + publish, []string{"Origin", "https://evil.example"}, 403},

		{"the page by default", "GET", p.plain + "/", nil, 200},
		{"a script by default", "GET", p.plain + "/ui/x/app.js", []string{"Origin", p.plain}, 200},
		{"the API by default", "GET", p.plain + "/cluster/nodes", nil, 200},
		{"health by the name of an upstream", "GET", p.plain + "/healthz", nil, 200},
		{"a publish by default, with TLS in front", "POST", p.plain + publish, []string{"Origin", "https://wiber.example", "Sec-Fetch-Site", "same-origin"}, 200},
	} {
		if status, body, err := p.ask(r.method, r.url, r.header...); status != r.status {
			t.Errorf("%s: %d %s %v, want %d", r.name, status, body, err, r.status)
		}
	}

	dialer := &websocket.Dialer{NetDialContext: dialLoopback, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	for origin, ok := range map[string]bool{p.tls: true, "https://ops.example": true, "https://evil.example": false} {
		ws, _, err := dialer.Dial("wss"+strings.TrimPrefix(p.tls, "https")+"/topics/orders/stream?from=earliest", http.Header{"Origin": {origin}, "Authorization": {p.authorization()}})
		if (err == nil) != ok {
			t.Errorf("a WebSocket of %s: %v", origin, err)
		}
		if err == nil {
			ws.Close()
		}
	}

	// Even with its default settings, nginx does not buffer streamed responses: the first line
	// arrives while the stream is still open.
	for path, want := range map[string]string{"/nodes/n1/logs?follow=1&tail=1": "time=", "/topics/orders/stream?from=earliest": "id: "} {
		r, err := http.NewRequest("GET", p.plain+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", p.authorization())
		resp, err := p.client.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if line, err := bufio.NewReader(resp.Body).ReadString('\n'); !strings.HasPrefix(line, want) {
			t.Errorf("%s begins with %q, %v", path, line, err)
		}
	}
}

// A web page with an allowed origin can publish and read.
func TestPageOfAnAllowedOrigin(t *testing.T) {
	t.Parallel()
	browser.Find(t)
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, "<!DOCTYPE html><link rel=icon href=data:,>")
	}))
	defer site.Close()
	c := newCluster(t, manifest{nodes: 1})
	c.start("--allowed-origins", site.URL)
	b := browser.NewTab(t)
	b.Open(site.URL)
	for name, port := range map[string]int{"controller": c.gateway, "node": c.node["n1"].HTTPPort} {
		path := fmt.Sprintf("://127.0.0.1:%d/topics/orders/", port)
		receipt := browser.Ask[string](b, fmt.Sprintf(`fetch("http%smessages", {method: "POST", headers: {"Content-Type": "application/vnd.wiber.message+json"}, body: '{"value": %q}'}).then((r) => r.text())`, path, name))
		if !strings.Contains(receipt, `"offset"`) {
			t.Errorf("%s: publish: %s", name, receipt)
		}
		message := browser.Ask[string](b, fmt.Sprintf(`new Promise((done) => {
			const socket = new WebSocket("ws%sstream?from=earliest");
			socket.onmessage = (e) => done(e.data);
			socket.onclose = () => done("closed");
		})`, path))
		if !strings.Contains(message, `"value"`) {
			t.Errorf("%s: WebSocket: %s", name, message)
		}
		event := browser.Ask[string](b, fmt.Sprintf(`new Promise((done) => {
			const source = new EventSource("http%sstream?from=earliest");
			source.onmessage = (e) => { source.close(); done(e.lastEventId + " " + e.data); };
			source.onerror = (e) => { source.close(); done("error " + e.data); };
		})`, path))
		if !strings.Contains(event, `:1 {"topic":"orders"`) {
			t.Errorf("%s: EventSource: %s", name, event)
		}
	}
}

// The page works through a proxy with and without WebSockets.
func TestPageBehindAProxy(t *testing.T) {
	t.Parallel()
	findNginx(t)
	browser.Find(t)
	c := newCluster(t, manifest{})
	c.start("--allowed-hosts", proxyHost)
	p := startProxy(t, c)
	for name, base := range map[string]string{"TLS": p.tls, "default settings": p.plain} {
		t.Run(name, func(t *testing.T) {
			b := browser.NewTab(t)
			b.Excuse(base == p.plain) // with its default settings, nginx does not forward WebSockets
			b.IgnoreCertificates()
			b.LogIn("admin", p.password)
			b.Open(base + "/")
			b.AwaitText(".health", "Ready 3/3")
			b.AwaitText(".nodes .ln", "node is running")
			if screenshots != "" {
				b.Shoot(filepath.Join(screenshots, "proxy-"+strings.Fields(name)[0]+".png"))
			}
			restarts := "document.body.textContent.split('the node restarted').length"
			before := browser.Ask[int](b, restarts)
			b.Excuse(true) // the page's requests for the status of n2 may fail while n2 restarts
			c.run("restart", "n2")
			b.Await("the output continues", fmt.Sprintf("%s > %d", restarts, before))
			seen := map[string]bool{}
			for _, line := range browser.Ask[[]string](b, fmt.Sprintf("[...document.querySelectorAll(%q)].map((e) => e.textContent)", browser.Console(2)+" .ln")) {
				if seen[line] && !strings.HasPrefix(line, "---") {
					t.Errorf("twice: %s", line)
				}
				seen[line] = true
			}

			topic := strings.Fields(name)[0] // the first publish below creates this topic
			b.Show("#/topic/" + topic)
			b.AwaitText(".messages [role=status]", "Listening")
			for i := range 3 {
				value := fmt.Sprintf("%s %d", name, i)
				c.run("pub", topic, value)
				b.AwaitText(".msgrow", value)
			}
			if n := browser.Ask[int](b, "document.querySelectorAll('.msgrow').length"); n < 3 {
				t.Errorf("%d messages", n)
			}
		})
	}
}
