package member

import (
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/server"
)

func TestWorkLine(t *testing.T) {
	ms := time.Millisecond
	for _, tc := range []struct {
		name string
		now  sample
		want string
	}{
		{"nothing", sample{}, ""},
		{"clients that do nothing", sample{work: server.Work{Clients: 3, Subscriptions: 2}}, ""},
		{"syncs without messages", sample{syncs: durations(20, ms)}, ""},
		{"its clients publish", sample{work: server.Work{Published: durations(3120, 2*ms), Clients: 4}, stored: 3125, syncs: durations(900, ms/5)},
			"3,120 messages in, 4 clients, p99 2.2 ms, fsync 0.2 ms"},
		{"over HTTP only", sample{work: server.Work{Published: durations(1, 2*ms)}, stored: 1, syncs: durations(1, ms/5)},
			"1 message in, p99 2.2 ms, fsync 0.2 ms"},
		{"replication only", sample{stored: 1_234_567, work: server.Work{Clients: 1}, syncs: durations(900, 30*ms)}, "1,234,567 messages stored, fsync 33 ms"},
		{"some of the messages are of other nodes' clients", sample{work: server.Work{Published: durations(1000, 2*ms), Clients: 4}, stored: 3000, syncs: durations(900, ms/5)},
			"1,000 in, 3,000 stored, 4 clients, p99 2.2 ms, fsync 0.2 ms"},
		{"a reader", sample{work: server.Work{Sent: 512, Clients: 1}}, "512 messages out, 1 client"},
		{"no majority", sample{work: server.Work{Failed: 7, Clients: 2}}, "7 messages failed, 2 clients"},
	} {
		if got := tc.now.describe(sample{}); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
		if got := tc.now.describe(tc.now); got != "" {
			t.Errorf("%s, and nothing since: %q", tc.name, got)
		}
	}
}

func TestDurationsInWords(t *testing.T) {
	for d, want := range map[time.Duration]string{
		40 * time.Microsecond: "0.04 ms", 220 * time.Microsecond: "0.2 ms", 2100 * time.Microsecond: "2.1 ms",
		47 * time.Millisecond: "47 ms", 1230 * time.Millisecond: "1.2 s",
	} {
		if got := inWords(d); got != want {
			t.Errorf("%v: %q, want %q", d, got, want)
		}
	}
}

// output collects the log of a node.
type output struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *output) has(what string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.Contains(o.text.String(), what)
}

// stored adds up the numbers in all lines of the output that say "N messages stored".
func (o *output) stored(t *testing.T) (all int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, m := range regexp.MustCompile(`"([0-9,]+) messages? stored`).FindAllStringSubmatch(o.text.String(), -1) {
		n, err := strconv.Atoi(strings.ReplaceAll(m[1], ",", ""))
		if err != nil {
			t.Fatal(err)
		}
		all += n
	}
	return all
}

// Each node must log the work that it has done: n1 has a publisher, n2 has a subscriber, and n3 has
// no clients, so it only stores messages. After n3 restarts, the messages that it replays from its
// log must not be counted as stored.
func TestNodesLogTheirWork(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	outputs, nodes := map[string]*output{}, map[string]*testNode{}
	run := func(id string) {
		outputs[id] = new(output)
		nodes[id] = startNodeWith(t, c, id, func(o *Options) {
			o.sampleEvery, o.Logger = 20*time.Millisecond, slog.New(slog.NewTextHandler(outputs[id], nil))
		})
	}
	for _, s := range c.Spec.Nodes {
		run(s.ID)
	}
	publisher, reader := dialNode(t, c, "n1"), dialNode(t, c, "n2")
	message := 0
	publish := func() {
		message++
		if got := publisher.ask("PUB orders message %d", message); !strings.HasPrefix(got, "+ACK ") {
			t.Fatal(got)
		}
	}
	publish()
	if got := reader.ask("SUB orders s1 from=earliest"); got != "+SUB s1" {
		t.Fatal(got)
	}
	eventually(t, 10*time.Second, func() bool {
		publish()
		return outputs["n1"].has(" in, 1 client, p99 ") && outputs["n2"].has(" out, 1 client") && outputs["n3"].has(" stored, fsync ")
	})
	if outputs["n3"].has("client") {
		t.Error("n3 has no clients, and its log says otherwise")
	}
	readAt(t, c, "n3", "orders") // otherwise n3 may store earlier messages after its restart
	if err := nodes["n3"].end(t); err != nil {
		t.Fatal(err)
	}
	run("n3")
	before := message
	eventually(t, 10*time.Second, func() bool {
		publish()
		return outputs["n3"].has(" stored, fsync ")
	})
	if stored := outputs["n3"].stored(t); stored > message-before {
		t.Errorf("n3 says that it stored %d messages after its restart; %d were published", stored, message-before)
	}
	for _, n := range nodes {
		n.stop()
	}
	for id, n := range nodes {
		if err := <-n.done; err != nil {
			t.Errorf("%s: %v", id, err)
		}
	}
}
