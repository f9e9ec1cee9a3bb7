package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

const saslManifest = `apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: demo}
spec:
  shards: 1
  nodes: [{id: n1, host: 10.0.0.1, port: 9101}]
  access: [{name: billing, write: 'orders.*'}, {name: dashboards, read: 'orders.*'}]
`

// Kafka clients on another machine log in with SASL/PLAIN over TLS. Each client gets the
// permissions that spec.access grants to its login name.
func TestKafkaClientsLogInOverTLS(t *testing.T) {
	t.Parallel()
	n := newNetwork(t)
	server, laptop := n.add("m1", "10.0.0.1"), n.add("m2", "10.0.0.2")
	server.write("cluster.yaml", saslManifest)
	server.run("wiberctl apply -f cluster.yaml --wait")
	ca := server.run("wiberctl certificate")
	laptop.write("ca.pem", ca)
	passwords := map[string]string{}
	for _, name := range []string{"billing", "dashboards"} {
		passwords[name] = strings.TrimSpace(server.run("wiberctl password " + name))
	}
	server.run("wiberctl pub orders.eu first && wiberctl pub secret hidden")

	t.Run("franz-go", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute*busy)
		defer cancel()
		config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "10.0.0.1"}
		config.RootCAs.AppendCertsFromPEM([]byte(ca))
		as := func(name, password string, options ...kgo.Opt) *kgo.Client {
			c, err := kgo.NewClient(append(options, kgo.SeedBrokers("10.0.0.1:9401"), kgo.SASL(plain.Auth{User: name, Pass: password}.AsMechanism()),
				kgo.Dialer(func(ctx context.Context, kind, addr string) (net.Conn, error) {
					conn, err := n.dial(ctx, kind, addr)
					if err != nil {
						return nil, err
					}
					return tls.Client(conn, config), nil
				}))...)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(c.Close)
			return c
		}
		expect := func(what string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) {
				t.Errorf("%s: %v, want %v", what, got, want)
			}
		}
		produce := func(name string) error {
			return as(name, passwords[name]).ProduceSync(ctx, &kgo.Record{Topic: "orders.eu", Value: []byte("franz")}).FirstErr()
		}
		expect("billing produces", produce("billing"), nil)
		expect("dashboards produces", produce("dashboards"), kerr.TopicAuthorizationFailed)
		expect("a wrong password", as("billing", "guessed").Ping(ctx), kerr.SaslAuthenticationFailed)
		consumer := as("dashboards", passwords["dashboards"], kgo.ConsumerGroup("franz"), kgo.ConsumeTopics(".*"), kgo.ConsumeRegex())
		fetches := consumer.PollRecords(ctx, 1)
		if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "first" {
			t.Fatal(records, fetches.Err())
		}
		expect("dashboards commits", consumer.CommitUncommittedOffsets(ctx), nil)
	})

	t.Run("kcat", func(t *testing.T) {
		need(t, "kcat")
		as := func(name string) string {
			return fmt.Sprintf("timeout 120 kcat -b 10.0.0.1:9401 -m 60 -X security.protocol=SASL_SSL -X ssl.ca.location=ca.pem "+
				"-X sasl.mechanism=PLAIN -X sasl.username=%s -X sasl.password=%s ", name, passwords[name])
		}
		laptop.run("echo kcat | " + as("billing") + "-P -t orders.us")
		if out := laptop.run(as("dashboards") + "-q -c 1 -X auto.offset.reset=earliest -G kcat orders.us"); out != "kcat\n" {
			t.Errorf("dashboards has read %q", out)
		}
		if out, _ := laptop.try("echo x | " + as("dashboards") + "-P -t orders.us"); !strings.Contains(out, "Topic authorization failed") {
			t.Errorf("dashboards produces: %s", out)
		}
		// On the node's own machine, a client can connect over loopback without TLS. Kafka clients
		// make further connections to the addresses in the Metadata response, so the node must give
		// such a client its loopback address there.
		if out := server.run("kcat -b 127.0.0.1:9401 -m 60 -L"); !strings.Contains(out, "broker 1 at 127.0.0.1:9401") {
			t.Errorf("metadata on loopback: %s", out)
		}
	})

	t.Run("kafka-python", func(t *testing.T) {
		needKafkaPython(t)
		laptop.write("produce.py", `import kafka, sys
p = kafka.KafkaProducer(bootstrap_servers="10.0.0.1:9401", api_version=(1, 0), security_protocol="SASL_SSL", ssl_cafile="ca.pem",
    sasl_mechanism="PLAIN", sasl_plain_username="billing", sasl_plain_password=sys.argv[1])
print(p.send("orders.py", b"python").get(60).offset)
`)
		if out := laptop.run(debianPython + " -W ignore produce.py " + passwords["billing"]); out != "0\n" {
			t.Errorf("the output is %q", out)
		}
	})
}
