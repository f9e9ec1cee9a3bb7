package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Clients of kafkaInternalPort never use the address in kafkaAdvertise, and clients of kafkaPort do.
// kcat logs in with SCRAM, because librdkafka's messages differ from those of other clients.
func TestKafkaInternalPortAndSCRAM(t *testing.T) {
	t.Parallel()
	need(t, "kcat")
	c := newCluster(t, manifest{nodes: 1})
	outside, inside := c.port["n1"]+300, c.port["n1"]+305
	advertised, forwarded := forwardPort(t, fmt.Sprint("127.0.0.1:", outside))
	text, err := os.ReadFile(filepath.Join(c.dir, "cluster.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	c.write("cluster.yaml", strings.Replace(string(text), "id: n1,", fmt.Sprintf("id: n1, kafkaInternalPort: %d, kafkaAdvertise: %q,", inside, advertised), 1))
	c.start()
	password := strings.TrimSpace(c.run("password", "admin"))
	for _, x := range []struct {
		port      int
		mechanism string
	}{{inside, "SCRAM-SHA-256"}, {outside, "SCRAM-SHA-512"}} {
		producer := kcat(limited(t), fmt.Sprint("127.0.0.1:", x.port), "-P", "-t", "greetings", "-X", "security.protocol=SASL_PLAINTEXT",
			"-X", "sasl.mechanism="+x.mechanism, "-X", "sasl.username=admin", "-X", "sasl.password="+password)
		if err := runProducer(producer, strings.NewReader("hello\n")); err != nil {
			t.Fatal(err)
		}
		if n := forwarded.Load(); (n > 0) != (x.port == outside) {
			t.Errorf("after a client of port %d, there were %d connections to the advertised address", x.port, n)
		}
	}
}
