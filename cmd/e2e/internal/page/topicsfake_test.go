package page

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// fakeTopics holds the topics of a fakeController, and is guarded by fakeController.mu. Only the
// topic named "orders" has messages. Those messages are in fakeController.messages, sorted by
// timestamp, partition and offset.
type fakeTopics struct {
	partitions int                           // number of partitions of the topic orders
	others     map[string]int                // number of partitions of each other topic
	growth     int                           // number of messages that orders gains before each listing of the topics
	leaderless bool                          // if true, no partition has a leader, and reads hang
	settings   map[string]v1alpha1.TopicSpec // specs by topic name; unlisted topics have the defaults
	version    int                           // resource version, shared by all topics
	published  []object                      // messages that the page has published
	written    map[string]object             // receipts of stored messages, by message id
	// If readable is above 0, each search request counts it down. The request that brings it to 0
	// hangs.
	readable   int
	unreadable *refusal // if not nil, reads of messages fail with this error
}

// refusal is an error response of a node.
type refusal struct {
	status        int
	code, message string
	retryAfter    string
}

func (r refusal) answer(w http.ResponseWriter) {
	if r.retryAfter != "" {
		w.Header().Set("Retry-After", r.retryAfter)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(r.status)
	_ = json.NewEncoder(w).Encode(object{"error": object{"code": r.code, "message": r.message}}) // the client may have disconnected
}

// add adds a message to the topic orders. The parameter "at" is the message's timestamp. As in a
// node, it is raised if necessary, so that the timestamps of a partition increase.
func (f *fakeController) add(partition int, at time.Time, value string) object {
	offset, ts := 0, at.UnixMicro()
	for _, m := range slices.Backward(f.messages) {
		if m["partition"] == partition {
			offset, ts = m["offset"].(int)+1, max(ts, m["ts"].(int64)+1)
			break
		}
	}
	m := object{"topic": "orders", "partition": partition, "offset": offset, "ts": ts, "eps": 180, "lamport": offset, "key": "table-7", "value": value}
	i, _ := slices.BinarySearchFunc(f.messages, m, func(a, b object) int {
		return cmp.Or(cmp.Compare(a["ts"].(int64), b["ts"].(int64)), cmp.Compare(a["partition"].(int), b["partition"].(int)), cmp.Compare(a["offset"].(int), b["offset"].(int)))
	})
	f.messages = slices.Insert(f.messages, i, m)
	return m
}

// grow adds n messages to the topic orders, without sending them to the subscriptions.
func (f *fakeController) grow(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for range n {
		f.add(0, now, "more")
	}
}

// keepGrowing adds n messages before each listing of the topics, so that the page shows a rate until
// it is called with 0.
func (f *fakeController) keepGrowing(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.growth = n
}

// arrive adds a message to the topic orders, and sends it to the subscriptions. The message's
// timestamp is the current time minus ago.
func (f *fakeController) arrive(ago time.Duration, value string) {
	f.mu.Lock()
	frame := encode(f.add(0, now.Add(-ago), value))
	f.mu.Unlock()
	f.send("stream", frame)
}

// refuse makes later publishes fail with the error r. If r is nil, they are acknowledged again.
func (f *fakeController) refuse(r *refusal) {
	f.mu.Lock()
	f.refusal = r
	f.mu.Unlock()
}

// refuseReads makes later reads of messages fail with the error r. If r is nil, they succeed again.
func (f *fakeController) refuseReads(r *refusal) {
	f.mu.Lock()
	f.unreadable = r
	f.mu.Unlock()
}

// sent returns the messages that the page has published.
func (f *fakeController) sent() []object {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.published)
}

func (f *fakeController) routeTopics(mux *http.ServeMux) {
	mux.HandleFunc("GET /topics", func(w http.ResponseWriter, _ *http.Request) {
		f.mu.Lock()
		defer f.mu.Unlock()
		for range f.growth {
			f.add(0, now, "more")
		}
		next := make([]int, f.partitions)
		for _, m := range f.messages {
			next[m["partition"].(int)]++
		}
		answerJSON(w, f.listTopics(next))
	})
	mux.HandleFunc("GET /topics/{t}/messages", f.history)
	mux.HandleFunc("GET /topics/{t}/{p}/messages", f.history)
	mux.HandleFunc("POST /topics/{t}/messages", f.publish)
	mux.HandleFunc("/topics/{t}/stream", func(w http.ResponseWriter, r *http.Request) { f.serve(w, r, "stream", "") })
	mux.HandleFunc("PUT /apis/wiber.dev/v1alpha1/topics/{t}", f.putTopic)
	mux.HandleFunc("DELETE /apis/wiber.dev/v1alpha1/topics/{t}", f.deleteTopic)
	mux.HandleFunc("GET /apis/wiber.dev/v1alpha1/topics/{t}", func(w http.ResponseWriter, r *http.Request) {
		f.mu.Lock()
		defer f.mu.Unlock()
		answerObject(w, r, f.topic(r.PathValue("t")))
	})
}

func (f *fakeController) listTopics(next []int) []object {
	list, leader := []object{}, "n1"
	if f.leaderless {
		leader = ""
	}
	add := func(name string, partitions int, next func(int) int) {
		var all []object
		for p := range partitions {
			all = append(all, object{"partition": p, "shard": 1, "leader": leader, "first": 0, "next": next(p), "gaps": f.topic(name).Spec.Compacted()})
		}
		list = append(list, object{"name": name, "partitions": all})
	}
	add("orders", f.partitions, func(p int) int { return next[p] })
	for name, partitions := range f.others {
		add(name, partitions, func(int) int { return 0 })
	}
	return list
}

// topic returns the Topic object that the API serves for the topic with this name.
func (f *fakeController) topic(name string) *v1alpha1.Topic {
	t := v1alpha1.NewTopic()
	t.Name, t.ResourceVersion = name, strconv.Itoa(f.version)
	if spec, ok := f.settings[name]; ok {
		t.Spec = spec
	}
	t.Spec.Partitions = f.others[name]
	if name == "orders" {
		t.Spec.Partitions = f.partitions
	}
	if t.Spec.Compacted() {
		t.Status.Partitions = []v1alpha1.PartitionStatus{{Gaps: true, Cleaning: v1alpha1.PartitionCleaning{
			UncleanedBytes: 2048, LastPass: v1alpha1.MicroTime{Time: now}, Problem: "the batch at offset 7 is unreadable",
		}}}
	}
	return t
}

// answerObject writes o as the response. Like a real controller, it uses YAML if the request's
// Accept header asks for YAML, and JSON otherwise.
func answerObject(w http.ResponseWriter, r *http.Request, o any) {
	if r.Header.Get("Accept") != "application/yaml" {
		answerJSON(w, o)
		return
	}
	w.Header().Set("Content-Type", "application/yaml")
	_ = manifests.EncodeYAML(w, o) // the client may have disconnected
}

// putTopic creates or changes a topic. Like a real controller, it refuses an invalid topic or an
// outdated resource version.
func (f *fakeController) putTopic(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	name := r.PathValue("t")
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, strings.TrimSpace(r.Method+" "+r.URL.RequestURI()+" "+string(body)))
	t := v1alpha1.NewTopic()
	if err := json.Unmarshal(body, t); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	old := f.topic(name)
	var refusal *v1alpha1.Status
	if t.ResourceVersion != "" && t.ResourceVersion != old.ResourceVersion {
		refusal = v1alpha1.Conflict(v1alpha1.KindTopic, name, "the object has been modified")
	} else if errs := append(t.Validate(), t.ValidateUpdate(old)...); len(errs) > 0 {
		refusal = v1alpha1.Invalid(v1alpha1.KindTopic, name, errs)
	}
	if refusal != nil {
		w.WriteHeader(int(refusal.Code))
		answerJSON(w, refusal)
		return
	}
	f.version++
	if t.Spec.Compaction.Policy == v1alpha1.CompactionNone {
		t.Spec.Compaction = v1alpha1.Compaction{}
	}
	f.settings[name] = t.Spec
	if name == "orders" {
		f.partitions = t.Spec.Partitions
	} else {
		f.others[name] = t.Spec.Partitions
	}
	answerJSON(w, f.topic(name))
}

func (f *fakeController) deleteTopic(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, r.Method+" "+r.URL.RequestURI())
	delete(f.others, r.PathValue("t"))
	answerJSON(w, object{})
}

// history serves a request to read messages, as a node would. A request for one partition can give
// its range as offsets or as times. A request for several partitions cannot use offsets.
func (f *fakeController) history(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	hangs := f.leaderless
	if search := r.FormValue("maxvalue") == strconv.Itoa(1<<20); search && f.readable > 0 {
		f.readable--
		hangs = hangs || f.readable == 0
	}
	if hangs {
		f.mu.Unlock()
		<-r.Context().Done()
		return
	}
	defer f.mu.Unlock()
	fail := func(status int, code, message string) { refusal{status, code, message, ""}.answer(w) }
	if f.unreadable != nil {
		f.unreadable.answer(w)
		return
	}
	if r.PathValue("t") != "orders" && f.others[r.PathValue("t")] == 0 {
		fail(http.StatusNotFound, "NO_TOPIC", "there is no such topic")
		return
	}
	list := []object{}
	for _, m := range f.messages {
		if r.PathValue("t") == "orders" && (r.PathValue("p") == "" || r.PathValue("p") == strconv.Itoa(m["partition"].(int))) {
			list = append(list, m)
		}
	}
	all := list
	for name, keep := range map[string]func(below bool) bool{"from": func(below bool) bool { return !below }, "until": func(below bool) bool { return below }} {
		below, refused := f.place(r.FormValue(name), r.PathValue("p"), len(list))
		if refused != nil {
			refused.answer(w)
			return
		}
		if below != nil {
			list = slices.DeleteFunc(slices.Clone(list), func(m object) bool { return !keep(below(m)) })
		}
	}
	reverse := r.FormValue("reverse") != ""
	if reverse {
		slices.Reverse(list)
	}
	limit, err := strconv.Atoi(r.FormValue("limit"))
	if err != nil || limit < 1 || limit > 10000 {
		fail(http.StatusBadRequest, "SYNTAX", "limit is a number from 1 to 10000")
		return
	}
	list = list[:min(limit, len(list))]
	// next is the position at which the client continues reading. After an empty page, that is the
	// position that the client asked for.
	next := any(r.FormValue("from") + r.FormValue("until"))
	if len(list) > 0 {
		next = f.behind(list[len(list)-1], reverse, r.PathValue("p"))
	} else if next == "latest" && len(all) > 0 {
		next = f.behind(all[len(all)-1], false, r.PathValue("p"))
	}
	most, _ := strconv.Atoi(r.FormValue("maxvalue"))
	answerJSON(w, object{"messages": cutValues(list, most), "next": next})
}

// place parses word, which is the value of the parameter "from" or "until", as a position in the
// topic. It returns a function that reports whether a message is before that position. The function
// is nil if word is empty or "earliest".
func (f *fakeController) place(word, partition string, end int) (below func(object) bool, refused *refusal) {
	var ts int64
	var p, o int
	offset, err := strconv.Atoi(word)
	at, timeErr := time.Parse(time.RFC3339, word)
	switch {
	case word == "" || word == "earliest":
		return nil, nil
	case word == "latest":
		return func(object) bool { return true }, nil
	case err == nil && f.partitions > 1 && partition == "":
		return nil, &refusal{http.StatusBadRequest, "SYNTAX", "each partition has offsets of its own", ""}
	case err == nil && offset > end:
		return nil, &refusal{http.StatusBadRequest, "RANGE", fmt.Sprintf("offset %d is past the end", offset), ""}
	case err == nil:
		return func(m object) bool { return m["offset"].(int) < offset }, nil
	case timeErr == nil:
		return func(m object) bool { return m["ts"].(int64) < at.UnixMicro() }, nil
	}
	if n, _ := fmt.Sscanf(word, "c1_%d_%d_%d", &ts, &p, &o); n != 3 {
		return nil, &refusal{http.StatusBadRequest, "SYNTAX", word + " is no position", ""}
	}
	return func(m object) bool {
		return cmp.Or(cmp.Compare(m["ts"].(int64), ts), cmp.Compare(m["partition"].(int), p), cmp.Compare(m["offset"].(int), o)) < 0
	}, nil
}

// behind returns the position from which the next page of history is read, given that m is the last
// message of the current page.
func (f *fakeController) behind(m object, reverse bool, partition string) any {
	offset := m["offset"].(int)
	if !reverse {
		offset++
	}
	if f.partitions == 1 || partition != "" {
		return offset
	}
	return fmt.Sprintf("c1_%d_%d_%d", m["ts"], m["partition"], offset)
}

// cutValues returns a copy of list in which long values are truncated. The parameter "most" is the
// maximum length of a value in bytes, or 0 for no limit.
func cutValues(list []object, most int) []object {
	out := []object{}
	for _, m := range list {
		if value, _ := m["value"].(string); most > 0 && len(value) > most {
			m = maps.Clone(m)
			m["value"], m["size"] = value[:most], len(value)
		}
		out = append(out, m)
	}
	return out
}

func (f *fakeController) publish(w http.ResponseWriter, r *http.Request) {
	var message object
	if r.Header.Get("Content-Type") != "application/vnd.wiber.message+json" || json.NewDecoder(r.Body).Decode(&message) != nil {
		refusal{http.StatusUnsupportedMediaType, "UNSUPPORTED_MEDIA_TYPE", "the page publishes messages with an id", ""}.answer(w)
		return
	}
	f.mu.Lock()
	f.published = append(f.published, message)
	no := f.refusal
	id, _ := message["id"].(string)
	receipt, duplicate := f.written[id]
	var frame string
	// Store a new message unless it is refused. A 504 response means that the outcome is unknown;
	// in that case the fake stores the message too, but does not acknowledge it.
	if !duplicate && (no == nil || no.status == http.StatusGatewayTimeout) {
		m := f.add(0, now, message["value"].(string))
		delete(m, "key")
		maps.Copy(m, message)
		receipt = object{"offset": m["offset"], "partition": 0, "synced": "2/3", "ts": m["ts"], "eps": 180, "term": 3, "index": 9, "lamport": m["lamport"]}
		f.written[id] = receipt
		frame = encode(m)
	}
	f.mu.Unlock()
	if frame != "" {
		f.send("stream", frame)
	}
	if no != nil {
		no.answer(w)
		return
	}
	receipt = maps.Clone(receipt)
	receipt["duplicate"] = duplicate
	answerJSON(w, receipt)
}
