//go:build long

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/config/access"
)

// This tests the checker against a broker that is known to lose messages with acks=1, and to keep
// them with acks=all. Both runs take place at once, so they see the same failure.
func TestVerifyApacheKafka(t *testing.T) {
	brokers, addresses := startApacheKafka(t)
	cl, err := kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	ask := func(what string, question func(context.Context) error) {
		t.Helper()
		eventually(t, 3*time.Minute, what, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			return question(ctx)
		})
	}
	ask("all brokers have started", func(ctx context.Context) error {
		list, err := admin.ListBrokers(ctx)
		if err == nil && len(list) < len(brokers) {
			err = fmt.Errorf("only %d brokers", len(list))
		}
		return err
	})

	leaderAcks, allAcks := startForeignVerify(t, addresses, "1"), startForeignVerify(t, addresses, "all")
	ask("both runs publish and commit", func(ctx context.Context) error {
		groups, err := admin.ListGroups(ctx)
		if err != nil || len(groups) < 2 {
			return fmt.Errorf("%d groups: %v", len(groups), err)
		}
		for name := range groups {
			if offsets, err := admin.FetchOffsets(ctx, name); err != nil || len(offsets) == 0 {
				return fmt.Errorf("group %s has no offsets: %v", name, err)
			}
		}
		return nil
	})
	// A topic has more partitions than there are brokers, so the first broker leads one of each.
	signal := func(s syscall.Signal, to ...*os.Process) {
		for _, p := range to {
			if err := p.Signal(s); err != nil {
				t.Fatal(err)
			}
		}
	}
	signal(syscall.SIGSTOP, brokers[1:]...)
	wait(2 * time.Second)
	signal(syscall.SIGKILL, brokers[0])
	signal(syscall.SIGCONT, brokers[1:]...)

	if code, lost := leaderAcks(); code != 1 || lost == 0 {
		t.Errorf("acks=1: exit code %d and %d lost messages, want 1 and some", code, lost)
	}
	if code, lost := allAcks(); code != 0 || lost != 0 {
		t.Errorf("acks=all: exit code %d and %d lost messages, want 0 and none", code, lost)
	}
	ask("the runs have deleted their topics", func(ctx context.Context) error {
		left, err := admin.ListTopics(ctx)
		if err == nil && len(left) > 0 {
			err = fmt.Errorf("%v still exist", left.Names())
		}
		return err
	})
}

// startForeignVerify starts "wiberctl verify --bootstrap". The result waits for its end.
func startForeignVerify(t *testing.T, addresses []string, acks string) func() (exitCode, lost int) {
	cmd := exec.CommandContext(t.Context(), wiberctl, "verify", "--bootstrap", strings.Join(addresses, ","),
		"--acks", acks, "--duration", "40s", "--rate", "500", "-o", "json")
	var stdout, stderr bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), &stdout, &stderr
	cmd.Env = []string{"HOME=" + cmd.Dir}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return func() (exitCode, lost int) {
		cmd.Wait() // the exit code is returned
		var report struct {
			Reason     string
			Counts     struct{ Acknowledged, Unknown, Commits, LeaderChanges int }
			Properties []struct {
				Name       string
				Violations int
			}
		}
		if err := json.Unmarshal(stdout.Bytes(), &report); err != nil {
			t.Fatalf("acks=%s: %v\n%s%s", acks, err, &stdout, &stderr)
		}
		for _, p := range report.Properties {
			if p.Name == "lost" {
				lost = p.Violations
			} else if p.Violations > 0 {
				t.Errorf("acks=%s: %s is violated:\n%s", acks, p.Name, &stdout)
			}
		}
		if report.Counts.LeaderChanges == 0 {
			t.Errorf("acks=%s: the run saw no change of a leader", acks)
		}
		t.Logf("acks=%s: %d lost; %+v; %s", acks, lost, report.Counts, report.Reason)
		return cmd.ProcessState.ExitCode(), lost
	}
}

// startApacheKafka starts three brokers, which are also the controllers, from the jars in KAFKA_LIBS.
func startApacheKafka(t *testing.T) (brokers []*os.Process, addresses []string) {
	libs := os.Getenv("KAFKA_LIBS")
	if jars, _ := filepath.Glob(filepath.Join(libs, "kafka_*.jar")); libs == "" || len(jars) == 0 {
		t.Fatalf("KAFKA_LIBS=%q: set it to the folder libs of Apache Kafka 4", libs)
	}
	address := func() string {
		port, hold, err := access.HoldPort()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { hold.Close() })
		return fmt.Sprint("127.0.0.1:", port)
	}
	var controllers, voters []string
	for i := range 3 {
		addresses, controllers = append(addresses, address()), append(controllers, address())
		voters = append(voters, fmt.Sprint(i+1, "@", controllers[i]))
	}
	java := func(args ...string) *exec.Cmd {
		// These options suit a short life on a small machine.
		options := []string{"-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=WARN", "-cp", filepath.Join(libs, "*")}
		return exec.CommandContext(t.Context(), "java", append(options, args...)...)
	}
	for i := range addresses {
		dir := t.TempDir()
		file := filepath.Join(dir, "server.properties")
		settings := fmt.Sprintf(`node.id=%d
process.roles=broker,controller
log.dirs=%s
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
offsets.topic.num.partitions=3
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=2097152
`, i+1, filepath.Join(dir, "data"), addresses[i], controllers[i], strings.Join(voters, ","))
		if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := java("kafka.tools.StorageTool", "format", "--cluster-id", "d2liZXItdmVyaWZ5LWthZg", "--config", file).CombinedOutput(); err != nil {
			t.Fatalf("format the folder of broker %d: %v\n%s", i+1, err, out)
		}
		var output bytes.Buffer
		broker := java("kafka.Kafka", file)
		broker.Stdout, broker.Stderr = &output, &output
		if err := broker.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			broker.Wait() // the test's context has killed it
			if t.Failed() {
				t.Logf("the end of the output of broker %d:\n%s", i+1, output.Bytes()[max(0, output.Len()-2000):])
			}
		})
		brokers = append(brokers, broker.Process)
	}
	return brokers, addresses
}
