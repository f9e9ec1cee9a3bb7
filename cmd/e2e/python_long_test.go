//go:build long

package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Quix Streams and Faust restore their state from a changelog that compaction has removed records
// from. Both applications read the topic commands: "add" counts the record's key, and "forget"
// deletes its count. They write each new count to the topic counts. WIBER_PYTHON is a Python that
// has testdata/python/requirements.txt.
func TestPythonStreamProcessors(t *testing.T) {
	if os.Getenv("WIBER_PYTHON") == "" {
		t.Fatal(`WIBER_PYTHON is not set; run this test with "make test-python"`)
	}
	for _, app := range []struct {
		name, changelog, ready string
		args                   []string
	}{
		{"quix", "changelog__quix--commands--default", "now processing incoming messages", nil},
		{"faust", "faust-counts-changelog", "Worker ready", []string{"worker", "--without-web", "--loglevel=info"}},
	} {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			nodes := newCluster(t, manifest{})
			nodes.start()
			c := counter{nodes.forKafka(t, nil), app.changelog}
			c.ctx = t.Context()
			c.createTopic("commands", 2)
			c.createTopic("counts", 1)

			stop := c.startPython(app.name+"_counter.py", app.args, app.ready)
			c.send("add", map[string]string{"once": "1", "often": "1", "deleted": "1"})
			c.send("add", map[string]string{"often": "2", "deleted": "2"})
			c.send("forget", map[string]string{"deleted": "0"})
			c.send("add", map[string]string{"often": "3"})
			stop()

			// By default, a pass is due after an hour or 8 MiB.
			_, err := c.admin.AlterTopicConfigs(c.ctx, []kadm.AlterConfig{{Name: "max.compaction.lag.ms", Value: new("1000")}}, c.changelog)
			c.check(err)
			eventually(t, time.Minute, "the changelog has one record for each key", func() error {
				if records := c.readAll(c.changelog); len(records) != 3 {
					return fmt.Errorf("it has %d records", len(records))
				}
				return nil
			})

			stop = c.startPython(app.name+"_counter.py", app.args, app.ready)
			c.send("add", map[string]string{"once": "2", "often": "4", "deleted": "1"})
			stop()
		})
	}
}

// counter is a cluster with one of the applications.
type counter struct {
	*kafkaCluster
	changelog string
}

// startPython starts an application in an empty folder, and waits until it has printed ready, because
// Faust may skip or repeat records that it fetches while its recovery ends. The result stops the
// application, and waits for its exit.
func (c counter) startPython(script string, args []string, ready string) (stop func()) {
	script, err := filepath.Abs(filepath.Join("testdata", "python", script))
	c.check(err)
	ctx, cancel := context.WithCancel(c.ctx)
	log, err := os.Create(filepath.Join(c.t.TempDir(), "log"))
	c.check(err)
	defer log.Close()
	printed := func() string {
		text, _ := os.ReadFile(log.Name())
		return string(text)
	}
	cmd := exec.CommandContext(ctx, os.Getenv("WIBER_PYTHON"), append([]string{script}, args...)...)
	cmd.Dir, cmd.Env = c.t.TempDir(), append(os.Environ(), "BROKERS="+c.brokers)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = log, log, time.Minute
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	c.check(cmd.Start())
	stop = func() {
		cancel()
		cmd.Wait()
	}
	c.t.Cleanup(func() {
		if stop(); c.t.Failed() {
			c.t.Logf("%s printed:\n%s", script, printed())
		}
	})
	eventually(c.t, time.Minute, "the application has started", func() error {
		if !strings.Contains(printed(), ready) {
			return fmt.Errorf("it has not printed %q", ready)
		}
		return nil
	})
	return stop
}

// send sends the command for each key of want. It waits until the application has written these
// counts, and a record for each of them to its changelog.
func (c counter) send(command string, want map[string]string) {
	c.t.Helper()
	logged := c.end(c.changelog) + int64(len(want))
	for key := range want {
		c.check(c.franz.ProduceSync(c.ctx, &kgo.Record{Topic: "commands", Key: []byte(key), Value: []byte(command)}).FirstErr())
	}
	eventually(c.t, time.Minute, "the application has counted", func() error {
		got := map[string]string{}
		for _, r := range c.readAll("counts") {
			if _, ok := want[string(r.Key)]; ok {
				got[string(r.Key)] = string(r.Value)
			}
		}
		if end := c.end(c.changelog); end < logged || !maps.Equal(got, want) {
			return fmt.Errorf("the counts are %v, want %v; the changelog has %d offsets, want %d", got, want, end, logged)
		}
		return nil
	})
}

// end returns the sum of a topic's end offsets, or 0 if the topic does not exist.
func (c counter) end(topic string) (sum int64) {
	ends, _ := c.admin.ListEndOffsets(c.ctx, topic)
	ends.Each(func(o kadm.ListedOffset) { sum += max(o.Offset, 0) })
	return sum
}

// readAll reads a topic to its end. Unlike read, it does not need the number of records.
func (c counter) readAll(topic string) (records []*kgo.Record) {
	c.t.Helper()
	cl := c.newFranz(kgo.ConsumeTopics(topic))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.ctx, time.Minute*busy)
	defer cancel()
	next := map[int32]int64{}
	for left := c.end(topic); left > 0; {
		fetches := cl.PollFetches(ctx)
		c.check(fetches.Err())
		for _, r := range fetches.Records() {
			left -= r.Offset + 1 - next[r.Partition]
			next[r.Partition] = r.Offset + 1
			records = append(records, r)
		}
	}
	return records
}
