package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/wibertest"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backup"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// inProcess runs commands against a cluster in this process, as with --nodes.
type inProcess struct {
	*wibertest.Cluster
	t *testing.T
}

func startInProcess(t *testing.T, o wibertest.Options) inProcess {
	return inProcess{wibertest.Start(t, o), t}
}

// run calls a command, and returns its standard output and its standard error.
func (c inProcess) run(stdin []byte, command func(context.Context, *app) error) (stdout, stderr string, err error) {
	var out, notes bytes.Buffer
	clock := timesvc.NewSystem(timesvc.Skew{})
	a := &app{stdin: bytes.NewReader(stdin), stdout: newOutput(&out, clock), stderr: &notes, clock: clock}
	a.settings = config.New(map[string]string{config.Nodes: strings.Join(c.Addresses(), ",")})
	transport := a.newTransport()
	defer (&http.Client{Transport: transport}).CloseIdleConnections()
	a.http = &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		// --nodes assumes a fixed distance between the ports of a node.
		node := slices.IndexFunc(c.Addresses(), func(address string) bool { return strconv.Itoa(nodeAt(address).HTTPPort) == r.URL.Port() })
		to, _ := url.Parse(c.URLs()[node])
		r = r.Clone(r.Context())
		r.URL.Host, r.Host = to.Host, to.Host
		return transport.RoundTrip(r)
	})}
	err = cmp.Or(command(c.t.Context(), a), a.stdout.close())
	return out.String(), notes.String(), err
}

func (c inProcess) must(stdin []byte, command func(context.Context, *app) error) string {
	c.t.Helper()
	stdout, stderr, err := c.run(stdin, command)
	if err != nil {
		c.t.Fatalf("%v\n%s", err, stderr)
	}
	return stdout
}

func (c inProcess) backup() []byte {
	c.t.Helper()
	return []byte(c.must(nil, func(ctx context.Context, a *app) error { return a.backup(ctx, "-", "", nil) }))
}

func restoreStdin(ctx context.Context, a *app) error { return a.restore(ctx, "-", nil, "none") }

// history returns what history prints about the topic a, including its notes and its error.
func (c inProcess) history(node, format string, o client.HistoryOptions) string {
	stdout, stderr, err := c.run(nil, func(ctx context.Context, a *app) error {
		a.output, o.Read = format, wire.ReadLinearizable
		return a.history(ctx, "a", node, o, nil)
	})
	if err != nil {
		return err.Error()
	}
	return stdout + stderr
}

// await waits until the values of the topic a on a node are one of those wanted.
func (c inProcess) await(node string, want ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	var got string
	if until(ctx, timesvc.NewSystem(timesvc.Skew{}), func() bool {
		got = strings.ReplaceAll(c.history(node, "value", client.HistoryOptions{}), "\n", ",")
		return slices.Contains(want, got)
	}) != nil {
		c.t.Fatalf("%s has the values %s, want %s", node, got, want)
	}
}

// produce publishes one batch to the topic a. Its records are written as key=value, or only as a key
// for a tombstone. Their keys are long, so that compression is worthwhile.
func (c inProcess) produce(codec kgo.CompressionCodec, records ...string) {
	c.t.Helper()
	k, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers()...), kgo.DefaultProduceTopic("a"), kgo.ManualFlushing(), kgo.ProducerBatchCompression(codec))
	if err != nil {
		c.t.Fatal(err)
	}
	defer k.Close()
	first := kgo.AbortingFirstErrPromise(k)
	for _, text := range records {
		key, value, hasValue := strings.Cut(text, "=")
		r := &kgo.Record{Key: bytes.Repeat([]byte(key), 100)}
		if hasValue {
			r.Value = []byte(value)
		}
		k.Produce(c.t.Context(), r, first.Promise())
	}
	if err := cmp.Or(k.Flush(c.t.Context()), first.Err()); err != nil {
		c.t.Fatal(err)
	}
}

// compact gives the topic a the policy Compact, with a pass as soon as possible.
func (c inProcess) compact(keepTombstones time.Duration) {
	c.t.Helper()
	topic := v1alpha1.NewTopic()
	topic.Name = "a"
	topic.Spec.Compaction = v1alpha1.Compaction{Policy: v1alpha1.Compact, MaxLag: v1alpha1.Duration(time.Millisecond), KeepTombstones: v1alpha1.Duration(keepTombstones)}
	c.must(nil, func(ctx context.Context, a *app) error {
		store, err := a.topicStore(ctx)
		if err != nil {
			return err
		}
		return store.put(ctx, topic, false)
	})
}

func TestCompactedTopicIsRestored(t *testing.T) {
	t.Parallel()
	old := startInProcess(t, wibertest.Options{Topics: map[string]int{"a": 1}})
	old.produce(kgo.NoCompression(), "p=0", "q=1")
	old.produce(kgo.GzipCompression(), "p=2", "r=3", "q=4", "s=5", "t=6")
	old.produce(kgo.NoCompression(), "p=7", "q=8", "t")
	old.produce(kgo.NoCompression(), "q=10")
	old.compact(time.Hour)
	old.await("n1", "3,5,7,,10,")
	stream := old.backup()
	if got, want := offsetsOf(t, stream), "gap(3) 3 gap(1) 5 gap(1) 7 gap(1) 9 10"; got != want {
		t.Errorf("the backup has %s, want %s", got, want)
	}

	restored := startInProcess(t, wibertest.Options{})
	if got := restored.must(stream, restoreStdin); !strings.HasPrefix(got, "1 topic with 5 messages restored") {
		t.Errorf("restore printed %s", got)
	}
	all := client.HistoryOptions{From: wire.OffsetPosition(0)}
	if got, want := restored.history("", "", all), old.history("", "", all); got != want || strings.Count(got, "t tombstone | \n") != 1 {
		t.Errorf("restored:\n%s\noriginal:\n%s", got, want)
	}
	for offset, want := range map[uint64]string{4: "a@4 was compacted", 11: "RANGE"} {
		if got := restored.history("", "", client.HistoryOptions{From: wire.OffsetPosition(offset), Until: wire.OffsetPosition(offset + 1)}); !strings.HasPrefix(got, want) {
			t.Errorf("history a@%d printed %s", offset, got)
		}
	}
	if _, _, err := restored.run(nil, func(ctx context.Context, a *app) error {
		return a.history(ctx, "a/0", "", client.HistoryOptions{From: wire.OffsetPosition(4), Until: wire.OffsetPosition(5)}, nil)
	}); err == nil {
		t.Error("history of a compacted offset succeeds")
	}
	restored.produce(kgo.NoCompression(), "r=11") // the policy is restored too
	restored.await("n1", "5,7,,10,11,")
}

func TestRestoreKeepsMessagesBeforeAGap(t *testing.T) {
	t.Parallel()
	const far = 5 * wire.MaxGap // more than one request, and more than one row of the index
	topic := v1alpha1.NewTopic()
	topic.Name = "a"
	var stream bytes.Buffer
	w, err := backup.NewWriter(&stream, &backup.Info{ID: "x", Batches: true, Topics: []backup.Topic{{Object: *topic, Next: []uint64{far + 10}, Gaps: true}}})
	if err != nil {
		t.Fatal(err)
	}
	add := func(offset uint64) error {
		return w.Add(&wire.Message{Topic: "a", Offset: offset, Stamp: wire.Stamp{TS: 1e15 + offset}, ID: fmt.Append(nil, offset), Value: []byte("v")})
	}
	err = errors.Join(add(0), w.Expired("a", 0, 2), add(4), add(7), add(far), w.Reached("a", 0, far+10))
	if _, closed := w.Close(); err != nil || closed != nil {
		t.Fatal(err, closed)
	}
	want := fmt.Sprintf("gap(2) 4 gap(2) 7 gap(%d) %d gap(9)", far-8, far)

	for _, messages := range []int{2, 4} { // before the restore is interrupted
		c := startInProcess(t, wibertest.Options{})
		_, _, err := c.run(stream.Bytes(), func(ctx context.Context, a *app) error {
			r, err := a.openBackup("-")
			if err != nil {
				return err
			}
			_, err = a.restoreTopics(ctx, r.Info(), r.Info().Topics, func(yield func(*wire.Message, error) bool) {
				for m, err := range r.All {
					if messages--; messages < 0 {
						err = errInterrupted
					}
					if !yield(m, err) {
						return
					}
				}
			}, "none")
			return err
		})
		if !errors.Is(err, errInterrupted) {
			t.Fatalf("the first restore: %v", err)
		}
		c.must(stream.Bytes(), restoreStdin)
		if got := offsetsOf(t, c.backup()); got != want {
			t.Errorf("the restored topic has %s, want %s", got, want)
		}
	}
}

func TestNodeThatMissedATombstoneHasNoDeletedKey(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for two passes")
	}
	t.Parallel()
	c := startInProcess(t, wibertest.Options{Nodes: 3, Topics: map[string]int{"a": 1}})
	c.produce(kgo.NoCompression(), "p=deleted", "q=1")
	c.await("n3", "deleted,1,")
	heal := c.Inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, Nodes: []string{"n3"}})
	c.produce(kgo.NoCompression(), "p")
	c.produce(kgo.NoCompression(), "r=2")
	c.compact(time.Millisecond)
	c.await("n1", "1,,2,", "1,2,")
	c.produce(kgo.NoCompression(), "s=3")
	c.await("n1", "1,2,3,")
	heal()
	c.await("n3", "1,2,3,")
}
