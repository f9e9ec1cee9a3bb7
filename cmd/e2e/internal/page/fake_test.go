package page

import (
	"bufio"
	"cmp"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/cmd/e2e/internal/browser"
	"github.com/wiber/wiber/cmd/e2e/internal/patience"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/ui"
)

// fakeController serves the web page and answers its requests like a real controller, but reports
// whatever state a test sets. Tests can thus use states that real processes would take a long time
// to reach.
type fakeController struct {
	server *httptest.Server
	start  time.Time
	made   any // the creation time reported for every cluster; nil unless a test sets it
	fakeTopics
	fakeOperator

	mu       sync.Mutex
	clusters []string
	ready    [2]string // the status and reason of every cluster's Ready condition
	nodes    []object
	statuses map[string]object // each node's /v1/status, by "cluster/node"
	events   []object
	faults   []object
	outputs  map[string]string   // the log of each node's current process, by "cluster/node"
	before   map[string][]string // the logs of each node's earlier processes, newest first, by "cluster/node"
	hanging  string              // the "cluster/node" whose status requests get no response; empty for none
	refusal  *refusal            // the error response to every publish; if nil, publishes are acknowledged
	messages []object            // the messages of the topic "orders"
	sockets  map[*socket]string
	asked    []string // the page's requests for node actions (such as a kill) and for topic changes
	down     bool     // if true, every request is answered by closing its connection
	most     int      // height of the spike in the reported throughput (see burst); 0 for none
}

type object = map[string]any

// sharedPage is the page of all fake controllers, so that its files are compressed only once.
var sharedPage = sync.OnceValues(func() (http.Handler, error) { return ui.New(ui.Options{}) })

// newFakeController starts a fake controller with n nodes, which lead the groups in turn. The link
// from n2 to n3 is down.
func newFakeController(t testing.TB, n int) *fakeController {
	t.Helper()
	page, err := sharedPage()
	if err != nil {
		t.Fatal(err)
	}
	f := &fakeController{
		start: now.Add(-4 * time.Minute), statuses: map[string]object{}, outputs: map[string]string{}, before: map[string][]string{},
		sockets: map[*socket]string{}, ready: [2]string{"True", "Ready"},
		fakeOperator: newFakeOperator(n),
		fakeTopics:   fakeTopics{partitions: 1, others: map[string]int{}, settings: map[string]v1alpha1.TopicSpec{}, written: map[string]object{}},
	}
	if n > 0 {
		f.addCluster("demo", n)
	}
	if n > 1 {
		f.event("Node", "n2", "Warning", "Exited", "it was ended by SIGKILL", 100*time.Second)
		f.event("Node", "n2", "Normal", "Started", "pid 4002", 98*time.Second)
		f.event("Cluster", "demo", "Normal", "LeaderChanged", "n1 leads shard 2 in term 3, before it n2", 99*time.Second)
	}
	for i := range 180 {
		f.add(0, f.start.Add(time.Duration(i)*time.Second), fmt.Sprintf(`{"order":%d,"total":%d}`, i, 3*i))
	}
	f.server = httptest.NewServer(f.routes(page))
	t.Cleanup(func() {
		f.cut()
		f.server.CloseClientConnections()
		f.server.Close()
	})
	return f
}

// addCluster adds a cluster with nodes n1, n2, …
func (f *fakeController) addCluster(name string, n int) {
	f.clusters = append(f.clusters, name)
	if name != "demo" {
		f.otherSpecs[name] = newFakeOperator(n).spec
	}
	for i := range n {
		f.addNode(name, fmt.Sprintf("n%d", i+1), i, n)
	}
}

func (f *fakeController) addNode(cluster, id string, i, n int) {
	var leads []string
	var groups, links []object
	for g := range 5 {
		group, leader := strconv.Itoa(g-1), fmt.Sprintf("n%d", g%n+1)
		if g == 0 {
			group = "catalogue"
		}
		o := object{"id": group, "leader": leader, "role": "follower", "term": 3, "commit": 120330 + g, "applied": 120330 + g}
		if leader == id {
			leads = append(leads, group)
			var followers []object
			for j := range n {
				if j != i {
					followers = append(followers, object{"node": fmt.Sprintf("n%d", j+1), "lag": 7 * j, "active": j != 4})
				}
			}
			o["role"], o["followers"] = "leader", followers
		}
		groups = append(groups, o)
	}
	for j := range n {
		if j != i {
			links = append(links, object{"node": fmt.Sprintf("n%d", j+1), "up": !(id == "n2" && j == 2), "since": f.start})
		}
	}
	f.nodes = append(f.nodes, object{
		"metadata": object{"name": id, "namespace": cluster, "generation": 1, "resourceVersion": "1"},
		"spec":     object{"id": id, "host": "127.0.0.1", "port": 9101 + i, "peerPort": 9201 + i, "httpPort": 9301 + i, "kafkaPort": 9401 + i},
		"status":   object{"phase": "Running", "pid": 4001 + i, "incarnation": 2, "restarts": 0, "term": 3, "lag": 0, "leaderOf": leads, "startedAt": f.start, "revision": 2, "version": "1.1.0"},
	})
	offset := []int{40, -210, 95, 12, -60, 3, 1, 2, 3}[i]
	at := cluster + "/" + id
	load := object{"seconds": 10, "cpu": 0.25, "memoryBytes": 48 << 20, "diskBytes": (i + 1) << 30, "diskFreeBytes": 60 << 30, "clients": i, "messagesPerSecond": 100, "publishMicros": object{"p50": 700, "p99": 2100 + i, "p999": 4000}, "syncMicros": object{"p50": 150, "p99": 210, "p999": 300}}
	f.statuses[at] = object{"node": id, "groups": groups, "links": links, "load": load, "clock": object{"state": "synchronised", "offsetMicros": offset, "eps": 180 + 20*i}}
	f.outputs[at] = f.line(0, "INFO", "node runs in "+cluster)
	f.before[at] = []string{f.line(-60, "INFO", "the run before")}
}

// change sets the status of the node with index i, and sends the change to the pages that are
// watching the nodes.
func (f *fakeController) change(i int, status object) {
	f.mu.Lock()
	f.nodes[i]["status"] = status
	frame := encode(object{"type": "MODIFIED", "object": f.nodes[i]})
	f.mu.Unlock()
	f.send("nodes", frame)
}

// setReady sets the Ready condition of every cluster, and sends the change to the pages that are
// watching the clusters.
func (f *fakeController) setReady(status, reason string) {
	f.update(func() { f.ready = [2]string{status, reason} })
}

func (f *fakeController) cluster(name string) object {
	ready := object{"type": "Ready", "status": f.ready[0], "reason": f.ready[1], "observedGeneration": f.generation - f.unobserved}
	spec, own := f.otherSpecs[name]
	if !own {
		spec = f.spec
	}
	return object{
		"apiVersion": v1alpha1.APIVersion, "kind": v1alpha1.KindCluster, "spec": spec,
		"metadata": object{
			"name": name, "generation": f.generation, "resourceVersion": fmt.Sprint(f.generation), "creationTimestamp": f.made,
			"annotations": object{v1alpha1.AnnotationRestartedAt: f.start},
		},
		"status": object{"observedGeneration": f.generation, "conditions": append([]object{ready}, f.conditions...), "rollout": f.rollout, "scaling": object{"voters": f.voters}},
	}
}

// burst adds a one-second spike with this many messages to the reported throughput.
func (f *fakeController) burst(messages int) {
	f.mu.Lock()
	f.most = messages
	f.mu.Unlock()
}

// hang makes a node, given as "cluster/node", stop responding to requests for its status.
func (f *fakeController) hang(node string) {
	f.mu.Lock()
	f.hanging = node
	f.mu.Unlock()
}

// hears sets the gossip state that one node reports for another node, which the argument "of"
// names. Both nodes are in the cluster "demo".
func (f *fakeController) hears(node, of, state string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	status := maps.Clone(f.statuses["demo/"+node])
	status["gossip"] = []object{{"node": of, "state": state}}
	f.statuses["demo/"+node] = status
}

// requests returns the actions that the page has requested.
func (f *fakeController) requests() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.asked)
}

// awaitRequests waits until the page has requested these actions. The page displays an action
// slightly before its request arrives.
func (f *fakeController) awaitRequests(t *testing.T, want ...string) {
	t.Helper()
	patience.Eventually(t, 10*time.Second, fmt.Sprintf("the page asked for %q", want), func() error {
		if got := f.requests(); !slices.Equal(got, want) {
			return fmt.Errorf("it asked for %q", got)
		}
		return nil
	})
}

// of returns the node that a request is for, as "cluster/node". If the request names no cluster,
// the cluster is "demo".
func of(r *http.Request) string {
	return cmp.Or(r.FormValue("cluster"), "demo") + "/" + r.PathValue("id")
}

// line returns a log line whose timestamp is the given number of seconds after f.start.
func (f *fakeController) line(seconds float64, level, text string) string {
	at := f.start.Add(time.Duration(seconds * float64(time.Second))).UTC().Format("2006-01-02T15:04:05.000Z")
	return fmt.Sprintf("time=%s level=%s msg=%q node=n1\n", at, level, text)
}

func lineTime(line string) time.Time {
	at, _ := proc.LineTime([]byte(line))
	return at
}

func (f *fakeController) event(kind, name, typ, reason, message string, ago time.Duration) {
	at := now.Add(-ago)
	id := fmt.Sprintf("%s.%d", name, len(f.events))
	f.events = append(f.events, object{
		"metadata":       object{"name": id, "namespace": "demo", "uid": id},
		"involvedObject": object{"kind": kind, "name": name},
		"type":           typ, "reason": reason, "message": message, "count": 1,
		"firstTimestamp": at, "lastTimestamp": at, "source": object{"component": "controller"},
	})
}

func (f *fakeController) routes(page http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/{$}", page)
	mux.Handle(ui.Prefix, page)
	mux.HandleFunc("/apis/wiber.dev/v1alpha1/{kind}", func(w http.ResponseWriter, r *http.Request) { f.watch(w, r, r.PathValue("kind")) })
	mux.HandleFunc("GET /apis/wiber.dev/v1alpha1/{kind}/{name}", func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if r.PathValue("kind") == "clusters" {
			answerObject(w, r, f.cluster(r.PathValue("name")))
			return
		}
		i := slices.IndexFunc(f.nodes, func(n object) bool { return n["spec"].(object)["id"] == r.PathValue("name") })
		answerObject(w, r, f.nodes[i])
	})
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) { f.watch(w, r, "events") })
	mux.HandleFunc("/nodes/{id}/v1/status", func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		status, hangs := f.statuses[of(r)], f.hanging == of(r)
		f.mu.Unlock()
		if hangs {
			<-r.Context().Done()
			return
		}
		answerJSON(w, status)
	})
	mux.HandleFunc("/nodes/{id}/logs", func(w http.ResponseWriter, r *http.Request) {
		back, _ := strconv.Atoi(r.FormValue("previous"))
		text := append([]string{f.outputs[of(r)]}, f.before[of(r)]...)[back]
		if r.FormValue("follow") != "" {
			if r.FormValue("since") != "" {
				for _, before := range f.before[of(r)] {
					text = before + "--- the node restarted ---\n" + text
				}
			}
			f.serve(w, r, "logs "+r.PathValue("id"), text)
			return
		}
		if until, err := time.Parse(time.RFC3339, r.FormValue("until")); err == nil {
			lines := strings.SplitAfter(text, "\n")
			text = strings.Join(lines[:slices.IndexFunc(lines, func(l string) bool { return !lineTime(l).Before(until) })], "")
		}
		_, _ = w.Write([]byte(text))
	})
	mux.HandleFunc("/nodes/{id}/logs/incarnations", func(w http.ResponseWriter, r *http.Request) {
		var list []object
		for i, text := range append([]string{f.outputs[of(r)]}, f.before[of(r)]...) {
			lines := strings.Split(strings.TrimSpace(text), "\n")
			list = append(list, object{"previous": i, "from": lineTime(lines[0]), "until": lineTime(lines[len(lines)-1])})
		}
		answerJSON(w, list)
	})
	mux.HandleFunc("GET /cluster/throughput", func(w http.ResponseWriter, r *http.Request) {
		messages := make([]any, 200) // one value for each second
		for i := range messages {
			messages[i] = 100 + i
		}
		messages[50] = nil
		f.mu.Lock()
		if f.most > 0 {
			messages[100] = f.most
		}
		f.mu.Unlock()
		answerJSON(w, object{"from": now.Unix() - int64(len(messages)), "messages": messages})
	})
	f.routeTopics(mux)
	f.routeGroups(mux)
	f.routeFaults(mux)
	f.routeOperator(mux)
	mux.HandleFunc("POST /apis/wiber.dev/v1alpha1/clusters/{name}/scale", f.scale)
	mux.HandleFunc("POST /cluster/node/{id}/{what}", func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		f.asked = append(f.asked, r.URL.RequestURI())
		f.mu.Unlock()
		if strings.HasSuffix(r.URL.RequestURI(), "/restart") {
			w.WriteHeader(http.StatusConflict)
			answerJSON(w, object{"error": object{"code": "CONFLICT", "message": "its restart would cost the quorum"}})
			return
		}
		answerJSON(w, []object{})
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		down := f.down
		f.mu.Unlock()
		if down {
			panic(http.ErrAbortHandler) // closes the connection
		}
		w.Header()["Date"] = nil // the page would set its clock by this header
		mux.ServeHTTP(w, r)
	})
}

func answerJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v)
}

// watch answers a WebSocket request for the objects of a kind. It sends all current objects, and
// then a BOOKMARK frame that marks the end of the list. The method send delivers later changes. If
// the request is a plain GET, watch returns the objects as a JSON list; the page makes such a
// request to find out why a WebSocket has failed.
func (f *fakeController) watch(w http.ResponseWriter, r *http.Request, kind string) {
	f.mu.Lock()
	items := map[string][]object{"nodes": f.nodes, "events": f.events, "faults": f.faults}[kind]
	if kind == "clusters" {
		for _, name := range f.clusters {
			items = append(items, f.cluster(name))
		}
	}
	if r.Header.Get("Sec-WebSocket-Key") == "" {
		defer f.mu.Unlock()
		answerJSON(w, object{"items": items})
		return
	}
	var frames []string
	for _, item := range items {
		frames = append(frames, encode(object{"type": "ADDED", "object": item}))
	}
	frames = append(frames, encode(object{"type": "BOOKMARK", "object": object{"metadata": object{"resourceVersion": "1"}}}))
	f.serveAndUnlock(w, r, kind, frames)
}

func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// send sends a frame to every WebSocket that was opened for the given kind of data, such as "nodes"
// or "logs n1".
func (f *fakeController) send(kind, frame string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for s, k := range f.sockets {
		if k == kind {
			s.write(frame)
		}
	}
}

// cut closes all sockets.
func (f *fakeController) cut() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for s := range f.sockets {
		s.conn.Close()
	}
}

func (f *fakeController) setDown(down bool) {
	f.mu.Lock()
	f.down = down
	f.mu.Unlock()
	if down {
		f.cut()
	}
}

// retryNow ends an outage and presses the banner's button. The controller responds only afterwards,
// because an automatic retry would otherwise remove the button.
func (f *fakeController) retryNow(b *browser.Tab) {
	b.T.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down = false
	b.Press("Retry now")
}

// serve upgrades a request to a WebSocket, sends the frames, and keeps the socket open until the
// client closes it.
func (f *fakeController) serve(w http.ResponseWriter, r *http.Request, kind string, frames ...string) {
	f.mu.Lock()
	f.serveAndUnlock(w, r, kind, frames)
}

// serveAndUnlock is serve for a caller that holds f.mu. The lock is released only when the socket is
// registered, so that the page misses nothing that is sent after the frames or the handshake.
func (f *fakeController) serveAndUnlock(w http.ResponseWriter, r *http.Request, kind string, frames []string) {
	s, reader, err := upgrade(w, r)
	if err != nil {
		f.mu.Unlock()
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	defer s.conn.Close()
	for _, frame := range frames {
		s.write(frame)
	}
	f.sockets[s] = kind
	f.mu.Unlock()
	_, _ = reader.Discard(1) // the page sends nothing but a close frame
	f.mu.Lock()
	delete(f.sockets, s)
	f.mu.Unlock()
	_, _ = io.Copy(io.Discard, reader)
}

// socket is the server's side of a WebSocket. It can only send text frames.
type socket struct{ conn net.Conn }

func upgrade(w http.ResponseWriter, r *http.Request) (*socket, *bufio.Reader, error) {
	key := r.Header.Get("Sec-WebSocket-Key")
	if key == "" {
		return nil, nil, fmt.Errorf("not a WebSocket")
	}
	conn, both, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, nil, err
	}
	sum := sha1.Sum([]byte(key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"))
	fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: %s\r\n\r\n", base64.StdEncoding.EncodeToString(sum[:]))
	return &socket{conn}, both.Reader, nil
}

func (s *socket) write(text string) {
	if text == "" {
		return
	}
	head := []byte{0x81, 127}
	head = binary.BigEndian.AppendUint64(head, uint64(len(text)))
	if len(text) < 126 {
		head = []byte{0x81, byte(len(text))}
	} else if len(text) < 1<<16 {
		head = binary.BigEndian.AppendUint16([]byte{0x81, 126}, uint16(len(text)))
	}
	_, _ = s.conn.Write(append(head, text...)) // ignore the error: the client may have disconnected
}
