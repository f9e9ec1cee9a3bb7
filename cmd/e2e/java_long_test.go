//go:build long

package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Kafka's Java client, its command-line tools, Spring Kafka, Streams and Connect work with a cluster
// of three nodes. The tests are in the Maven project in the folder java. WIBER_JAVA_TESTS selects
// some of them.
func TestJava(t *testing.T) {
	runMaven(t, os.Getenv("WIBER_JAVA_TESTS"), "")
}

// The cluster's default retention deletes nothing from the topics in which Connect keeps its state.
func TestJavaWithShortRetention(t *testing.T) {
	if tests := os.Getenv("WIBER_JAVA_TESTS"); tests != "" && !strings.Contains(tests, "ConnectTest") {
		t.Skip("ConnectTest is not selected")
	}
	runMaven(t, "ConnectTest", "  retention: {age: 2s}\n")
}

// runMaven runs the given Java tests, or all, against a new cluster with these lines in its spec.
func runMaven(t *testing.T, tests, spec string) {
	if _, err := exec.LookPath("mvn"); err != nil {
		t.Fatal("mvn is not in the PATH; install Maven and a JDK of version 17 or later")
	}
	c := newCluster(t, manifest{spec: spec + "  access: [{name: billing, write: 'billing.*'}]\n"})
	c.start()
	log := "target/" + t.Name() + ".log"
	mvn := exec.CommandContext(t.Context(), "mvn", "--batch-mode", "--no-transfer-progress", "test", "-Dclients.log="+log)
	if tests != "" {
		mvn.Args = append(mvn.Args, "-Dtest="+tests)
	}
	mvn.Dir, mvn.Stdout, mvn.Stderr = "java", os.Stdout, os.Stderr
	mvn.Env = append(c.command().Env,
		"WIBER_TEST_BROKERS="+c.forKafka(t, nil).brokers,
		"WIBER_TEST_WIBERCTL="+wiberctl,
		"WIBER_TEST_CA="+c.write("ca.pem", c.run("certificate")),
		"WIBER_TEST_PASSWORD="+strings.TrimSpace(c.run("password", "billing")))
	if err := mvn.Run(); err != nil {
		t.Fatalf("mvn test: %v; the clients' log is cmd/e2e/java/%s", err, log)
	}
}
