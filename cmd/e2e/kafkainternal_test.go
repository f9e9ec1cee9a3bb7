package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// Clients of kafkaInternalPort never use the address in kafkaAdvertise, and clients of kafkaPort do.
// kcat logs in with SCRAM, because librdkafka's messages differ from those of other clients.
func TestKafkaInternalPortAndSCRAM(t *testing.T) {
	t.Parallel()
	need(t, "kcat")
	c := newCluster(t, manifest{nodes: 1})
	outside, inside := c.node["n1"].KafkaPort, holdPort(t)
	advertised, forwarded := forwardPort(t, c.broker("n1"))
	c.nodeFields = fmt.Sprintf(", kafkaInternalPort: %d, kafkaAdvertise: %q", inside, advertised)
	c.declare("n1")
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
