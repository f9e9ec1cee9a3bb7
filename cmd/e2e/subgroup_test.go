package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// subscriber is a running "wiberctl sub --group" command whose output goes to the file at path.
type subscriber struct {
	*exec.Cmd
	path string
}

func (c *cluster) subscriber(t *testing.T) *subscriber {
	s := &subscriber{c.command("sub", "jobs", "--group", "workers", "-o", "value"), filepath.Join(t.TempDir(), "output")}
	f, err := os.Create(s.path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	s.Stdout, s.Stderr = f, f
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.end(syscall.SIGKILL) })
	return s
}

func (s *subscriber) end(sig syscall.Signal) error {
	_ = s.Process.Signal(sig)
	return s.Wait()
}

// output returns the messages that the subscriber has printed, and the partitions that it last
// reported to be reading.
func (s *subscriber) output() (messages []string, reading string) {
	text, _ := os.ReadFile(s.path)
	for line := range strings.Lines(string(text)) {
		if list, ok := strings.CutPrefix(line, "group workers: reading "); ok {
			reading = strings.TrimSpace(list)
		} else if strings.HasPrefix(line, "job") {
			messages = append(messages, line)
		}
	}
	return messages, reading
}

func TestTwoTerminalsShareATopic(t *testing.T) {
	t.Parallel()
	c := startScratch(t, 3)
	c.run("create", "topic", "jobs", "--partitions", "2")
	published := 0
	// publish sends a message to each of the two partitions, and waits until the consumer group has
	// committed the offsets of both messages.
	publish := func() {
		for p := range 2 {
			published++
			c.run("pub", fmt.Sprint("jobs/", p), fmt.Sprint("job", published))
		}
		eventually(t, time.Minute, "the group has committed", func() error {
			if got := c.run("get", "group/workers", "-o", "jsonpath={.status.partitions[*].committed}"); got != fmt.Sprint(published/2, published/2) {
				return fmt.Errorf("the offsets are %q", got)
			}
			return nil
		})
	}
	share := func(a, b *subscriber) {
		eventually(t, time.Minute, "each has one partition", func() error {
			_, x := a.output()
			if _, y := b.output(); x+y != "jobs/0jobs/1" && y+x != "jobs/0jobs/1" {
				return fmt.Errorf("they read %q and %q", x, y)
			}
			return nil
		})
	}

	first, second := c.subscriber(t), c.subscriber(t)
	share(first, second)
	publish()
	if err := first.end(syscall.SIGINT); err != nil {
		t.Errorf("after Ctrl-C: %v", err)
	}
	publish()
	third := c.subscriber(t)
	share(second, third)
	_ = second.end(syscall.SIGKILL)
	publish()

	seen := map[string]int{}
	for _, s := range []*subscriber{first, second, third} {
		messages, _ := s.output()
		for _, m := range messages {
			seen[m]++
		}
	}
	for i := range published {
		if n := seen[fmt.Sprintf("job%d\n", i+1)]; n != 1 {
			t.Errorf("job %d was printed %d times", i+1, n)
		}
	}
}
