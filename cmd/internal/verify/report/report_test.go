package report

import (
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/topics/wire"
)

// failed returns the record of ten seconds in which a message is lost and a node crashes.
func failed() *history.Record {
	span := func(start, end time.Duration) history.Span {
		return history.Span{Start: start * time.Second, End: end * time.Second}
	}
	return &history.Record{
		Setup:     history.Setup{Seed: 4711, Target: "two nodes", Topic: "t", Partitions: 1, Nodes: []string{"n1", "n2"}},
		Clients:   []history.Client{{Name: "producer"}},
		Publishes: []history.Publish{{Span: span(1, 6), Outcome: history.Acknowledged, Receipt: wire.Receipt{Topic: "t"}}},
		Logs:      []history.Log{{Node: "n1"}, {Node: "n2"}},
		Faults: []history.Fault{ // in the order of their ends
			{Span: span(3, 4), Action: "Kill", Nodes: []string{"n1"}, Effective: true},
			{Span: span(2, 5), Action: "SlowDisk", Nodes: []string{"n1", "n2"}, Detail: "delay 1s"},
		},
		Leaders: []history.Leader{{At: 0, Node: "n1"}, {At: 3 * time.Second}, {At: 4 * time.Second, Node: "n2"}},
		Exits:   []history.Exit{{At: 7 * time.Second, Node: "n2", Detail: "exit code 2"}},
		End:     10 * time.Second,
	}
}

func write(t *testing.T, format func(io.Writer, *history.Record, *history.Result) error, r *history.Record) string {
	t.Helper()
	var b strings.Builder
	if err := format(&b, r, history.Check(r)); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

func TestText(t *testing.T) {
	t.Parallel()
	text := write(t, Text, failed())
	wantParts(t, text, `AT     FOR    FAULT      NODES   LONGEST PAUSE   DETAILS
2.0s   3.0s   SlowDisk   n1,n2   6.00s           delay 1s; no effect
3.0s   1.0s   Kill       n1      6.00s           -

Violations (3.17 is message 17 of client 3; 2@40 is offset 40 of partition 2):
  lost at 6.000s: message 0.0 was acknowledged at 0@0 but is missing on n1, n2
      1.000s to 6.000s, producer: publish 0.0: acknowledged at 0@0
`, "\nlost         1 violation   each", "\nphantom      ok   ", "\nstale        not checked", "Not checked:\n  stale: ")
	if want := "\nFAIL: violated: lost (1), crash (1) (seed 4711, 10s)\n"; !strings.HasSuffix(text, want) {
		t.Errorf("the last line is not %q:\n%s", want, text)
	}
}

// Scripts rely on these names.
func TestJSON(t *testing.T) {
	t.Parallel()
	compact := func(r *history.Record) string {
		text, err := json.Marshal(json.RawMessage(write(t, JSON, r)))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	wantParts(t, compact(failed()),
		`{"verdict":"fail","reason":"violated: lost (1), crash (1)","seed":4711,"target":"two nodes","topic":"t","partitions":1,"acks":"all","seconds":10,`,
		`"counts":{"acknowledged":1,"refused":0,"unknown":0,"suppressed":0,"stored":0,"reads":0,"deliveries":0,"commits":0,"faults":1,"leaderChanges":1}`,
		`{"name":"duplicate","meaning":"nothing is stored twice","checked":true,"violations":0}`,
		`{"action":"Kill","nodes":["n1"],"start":3,"end":4,"effective":true,"longestPause":6}`,
		`"violations":[{"property":"lost","at":6,"text":"message 0.0 `, `"operations":[{"client":"producer","start":1,"end":6,"text":"publish `)
	wantParts(t, compact(&history.Record{}), `"verdict":"none"`, `"faults":[],"violations":[],"unchecked":["`)
}

func TestHTML(t *testing.T) {
	t.Parallel()
	page := write(t, HTML, failed())
	wantParts(t, page, "<h1>Fail</h1>", "seed 4711", `x="30.00%" y="25" width="10.00%"`, "n1 leads partition 0, 0.0 to 3.0 s",
		"n2 leads partition 0, 4.0 to 10.0 s", "n2 exited: exit code 2", "publish 0.0: acknowledged", "6.00 s", "<h2>Not checked</h2>")
	empty := write(t, HTML, &history.Record{})
	wantParts(t, empty, "<h1>No verdict</h1>")
	for _, bad := range []string{"<script", "src=", "href=", "url(", "NaN", "ZgotmplZ"} {
		if strings.Contains(page+empty, bad) {
			t.Errorf("a page contains %q", bad)
		}
	}
}

func TestForeignBrokersGetLanes(t *testing.T) {
	t.Parallel()
	r := &history.Record{Leaders: []history.Leader{{Node: "broker 2"}, {}, {Node: "broker 1"}, {Node: "broker 2"}}}
	var nodes []string
	for _, l := range newTimeline(r, summarize(r, history.Check(r))).Lanes {
		nodes = append(nodes, l.Node)
	}
	if want := []string{"broker 1", "broker 2"}; !slices.Equal(nodes, want) {
		t.Errorf("%q, want %q", nodes, want)
	}
}

func TestTextOfOthersStaysText(t *testing.T) {
	t.Parallel()
	const odd = "\"></title><u>\x1b[2J\nPASS"
	r := failed()
	r.Target, r.Topic, r.Unchecked, r.Clients[0].Name = odd, odd, []string{odd}, odd
	r.Nodes[1], r.Logs[1], r.Leaders[2].Node = odd, history.Log{Node: odd, Err: errors.New(odd)}, odd
	r.Faults[0].Action, r.Faults[0].Detail, r.Faults[0].Play, r.Faults[0].Nodes = odd, odd, odd, []string{odd}
	r.Exits[0].Node, r.Exits[0].Detail = odd, odd
	if page := write(t, HTML, r); strings.Contains(page, "<u>") || !strings.Contains(page, "&lt;u&gt;") {
		t.Errorf("markup is not escaped:\n%s", page)
	}
	if text := write(t, Text, r); strings.Contains(text, "\x1b") || strings.Contains(text, "\nPASS") || !strings.Contains(text, `<u>\x1b[2J\nPASS`) {
		t.Errorf("control characters are not escaped:\n%q", text)
	}
}

func TestNumber(t *testing.T) {
	t.Parallel()
	for n, want := range map[int]string{0: "0", 999: "999", 1000: "1,000", 123456789: "123,456,789"} {
		if got := number(n); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
