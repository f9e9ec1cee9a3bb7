package e2e

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// BenchmarkMeasureStart measures a new cluster of three nodes, from the start of "wiberctl up -d" to
// the first acknowledgement of a message to a new topic, and to the exit of that command.
func BenchmarkMeasureStart(b *testing.B) {
	describeMachine(b, b.TempDir())
	s := sample{}
	for b.Loop() {
		c := newCluster(b, manifest{})
		up, began := c.command("up", "-d", "-f", "cluster.yaml"), time.Now()
		if err := up.Start(); err != nil {
			b.Fatal(err)
		}
		for err := publishOnce(c.addresses("n1")[0]); err != nil; err = publishOnce(c.addresses("n1")[0]) {
			if time.Since(began) > time.Minute {
				b.Fatal(err)
			}
			<-time.After(2 * time.Millisecond)
		}
		s.add("first-ack-ms", 1000*time.Since(began).Seconds())
		if err := up.Wait(); err != nil {
			b.Fatal(err)
		}
		s.add("ready-ms", 1000*time.Since(began).Seconds())
		c.endAll()
	}
	s.report(b, "first-ack-ms", "ready-ms")
}

// publishOnce publishes a message over a new connection. Unlike the Go client, it does not back off.
func publishOnce(addr string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintln(conn, "PUB orders first")
	lines := bufio.NewScanner(conn)
	if lines.Scan(); !lines.Scan() || !strings.HasPrefix(lines.Text(), "+ACK") {
		return fmt.Errorf("no acknowledgement: %q, %v", lines.Text(), lines.Err())
	}
	return nil
}
