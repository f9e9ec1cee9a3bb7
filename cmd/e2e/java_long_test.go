//go:build long

package e2e

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

// Kafka's Java client, its command-line tools and Spring Kafka work with a cluster of three nodes.
// The tests are in the Maven project in the folder java. WIBER_JAVA_TESTS selects some of them.
func TestJava(t *testing.T) {
	if _, err := exec.LookPath("mvn"); err != nil {
		t.Fatal("mvn is not in the PATH; install Maven and a JDK of version 17 or later")
	}
	c := newCluster(t, manifest{spec: "  access: [{name: billing, write: 'billing.*'}]\n"})
	c.start()
	var pids []string
	for _, name := range c.names {
		pids = append(pids, strconv.Itoa(c.pid(name)))
	}
	mvn := exec.CommandContext(t.Context(), "mvn", "--batch-mode", "--no-transfer-progress", "test")
	if tests := os.Getenv("WIBER_JAVA_TESTS"); tests != "" {
		mvn.Args = append(mvn.Args, "-Dtest="+tests)
	}
	mvn.Dir, mvn.Stdout, mvn.Stderr = "java", os.Stdout, os.Stderr
	mvn.Env = append(os.Environ(),
		"WIBER_TEST_BROKERS="+c.forKafka(t, nil).brokers,
		"WIBER_TEST_PIDS="+strings.Join(pids, ","),
		"WIBER_TEST_CA="+c.write("ca.pem", c.run("certificate")),
		"WIBER_TEST_PASSWORD="+strings.TrimSpace(c.run("password", "billing")))
	if err := mvn.Run(); err != nil {
		t.Fatalf("mvn test: %v; the clients' log is cmd/e2e/java/target/clients.log", err)
	}
}
