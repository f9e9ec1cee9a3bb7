package e2e

import (
	"bytes"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// What Kafka clients have stored is restored whole, at about its size, with the offsets of their groups.
func TestKafkaTopicsAreRestored(t *testing.T) {
	t.Parallel()
	c := startScratch(t, 1)
	brokers := c.broker("n1")
	produce := func(topic string, values [][]byte, options ...kgo.Opt) {
		t.Helper()
		cl, err := newFranz(brokers, append(options, kgo.ProducerBatchCompression(kgo.ZstdCompression()))...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		var records []*kgo.Record
		for _, value := range values {
			records = append(records, &kgo.Record{Topic: topic, Value: value})
		}
		if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	partition := func(topic string) (first, next, size int) {
		t.Helper()
		fmt.Sscan(c.run("get", "topic", topic, "-o", "jsonpath={.status.partitions[0].first} {.status.partitions[0].next} {.status.partitions[0].bytes}"), &first, &next, &size)
		return first, next, size
	}
	restore := func(topic string) (warnings string) {
		t.Helper()
		c.run("backup", topic+".saved", topic)
		c.run("delete", "topic", topic, "--allow-data-loss")
		if out, err := exec.Command("tar", "-C", c.dir, "-czf", c.dir+"/"+topic+".tar.gz", topic+".saved").CombinedOutput(); err != nil {
			t.Fatalf("tar: %v\n%s", err, out)
		}
		_, warnings, err := c.try("restore", topic+".tar.gz")
		if err != nil {
			t.Fatalf("restore %s: %v\n%s", topic, err, warnings)
		}
		return warnings
	}

	c.run("create", "topic", "lines", "--retention-bytes", "2000000")
	var lines [][]byte
	for i := range 40_000 {
		lines = append(lines, fmt.Appendf(nil, `{"order":%8d,"customer":"c-%04d","status":"paid","currency":"EUR","amount":1999}`, i, i%977))
	}
	produce("lines", lines)
	c.run("reset", "group", "billing/eu", "--topic", "lines/0", "--to", "1200")
	history := c.run("history", "lines", "-o", "json")
	_, _, before := partition("lines")
	if warnings := restore("lines"); strings.Contains(warnings, "Warning") {
		t.Error(warnings)
	}
	if first, next, size := partition("lines"); first != 0 || next != len(lines) || size > before+before/5 {
		t.Errorf("restored offsets %d to %d with %d bytes, want 0 to %d with about %d", first, next, size, len(lines), before)
	}
	if c.run("history", "lines", "-o", "json") != history {
		t.Error("the restored messages differ")
	}
	if got := c.run("get", "group", "billing%2Feu", "-o", "jsonpath={.status.partitions[0].committed}"); strings.TrimSpace(got) != "1200" {
		t.Errorf("the group's offset is %q, want 1200", got)
	}

	c.run("create", "topic", "large")
	produce("large", [][]byte{bytes.Repeat([]byte("x"), 19_000_000)}, kgo.ProducerBatchMaxBytes(32<<20))
	_, _, before = partition("large")
	restore("large")
	if _, next, size := partition("large"); next != 1 || size < before || size > before+100 {
		t.Errorf("restored %d large records with %d bytes, want 1 with about %d", next, size, before)
	}

	// This topic is at its limit, and its group is behind its first message.
	c.run("create", "topic", "full", "--retention-bytes", "3000")
	c.run("reset", "group", "late", "--topic", "full/0", "--to", "0")
	for range 30 {
		produce("full", [][]byte{[]byte("x")})
	}
	var first int
	eventually(t, time.Minute, "retention", func() error {
		var size int
		if first, _, size = partition("full"); size > 3000+3000/16 {
			return fmt.Errorf("the topic has %d bytes", size)
		}
		return nil
	})
	if warnings := restore("full"); !strings.Contains(warnings, "retention.bytes of topic full is raised from 3000 to ") {
		t.Errorf("no warning about retention.bytes: %q", warnings)
	}
	got := c.run("get", "topic", "full", "-o", "jsonpath={.spec.retention.bytes}")
	if now, next, size := partition("full"); now != first || next != 30 || strings.TrimSpace(got) != strconv.Itoa(size) {
		t.Errorf("restored offsets %d to %d with %d bytes and a limit of %s, want %d to 30", now, next, size, got, first)
	}
	if got := c.run("get", "group", "late", "-o", "jsonpath={.status.partitions[0].committed}"); strings.TrimSpace(got) != strconv.Itoa(first) {
		t.Errorf("the late group's offset is %q, want %d", got, first)
	}
}
