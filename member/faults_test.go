package member

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/embedded"
	"github.com/wiber/wiber/member/internal/fault"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/nodestatus"
)

// untilHealed is a delay that no test waits for.
const untilHealed = v1alpha1.MaxFaultDuration

// faulty is a cluster with one shard and the topic "orders", which has one message. Its faults have no
// lease, so a stalled test does not end them.
type faulty struct {
	*v1alpha1.Cluster
	t         *testing.T
	tables    map[string]*fault.Table
	processes map[string]*embedded.Node
}

func startFaulty(t *testing.T, nodes int) *faulty {
	parallel(t)
	c := &faulty{testCluster(t, nodes), t, map[string]*fault.Table{}, map[string]*embedded.Node{}}
	c.Spec.Shards = 1
	for _, s := range c.Spec.Nodes {
		c.start(s.ID)
	}
	v := dialNode(t, c.Cluster, "n1")
	eventually(t, 20*time.Second, func() bool { return strings.HasPrefix(v.ask("PUBN orders 1 id=first\nx"), "+ACK") })
	return c
}

func (c *faulty) start(id string) {
	o := Options{Node: id, Cluster: c.Cluster, Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: slog.New(slog.NewTextHandler(testWriter{c.t}, nil)), Key: testKey}
	process, done := embedded.New(), make(chan struct{})
	process.Faults = fault.NewTable(o.Clock, o.Logger)
	c.tables[id], c.processes[id] = process.Faults, process
	go func() { _ = Run(process.Context(), o); close(done) }()
	c.t.Cleanup(func() { process.Kill(); <-done; process.Faults.Close() })
}

func (c *faulty) inject(s v1alpha1.FaultSpec) (heal func()) {
	parts, _, err := s.PerNode(nodeIDs(c.Cluster, true), "")
	must(c.t, err)
	var heals []func()
	for id, part := range parts {
		heals = append(heals, c.tables[id].Add("test", part))
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}

// next returns the end of the topic on n1. It uses no client port.
func (c *faulty) next() uint64 {
	eventually(c.t, 10*time.Second, func() bool { return c.processes["n1"].Backend() != nil })
	b := c.processes["n1"].Backend()
	topic, _ := b.Topic("orders")
	_, next, err := b.Bounds(topic.Stream(0))
	must(c.t, err)
	return next
}

func (c *faulty) awaitNext(want uint64) {
	c.t.Helper()
	eventually(c.t, 10*time.Second, func() bool { return c.next() == want })
}

// send opens a connection to a port of n1, and writes a request.
func (c *faulty) send(port int, request []byte) net.Conn {
	conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
	must(c.t, err)
	c.t.Cleanup(func() { conn.Close() })
	_, err = conn.Write(request)
	must(c.t, err)
	return conn
}

// publishers have a function for each protocol that sends a publish to n1.
func (c *faulty) publishers() map[string]func() net.Conn {
	n1 := c.Spec.Nodes[0]
	return map[string]func() net.Conn{
		"text":  func() net.Conn { v := dialNode(c.t, c.Cluster, "n1"); v.say("PUB orders x"); return v.c },
		"Kafka": func() net.Conn { return c.sendKafka(produceOrder(batch.Producer{ID: -1})) },
		"HTTP": func() net.Conn {
			return c.send(n1.HTTPPort, []byte("POST /topics/orders/messages HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx"))
		},
	}
}

func (c *faulty) sendKafka(req kmsg.Request) net.Conn {
	return c.send(c.Spec.Nodes[0].KafkaPort, new(kmsg.RequestFormatter).AppendRequest(nil, req, 1))
}

func produceOrder(p batch.Producer) *kmsg.ProduceRequest {
	b := batch.AppendRecord(nil, &batch.Record{})
	if p.ID >= 0 {
		batch.Batch(b).SetProducer(p)
	}
	return &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 60_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: b}}}}}
}

var fetchOrders = &kmsg.FetchRequest{Version: 4, MaxBytes: 1,
	Topics: []kmsg.FetchRequestTopic{{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{{}}}}}

func commitOrders(offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 7, Group: "g", Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}}
}

// expect checks that a connection gets a "response", is "closed" without one, or stays "silent" for
// a moment.
func expect(t *testing.T, what string, conn net.Conn, want string) {
	t.Helper()
	wait := busy * 20 * time.Second
	if want == "silent" {
		wait = 50 * time.Millisecond
	}
	must(t, conn.SetReadDeadline(time.Now().Add(wait)))
	got := "closed"
	if _, err := conn.Read(make([]byte, 1)); err == nil {
		got = "response"
	} else if os.IsTimeout(err) {
		got = "silent"
	}
	if got != want {
		t.Fatalf("%s: %s, want %s", what, got, want)
	}
}

// askHTTP returns the status and the body of the response.
func askHTTP(t *testing.T, n v1alpha1.NodeSpec, method, path, body string, header ...string) string {
	t.Helper()
	req, _ := http.NewRequest(method, fmt.Sprint("http://127.0.0.1:", n.HTTPPort, path), strings.NewReader(body))
	req.Close = true
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", string(text))
}

func TestPublishTakesEffectBeforeItsResponseIsDroppedOrDelayed(t *testing.T) {
	c := startFaulty(t, 1)
	for name, publish := range c.publishers() {
		next := c.next()
		c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultDropResponse, Topic: "orders", Count: 1})
		expect(t, name+", dropped", publish(), "closed")
		c.awaitNext(next + 1)
		expect(t, name+", after the count", publish(), "response")

		heal := c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultDelayResponse, Delay: untilHealed})
		conn := publish()
		c.awaitNext(next + 3)
		expect(t, name+", delayed", conn, "silent")
		heal()
		expect(t, name+", healed", conn, "response")
	}
}

func TestFaultsOfKafkaRequests(t *testing.T) {
	c := startFaulty(t, 1)
	n1 := c.Spec.Nodes[0]
	codes := map[v1alpha1.FaultRequest]func() int16{
		v1alpha1.RequestProduce: func() int16 {
			return askKafka[*kmsg.ProduceResponse](t, n1, produceOrder(batch.Producer{ID: -1})).Topics[0].Partitions[0].ErrorCode
		},
		v1alpha1.RequestFetch: func() int16 {
			return askKafka[*kmsg.FetchResponse](t, n1, fetchOrders).Topics[0].Partitions[0].ErrorCode
		},
		v1alpha1.RequestOffsetCommit: func() int16 {
			return askKafka[*kmsg.OffsetCommitResponse](t, n1, commitOrders(int64(c.next()))).Topics[0].Partitions[0].ErrorCode
		},
	}
	state := func() string {
		p := askKafka[*kmsg.OffsetFetchResponse](t, n1, &kmsg.OffsetFetchRequest{Version: 5, Group: "g",
			Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}).Topics[0].Partitions[0]
		return fmt.Sprint("next ", c.next(), ", committed ", p.Offset)
	}
	for _, code := range codes {
		eventually(t, 10*time.Second, func() bool { return code() == 0 })
	}
	c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKafkaError, Topic: "other", Error: "CORRUPT_MESSAGE"})
	for request, code := range codes {
		codes[v1alpha1.RequestProduce]() // so that a commit would change the offset
		before := state()
		heal := c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKafkaError, Request: request, Error: "POLICY_VIOLATION"})
		if got := code(); got != 44 || state() != before {
			t.Errorf("%s: code %d, and %s after %s", request, got, state(), before)
		}
		if heal(); code() != 0 {
			t.Errorf("%s fails after the fault", request)
		}
	}
	for request, req := range map[v1alpha1.FaultRequest]kmsg.Request{v1alpha1.RequestFetch: fetchOrders, v1alpha1.RequestOffsetCommit: commitOrders(77)} {
		heal := c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultDropResponse, Request: request})
		expect(t, string(request), c.sendKafka(req), "closed")
		heal()
	}
	if got := state(); !strings.HasSuffix(got, "committed 77") {
		t.Errorf("after a commit whose response was dropped: %s", got)
	}

	// The second batch of a new producer must not overtake the refused first one.
	next := c.next()
	c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultKafkaError, Error: "NOT_ENOUGH_REPLICAS", Count: 1})
	conn := c.sendKafka(produceOrder(batch.Producer{ID: 7}))
	_, err := conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, produceOrder(batch.Producer{ID: 7, Sequence: 1}), 2))
	must(t, err)
	for range 2 {
		var size uint32
		must(t, binary.Read(conn, binary.BigEndian, &size))
		_, err := io.CopyN(io.Discard, conn, int64(size))
		must(t, err)
	}
	if c.next() != next {
		t.Errorf("%d batches were stored", c.next()-next)
	}
}

func TestPausedNodeServesOnlyItsStatus(t *testing.T) {
	c := startFaulty(t, 1)
	n1, open := c.Spec.Nodes[0], dialNode(t, c.Cluster, "n1")
	heal := c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultPause, Nodes: []string{"n1"}})
	open.say("PUB orders x")
	conns := map[string]net.Conn{"text": open.c, "greeting": c.send(n1.Port, nil), "Kafka": c.publishers()["Kafka"](), "HTTP": c.publishers()["HTTP"]()}
	for path, want := range map[string]string{"/healthz": "200", "/v1/status": "200", "/metrics": "200", "/readyz": "paused by a fault"} {
		if got := askHTTP(t, n1, "GET", path, ""); !strings.Contains(got, want) {
			t.Errorf("%s: %s", path, got)
		}
	}
	for name, conn := range conns {
		expect(t, name, conn, "silent")
	}
	c.awaitNext(1)
	heal()
	for name, conn := range conns {
		expect(t, name, conn, "response")
	}
	c.awaitNext(4)
	c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultPause, Nodes: []string{"n1"}}) // the cleanup kills a paused node
}

func TestSlowDiskHoldsAWriteBeforeTheFile(t *testing.T) {
	c := startFaulty(t, 1)
	slow := v1alpha1.FaultSpec{Action: v1alpha1.FaultSlowDisk, Nodes: []string{"n1"}, Delay: untilHealed}
	heal, conn := c.inject(slow), c.publishers()["text"]()
	expect(t, "slow", conn, "silent")
	heal()
	expect(t, "healed", conn, "response")

	c.inject(slow)
	expect(t, "slow again", c.publishers()["text"](), "silent")
	c.processes["n1"].Kill()
	o := Options{Node: "n1", Cluster: c.Cluster, Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: slog.New(slog.DiscardHandler), Key: testKey}
	eventually(t, 10*time.Second, func() bool { // until the node has released its folder
		_, release, err := open(o)
		if err == nil {
			release()
		}
		return err == nil
	})
	c.start("n1")
	v, ack := dialNode(t, c.Cluster, "n1"), ""
	eventually(t, 20*time.Second, func() bool { ack = v.ask("PUBN orders 1 id=last\nx"); return strings.HasPrefix(ack, "+ACK") })
	if !strings.HasPrefix(ack, "+ACK orders 2 ") {
		t.Errorf("the kill has not lost the waiting write: %s", ack)
	}
}

func TestFullDiskRefusesPublishesUntilItHeals(t *testing.T) {
	c := startFaulty(t, 1)
	v := dialNode(t, c.Cluster, "n1")
	heal := c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultFullDisk, Nodes: []string{"n1"}})
	if got := v.ask("PUB orders x"); !strings.HasPrefix(got, "-ERR") {
		t.Fatalf("the first publish: %s", got)
	}
	eventually(t, 20*time.Second, func() bool { return strings.Contains(v.ask("PUB orders x"), "disk full") })
	heal()
	for _, p := range statusOf(t, c.Cluster, "n1").Problems {
		if p.Reason == v1alpha1.EventDiskFull {
			t.Errorf("after the fault: %s", p.Message)
		}
	}
	eventually(t, 20*time.Second, func() bool { return strings.HasPrefix(v.ask("PUB orders x"), "+ACK") })
}

// One of the pairs leaves the leader with space, so that it proposes the publish.
func TestFullDisksOfAMajorityStopTheNextPublish(t *testing.T) {
	c := startFaulty(t, 3)
	for _, full := range [][]string{{"n1", "n2"}, {"n1", "n3"}, {"n2", "n3"}, {"n1", "n2", "n3"}} {
		heal := c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultFullDisk, Nodes: full})
		conn := c.publishers()["text"]()
		must(t, conn.SetReadDeadline(time.Now().Add(500*time.Millisecond)))
		if got, _ := io.ReadAll(conn); strings.Contains(string(got), "+ACK") {
			t.Errorf("with %v full: %s", full, got)
		}
		heal()
		v := dialNode(t, c.Cluster, "n1")
		eventually(t, 20*time.Second, func() bool { return strings.HasPrefix(v.ask("PUB orders x"), "+ACK") })
	}
}

func TestFaultsOfTheNetwork(t *testing.T) {
	c := startFaulty(t, 3)
	linksUp := func(id string, want int) {
		t.Helper()
		eventually(t, 20*time.Second, func() bool {
			return len(slices.DeleteFunc(statusOf(t, c.Cluster, id).Links, func(l nodestatus.Link) bool { return !l.Up })) == want
		})
	}
	publish := func(id string) (offset uint64) {
		t.Helper()
		v := dialNode(t, c.Cluster, id)
		eventually(t, 20*time.Second, func() bool {
			_, err := fmt.Sscanf(v.ask("PUB orders x"), "+ACK orders %d", &offset)
			return err == nil
		})
		return offset
	}
	heal := c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultDelay, Nodes: []string{"n1"}, Delay: untilHealed})
	conn := c.publishers()["text"]()
	expect(t, "delayed", conn, "silent")
	heal()
	expect(t, "healed", conn, "response")

	linksUp("n1", 2)
	heal = c.inject(v1alpha1.FaultSpec{Action: v1alpha1.FaultPartition, Nodes: []string{"n1"}})
	linksUp("n1", 0)
	linksUp("n2", 1)
	if publish("n2") < c.next() {
		t.Error("a message has crossed the partition")
	}
	heal()
	linksUp("n1", 2)
	publish("n1")
}

func TestStallOfAFaultIsNoHang(t *testing.T) {
	for _, action := range []v1alpha1.FaultAction{v1alpha1.FaultPause, v1alpha1.FaultSlowDisk} {
		synctest.Test(t, func(t *testing.T) {
			o := Options{Cluster: v1alpha1.NewCluster(), Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: slog.New(slog.DiscardHandler)}
			o.Cluster.Spec.AllowFaults = true
			n := &node{o: o, clock: o.Clock, log: o.Logger, faults: newFaults(o)}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			go n.watchLoop(ctx)
			heal := n.faults.table.Add("test", v1alpha1.FaultSpec{Action: action})
			n.watchdog.Loop("a loop", 0).Begin()
			time.Sleep(5 * time.Minute)
			heal()
			if time.Sleep(10 * time.Second); n.watchdog.Hang() != "" {
				t.Errorf("%s: %s", action, n.watchdog.Hang())
			}
			if time.Sleep(time.Minute); n.watchdog.Hang() == "" {
				t.Errorf("%s: a hang after the fault is not reported", action)
			}
		})
	}
}

func TestFaultRoutes(t *testing.T) {
	parallel(t)
	const pause = `{"spec":{"action":"Pause","nodes":["n1"]}}`
	c := testCluster(t, 1)
	c.Spec.Shards = 1
	want := func(got, status, text string) {
		t.Helper()
		if !strings.HasPrefix(got, status) || !strings.Contains(got, text) {
			t.Errorf("got %s, want %s with %s", got, status, text)
		}
	}
	n1, node := c.Spec.Nodes[0], startNode(t, c, "n1")
	dialNode(t, c, "n1").c.Close()
	want(askHTTP(t, n1, "PUT", "/v1/faults/a", pause), "409", "set spec.allowFaults: true")
	want(askHTTP(t, n1, "DELETE", "/v1/faults/a", ""), "409", "set spec.allowFaults: true")
	must(t, node.end(t))

	c.Spec.AllowFaults = true
	node = startNode(t, c, "n1")
	dialNode(t, c, "n1").c.Close()
	for _, method := range []string{"PUT", "DELETE"} {
		want(askHTTP(t, n1, method, "/v1/faults/a", "", "X-Forwarded-For", "192.0.2.1"), "401", "")
	}
	for body, text := range map[string]string{
		`{"spec":{"action":"Kill","nodes":["n1"]}}`:      "cannot enforce Kill",
		`{"spec":{"action":"Pause","leaderOf":"a/0"}}`:   "cannot resolve",
		`{"spec":{"action":"Partition","nodes":["n1"]}}`: "spec.peers",
		`{"spec":{"action":"SlowDisk","nodes":["n1"]}}`:  "spec.delay",
		`{"spec":{"cuont":1}}`:                           "cuont",
		``:                                               "not a Fault",
	} {
		want(askHTTP(t, n1, "PUT", "/v1/faults/a", body), "400", text)
	}
	want(askHTTP(t, n1, "PUT", "/v1/faults/a", pause), "200", `"Active"`)
	want(askHTTP(t, n1, "DELETE", "/v1/faults/a", ""), "200", `"hits":1`)
	want(askHTTP(t, n1, "PUT", "/v1/faults/full", `{"spec":{"action":"FullDisk","nodes":["n1"]}}`), "200", `"hits":1`)
	want(askHTTP(t, n1, "PUT", "/v1/faults/b", pause), "200", `"Active"`)
	must(t, node.end(t)) // a paused node drains
}
