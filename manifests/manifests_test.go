package manifests

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

var samples = os.DirFS("samples")

const demo = `apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata: {name: demo}
spec:
  nodes:
    - {id: n1, host: 127.0.0.1, port: 9101}
    - {id: n2, host: 127.0.0.1, port: 9102}
    - {id: n3, host: 127.0.0.1, port: 9103}
`

func decodeCluster(t *testing.T, text string) *v1alpha1.Cluster {
	t.Helper()
	docs, err := DecodeBytes("cluster.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if len(docs) != 1 {
		t.Fatalf("got %d documents, want 1", len(docs))
	}
	return docs[0].Object.(*v1alpha1.Cluster)
}

func TestDefaultsOfACluster(t *testing.T) {
	got := decodeCluster(t, demo)
	full, err := fs.ReadFile(samples, "cluster-3.yaml")
	if err != nil {
		t.Fatal(err)
	}
	want := decodeCluster(t, string(full))
	want.Name = got.Name
	if !reflect.DeepEqual(got, want) {
		t.Errorf("without fields: got\n%+v\nthe sample with every default is\n%+v", got, want)
	}
	replicas := decodeCluster(t, "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec: {replicas: 3}\n")
	if !reflect.DeepEqual(got, replicas) {
		t.Errorf("replicas: 3: got\n%+v\nwant\n%+v", replicas, got)
	}
}

func TestDecodeCluster(t *testing.T) {
	got := decodeCluster(t, `
apiVersion: wiber.dev/v1alpha1
kind: Cluster
metadata:
  name: demo
  labels: {team: "7"}
  annotations: &a {note: "yes"}
spec:
  nodes: [{id: a, host: localhost, port: 1, peerPort: 2, httpPort: 3, kafkaPort: 4, stopped: true, labels: *a}]
  shards: 7
  dataRoot: /srv/wiber
  restartPolicy: Never
  backoff: {initial: 2s, max: 3s}
  terminationGracePeriod: 0s
  autoCreateTopics: false
  electionTimeout: 250ms
  dedupIds: 5
  retention: {age: 1d, bytes: 1KB, messages: 7}
  scrubInterval: 0s
  memory: 256MB
  segmentSize: 2MiB
`)
	want := v1alpha1.NewCluster()
	want.Name, want.Labels, want.Annotations = "demo", map[string]string{"team": "7"}, map[string]string{"note": "yes"}
	want.Spec.Nodes = []v1alpha1.NodeSpec{{ID: "a", Host: "localhost", Port: 1, PeerPort: 2, HTTPPort: 3, KafkaPort: 4, Stopped: true, Labels: map[string]string{"note": "yes"}}}
	want.Spec.Shards, want.Spec.ReplicationFactor, want.Spec.DataRoot, want.Spec.RestartPolicy = 7, 1, "/srv/wiber", v1alpha1.RestartNever
	want.Spec.Backoff = v1alpha1.Backoff{Initial: 2e9, Max: 3e9}
	want.Spec.TerminationGracePeriod, want.Spec.AutoCreateTopics, want.Spec.ElectionTimeout, want.Spec.DedupIDs, want.Spec.ScrubInterval = 0, false, 250e6, 5, 0
	want.Spec.Memory, want.Spec.SegmentSize = 256e6, 2<<20
	want.Spec.Retention = v1alpha1.Retention{Age: 24 * 3600e9, Bytes: 1000, Messages: 7}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%+v\nwant\n%+v", got, want)
	}
}

// A cluster that was stored by an older version of Wiber may lack the settings memory and
// segmentSize. It gets their defaults when it is decoded.
func TestClusterWithoutSizesGetsTheDefaults(t *testing.T) {
	stored := decodeCluster(t, demo)
	stored.Spec.Memory, stored.Spec.SegmentSize = 0, 0
	text, err := json.Marshal(stored)
	if err != nil {
		t.Fatal(err)
	}
	if got := decodeCluster(t, string(text)).Spec; got.Memory != v1alpha1.DefaultMemory || got.SegmentSize != v1alpha1.DefaultSegmentSize {
		t.Errorf("the node gets memory: %v, segmentSize: %v", got.Memory, got.SegmentSize)
	}
}

func TestStrict(t *testing.T) {
	topic := "apiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: orders}\nspec:\n"
	for _, tc := range []struct {
		name, text string
		want       []string
	}{
		{"a port that is not a number", strings.Replace(demo, "9102", "91o2", 1), []string{`cluster.yaml:7: spec.nodes[1].port: is the string "91o2"; use a whole decimal number`}},
		{"a misspelt field", strings.Replace(demo, "port: 9102", "prot: 9102", 1), []string{`cluster.yaml:7: spec.nodes[1].prot: unknown field; did you mean port?`}},
		{"an unknown field", demo + "  zzzzzzzzzz: 1\n", []string{"cluster.yaml:9: spec.zzzzzzzzzz: unknown field; known fields: access, allowFaults, autoCreatePartitions, autoCreateTopics, backoff,"}},
		{"a field in another case", demo + "  Shards: 1\n", []string{"cluster.yaml:9: spec.Shards: unknown field; did you mean shards?"}},
		{"an unknown top-level field", demo + "sepc: {}\n", []string{"cluster.yaml:9: sepc: unknown field; did you mean spec?"}},
		{"a field twice", demo + "  shards: 4\n  shards: 5\n", []string{"cluster.yaml:10: spec.shards: is already set in line 9"}},
		{"an unknown field in a merge", demo + "  <<: {shard: 5}\n", []string{"cluster.yaml:9: spec.shard: unknown field"}},
		{"a value outside its range", demo + "  shards: 0\n", []string{"cluster.yaml:9: spec.shards: is 0; the range is 1 to 1024"}},
		{"an explicit zero", strings.Replace(demo, "port: 9102", "port: 9102, peerPort: 0", 1) + "  replicationFactor: 0\n", []string{
			"cluster.yaml:7: spec.nodes[1].peerPort: is 0; the minimum is 1", "cluster.yaml:9: spec.replicationFactor: is 0; the minimum is 1"}},
		{"a number that does not fit", demo + "  shards: 99999999999999999999\n", []string{"cluster.yaml:9: spec.shards: "}},
		{"a fraction", demo + "  shards: 4.0\n", []string{"cluster.yaml:9: spec.shards: is the number 4.0; use a whole decimal number"}},
		{"an octal number", demo + "  shards: 0o4\n", []string{"cluster.yaml:9: spec.shards: is the number 0o4; use"}},
		{"a boolean of YAML 1.1", demo + "  autoCreateTopics: yes\n", []string{`cluster.yaml:9: spec.autoCreateTopics: is the string "yes"; use true or false`}},
		{"a number as a name", strings.Replace(demo, "name: demo", "name: 17", 1), []string{`cluster.yaml:3: metadata.name: is the number 17, not a string; write "17"`}},
		{"a duration without a unit", demo + "  electionTimeout: 10\n", []string{`cluster.yaml:9: spec.electionTimeout: duration "10" needs a unit, as in 10s`}},
		{"a list instead of an object", demo + "  backoff: [1s]\n", []string{"cluster.yaml:9: spec.backoff: is a list, not an object"}},
		{"an object instead of a list", "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec:\n  nodes: {}\n", []string{"cluster.yaml:5: spec.nodes: is an object, not a list"}},
		{"a field without a value", demo + "  shards:\n", []string{"cluster.yaml:9: spec.shards: is without a value; use a whole decimal number"}},
		{"fewer copies than nodes", "replicas: 5\nreplicationFactor: 3\n", []string{"cluster.yaml:2: replicationFactor: is 3, but a value below the number of nodes, 5, is not supported yet"}},
		{"no kind", "apiVersion: wiber.dev/v1alpha1\nmetadata: {name: x}\n", []string{`cluster.yaml:1: kind: is ""; use Cluster, Topic or Fault`}},
		{"an unsupported kind", "apiVersion: wiber.dev/v1alpha1\nkind: Pod\n", []string{`cluster.yaml:2: kind: is "Pod"; use Cluster, Topic or Fault`}},
		{"a node", "apiVersion: wiber.dev/v1alpha1\nkind: Node\n", []string{"cluster.yaml:2: kind: Node objects are created by the controller"}},
		{"a kind that is a list", "apiVersion: wiber.dev/v1alpha1\nkind: [Cluster]\n", []string{"cluster.yaml:2: kind: is a list, not a string"}},
		{"another version", strings.Replace(demo, "v1alpha1", "v1", 1), []string{`cluster.yaml:1: apiVersion: is "wiber.dev/v1"; use wiber.dev/v1alpha1`}},
		{"no version", "kind: Cluster\n", []string{`cluster.yaml:1: apiVersion: is ""; use`}},
		{"a bare word", "hello\n", []string{`cluster.yaml:1: is the string "hello", not an object with apiVersion`}},
		{"a bare list", "- 1\n", []string{"cluster.yaml:1: is a list, not an object"}},
		{"no YAML", "spec: {\n", []string{"cluster.yaml:1: not YAML: "}},
		{"a tab", "spec:\n\tshards: 1\n", []string{"cluster.yaml:2: the line is indented with a tab"}},
		{"the same object twice", demo + "---\n" + demo, []string{`cluster.yaml:10: metadata.name: Cluster "demo" is already declared at cluster.yaml:1`}},
		{"the second document", "# a comment\n---\n" + demo + "---\n" + topic + "  partitons: 1\n", []string{"cluster.yaml:16: spec.partitons: unknown field; did you mean partitions?"}},
		{"errors of all documents", "apiVersion: wiber.dev/v1alpha1\nkind: X\n---\napiVersion: wiber.dev/v1alpha1\nkind: Y\n", []string{`cluster.yaml:2: kind: is "X"`, `cluster.yaml:5: kind: is "Y"`}},
		{"the short form", "nodes:\n  - {id: n1, host: 127.0.0.1, port: 9101}\n  - {id: n1, host: 127.0.0.1, port: 9102}\n", []string{"cluster.yaml:3: nodes[1].id: n1 is already the id of nodes[0]"}},
		{"the short form and more", "nodes: []\nshard: 4\n", []string{"cluster.yaml:2: shard: unknown field; did you mean shards?"}},
		{"the short form without nodes", "nodes: []\n", []string{"cluster.yaml:1: nodes: is empty; add at least one node"}},
		{"a list of another kind", "apiVersion: wiber.dev/v1alpha1\nkind: TopicList\nitems:\n- {apiVersion: wiber.dev/v1alpha1, kind: Cluster, metadata: {name: x}}\n", []string{`cluster.yaml:4: items[0].kind: is "Cluster" in a list of Topic objects`}},
		{"a list with two items fields", "apiVersion: wiber.dev/v1alpha1\nkind: TopicList\nitems: []\nitems: []\n", []string{"cluster.yaml:4: items: is already set in line 3"}},
		{"a wrong item of a list", "apiVersion: wiber.dev/v1alpha1\nkind: TopicList\nitems:\n- kind: Topic\n  metadata: {name: x}\n  spec:\n    partitions: 0\n", []string{"cluster.yaml:7: items[0].spec.partitions: is 0;"}},
		{"JSON with a repeated field", "{\"apiVersion\": \"wiber.dev/v1alpha1\", \"kind\": \"Topic\",\n\t\"metadata\": {\"name\": \"x\",\n\t\"name\": \"y\"}}", []string{"cluster.yaml:3: metadata.name: is already set in line 2"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			docs, err := DecodeBytes("cluster.yaml", []byte(tc.text))
			if len(docs) > 0 {
				t.Errorf("got %d documents and an error", len(docs))
			}
			expect(t, err, tc.want)
		})
	}
}

func expect(t *testing.T, err error, want []string) {
	t.Helper()
	var errs Errors
	if !errors.As(err, &errs) {
		t.Fatalf("got error %v, want %q", err, want)
	}
	for i := range max(len(errs), len(want)) {
		switch {
		case i >= len(errs):
			t.Errorf("no error, want %q", want[i])
		case i >= len(want):
			t.Errorf("unexpected error %q", errs[i].Error())
		case !strings.HasPrefix(errs[i].Error(), want[i]):
			t.Errorf("got  %q\nwant %q…", errs[i].Error(), want[i])
		}
	}
}

func TestBounded(t *testing.T) {
	deep := strings.Repeat("[", 100) + strings.Repeat("]", 100)
	const header = "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\n"
	// nested is a short file that uses YAML aliases to expand to 1,000 topics with 50,000
	// partitions each.
	partitions := "[&p {}" + strings.Repeat(",*p", 49_999) + "]"
	topic := "{apiVersion: wiber.dev/v1alpha1, kind: Topic, metadata: {name: a}, status: {partitions: " + partitions + "}}"
	nested := "apiVersion: wiber.dev/v1alpha1\nkind: TopicList\nitems: [&t " + topic + strings.Repeat(",*t", 999) + "]\n"
	many := "nodes: [&n {id: n1, host: 127.0.0.1, port: 9101}" + strings.Repeat(",*n", 100_000) + "]\n"
	for _, tc := range []struct{ name, text, want string }{
		{"a huge file", strings.Repeat("#", MaxFileBytes+1), "cluster.yaml: is larger than the maximum of 1048576 bytes"},
		// The decoder follows nested YAML only as deep as the Go types are nested, and that is less
		// than maxDepth. So this case fails because of a wrong type, and not because of its depth.
		{"deep YAML", header + "spec: {nodes: " + deep + "}\n", "cluster.yaml:3: spec.nodes[0]: is a list, not an object"},
		{"deep JSON", `{"spec":` + deep + `}`, "cluster.yaml: values are nested more than 32 levels deep"},
		{"very deep YAML", strings.Repeat("[", 500_000), "cluster.yaml: not YAML: exceeded max depth"},
		{"aliases of aliases", nested, "cluster.yaml:3: items[1].status.partitions[49983]: the file has more than 200000 values"},
		{"an alias many times", many, "cluster.yaml:1: nodes[24999].id: the file has more than 200000 values"},
		{"an alias of itself", header + "metadata: &a\n  labels: *a\n", "cluster.yaml:3: metadata.labels.labels: is an object, not a string"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, err := DecodeBytes("cluster.yaml", []byte(tc.text))
			if err == nil || !strings.HasPrefix(err.Error(), tc.want) {
				got := "no error"
				if err != nil {
					got = err.Error()[:min(200, len(err.Error()))]
				}
				t.Errorf("got %s, want %s…", got, tc.want)
			}
			var errs Errors
			if errors.As(err, &errs) && len(errs) > maxErrors {
				t.Errorf("%d errors are reported, want at most %d", len(errs), maxErrors)
			}
		})
	}
}

func TestShortForm(t *testing.T) {
	docs, err := DecodeBytes(config.ClusterFile, config.ClusterYAML())
	if err != nil {
		t.Fatal(err)
	}
	got := docs[0].Object.(*v1alpha1.Cluster)
	want := decodeCluster(t, demo)
	want.Name = "default"
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the built-in cluster: got\n%+v\nwant\n%+v", got, want)
	}
}

func TestSamplesDoNotConflict(t *testing.T) {
	docs, err := DecodeBytes(config.ClusterFile, config.ClusterYAML())
	if err != nil {
		t.Fatal(err)
	}
	entries, _ := fs.ReadDir(samples, ".")
	for _, e := range entries {
		data, _ := fs.ReadFile(samples, e.Name())
		more, err := DecodeBytes(e.Name(), data)
		if err != nil {
			t.Fatal(err)
		}
		docs = append(docs, more...)
	}
	clusters := map[string]*v1alpha1.Cluster{}
	usedBy := map[any]string{} // the cluster that uses each port and each data folder
	for _, d := range docs {
		c, ok := d.Object.(*v1alpha1.Cluster)
		if !ok {
			if of := d.Object.Meta().Namespace; clusters[of] == nil {
				t.Errorf("%s: there is no cluster %q", d.File, of)
			}
			continue
		}
		if same := clusters[c.Name]; same != nil {
			if !reflect.DeepEqual(c, same) {
				t.Errorf("%s changes cluster %s", d.File, c.Name)
			}
			continue
		}
		clusters[c.Name] = c
		uses := []any{c.Spec.DataRoot}
		for _, n := range c.Spec.Nodes {
			uses = append(uses, n.Port, n.PeerPort, n.HTTPPort, n.KafkaPort)
		}
		for _, u := range uses {
			if other := usedBy[u]; other != "" {
				t.Errorf("%s uses %v, as cluster %s does", d.File, u, other)
			}
			usedBy[u] = c.Name
		}
	}
}

func TestStatusIsCheckedAndDropped(t *testing.T) {
	c := decodeCluster(t, demo+"status: {observedGeneration: 3, conditions: [{type: Ready, status: \"True\", lastTransitionTime: 2026-11-22T10:00:00Z, reason: x, message: y}]}\n")
	if c.Status.ObservedGeneration != 0 || c.Status.Conditions != nil {
		t.Errorf("got status %+v", c.Status)
	}
	_, err := DecodeBytes("cluster.yaml", []byte(demo+"status: {observedGeneration: x}\n"))
	expect(t, err, []string{"cluster.yaml:9: status.observedGeneration: is the string"})
}

// The output of "get all -o yaml" is a List that also contains the Node objects of each cluster.
// The decoder skips a Node that has a uid, because the uid shows that the controller created it. A
// Node without a uid is an error.
func TestListOfAllKinds(t *testing.T) {
	const list = `apiVersion: wiber.dev/v1alpha1
kind: List
items:
- {apiVersion: wiber.dev/v1alpha1, kind: Cluster, metadata: {name: demo}, spec: {replicas: 3}}
- {apiVersion: wiber.dev/v1alpha1, kind: Node, metadata: {name: n1, uid: "7"}, spec: {id: n1}, status: {phase: Running}}
- {apiVersion: wiber.dev/v1alpha1, kind: Topic, metadata: {name: orders}}
`
	docs, err := DecodeBytes("x.yaml", []byte(list))
	if err != nil || len(docs) != 2 || docs[0].Object.Meta().Name != "demo" || docs[1].Object.Meta().Name != "orders" {
		t.Errorf("got %+v, %v", docs, err)
	}
	_, err = DecodeBytes("x.yaml", []byte(strings.Replace(list, `, uid: "7"`, "", 1)))
	expect(t, err, []string{"x.yaml:5: items[1].kind: Node objects are created by the controller"})
	_, err = DecodeBytes("x.yaml", []byte(strings.Replace(list, "kind: Topic, ", "", 1)))
	expect(t, err, []string{"x.yaml:6: items[2].kind: is \"\"; use Cluster, Topic or Fault"})
	_, err = DecodeBytes("x.yaml", []byte("apiVersion: wiber.dev/v1alpha1\nkind: NodeList\nitems: [{kind: Node}]\n"))
	expect(t, err, []string{"x.yaml:3: items[0].kind: Node objects are created by the controller"})
}

func TestSamplesAreValid(t *testing.T) {
	entries, err := fs.ReadDir(samples, ".")
	if err != nil || len(entries) < 4 {
		t.Fatalf("got %d samples, %v", len(entries), err)
	}
	for _, e := range entries {
		t.Run(e.Name(), func(t *testing.T) {
			data, err := fs.ReadFile(samples, e.Name())
			if err != nil {
				t.Fatal(err)
			}
			docs, err := DecodeBytes(e.Name(), data)
			if err != nil {
				t.Fatal(err)
			}
			if nodes, ok := strings.CutPrefix(e.Name(), "cluster-"); ok {
				if c := docs[0].Object.(*v1alpha1.Cluster); len(c.Spec.Nodes) != int(nodes[0]-'0') {
					t.Errorf("got %d nodes", len(c.Spec.Nodes))
				}
			}
		})
	}
	topic, _ := fs.ReadFile(samples, "topic.yaml")
	docs, err := DecodeBytes("topic.yaml", topic)
	if err != nil {
		t.Fatal(err)
	}
	if got := docs[0].Object.(*v1alpha1.Topic).Spec; got != v1alpha1.DefaultTopicSpec() {
		t.Errorf("the sample topic is not the default one: %+v", got)
	}
}

func TestRoundTrip(t *testing.T) {
	c := decodeCluster(t, demo)
	c.Labels = map[string]string{"a": "true", "b": "1", "c": "", "e": "null", "f": "0x1", "g": "2026-11-22"}
	c.Annotations = map[string]string{"text": "line one\nline two\n", "colon": "a: b # c", "quote": `"'\`, "utf": "größe 😀 \u2028", "control": "\x01\t", "dash": "- x", "space": " x ", "tilde": "~", "yes": "yes", "crlf": "a\r\nb", "html": "<&>"}
	c.Spec.Nodes[2].Stopped = true
	c.Spec.AutoCreateTopics = false
	topic := v1alpha1.NewTopic()
	topic.Name, topic.Namespace = "orders", "demo"
	topic.Spec.Partitions = 3
	topics := v1alpha1.NewList(v1alpha1.KindTopic, []v1alpha1.Topic{*topic})

	var yaml bytes.Buffer
	if err := EncodeYAML(&yaml, c, topic); err != nil {
		t.Fatal(err)
	}
	asJSON, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(yaml.String(), "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata:\n  name: demo\n") {
		t.Errorf("the order of the fields is not kept:\n%s", yaml.String())
	}
	docs, err := DecodeBytes("x.yaml", yaml.Bytes())
	if err != nil {
		t.Fatalf("%v\n%s", err, yaml.String())
	}
	for i, want := range []v1alpha1.Object{c, topic} {
		if !reflect.DeepEqual(docs[i].Object, want) {
			t.Errorf("got\n%+v\nwant\n%+v\nfrom\n%s", docs[i].Object, want, yaml.String())
		}
	}
	if object, err := DecodeObject(v1alpha1.KindCluster, asJSON); err != nil || !reflect.DeepEqual(object, c) {
		t.Errorf("from JSON: got %+v, %v", object, err)
	}
	yaml.Reset()
	if err := EncodeYAML(&yaml, topics); err != nil {
		t.Fatal(err)
	}
	if docs, err := DecodeBytes("x.yaml", yaml.Bytes()); err != nil || !reflect.DeepEqual(docs[0].Object, topic) {
		t.Errorf("from a list: got %+v, %v", docs, err)
	}
}

func TestDecodeObject(t *testing.T) {
	_, err := DecodeObject(v1alpha1.KindTopic, []byte(demo))
	expect(t, err, []string{"kind: is Cluster; this path accepts only a Topic"})
	_, err = DecodeObject(v1alpha1.KindCluster, []byte(demo+"---\n"+strings.Replace(demo, "name: demo", "name: other", 1)))
	expect(t, err, []string{"the request contains 2 objects; send one"})
	_, err = DecodeObject(v1alpha1.KindCluster, nil)
	if err == nil {
		t.Error("an empty request is accepted")
	}
	_, err = DecodeObject(v1alpha1.KindCluster, []byte(demo+"  shards: x\n"))
	var errs Errors
	if !errors.As(err, &errs) || len(errs.Fields()) != 1 || errs.Fields()[0].Field != "spec.shards" {
		t.Errorf("got %v", err)
	}
}

func TestDecodeTopicSpec(t *testing.T) {
	want := v1alpha1.DefaultTopicSpec()
	for _, empty := range []string{"", "{}", "\n"} {
		if got, err := DecodeTopicSpec([]byte(empty)); err != nil || got != want {
			t.Errorf("%q: got %+v, %v", empty, got, err)
		}
	}
	want.Partitions = 7
	if got, err := DecodeTopicSpec([]byte("{\n\t\"partitions\": 7\n}")); err != nil || got != want {
		t.Errorf("got %+v, %v", got, err)
	}
	for text, message := range map[string]string{
		`{"partitions":0}`:             "partitions: is 0; the range is 1 to 10000",
		`{"partition":1}`:              "partition: unknown field; did you mean partitions?",
		`{"retention":{"size":5}}`:     "retention.size: unknown field",
		`{"retention":{"bytes":0}}`:    "retention.bytes: is 0; the minimum is 1",
		`{"retention":{"bytes":"0B"}}`: "retention.bytes: is 0; the minimum is 1",
		`{"retention":{"bytes":"1M"}}`: `retention.bytes: size "1M" has an ambiguous unit`,
		`{"retention":{"age":"0s"}}`:   "retention.age: is 0s; the minimum is 1s",
		`{"retention":{"age":"1ms"}}`:  "retention.age: is 1ms; the range is 1s to 876000h",
		`{"dedupWindow":120}`:          `dedupWindow: duration "120" needs a unit`,
		`[]`:                           "is a list, not an object",
		"partitions: 1\n---\na: 1\n":   "the request contains 2 documents; send one",
		strings.Repeat(" ", 1<<20+1):   "is larger than the maximum of 1048576 bytes",
		`{"partitions":1} {"more":1}`:  "not YAML",
	} {
		_, err := DecodeTopicSpec([]byte(text))
		if err == nil || !strings.HasPrefix(err.Error(), message) {
			t.Errorf("%.40q: got %v, want %s", text, err, message)
		}
	}
}

func TestDecodeFilesAndFolders(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	topic := func(name string) string {
		return "apiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: " + name + "}\n"
	}
	b := write("b.yaml", topic("b")+"---\n---\n"+topic("b2"))
	write("a.yml", topic("a"))
	write("c.json", `{"apiVersion":"wiber.dev/v1alpha1","kind":"Topic","metadata":{"name":"c"}}`)
	write("README.md", "not a manifest")
	write("deeper/d.yaml", "not: read")
	write(".a.yml", topic("a"))                                                          // a backup file of an editor
	write("._b.yaml", "\x00\x05\x16\x07")                                                // a file of macOS
	if err := os.Symlink("user@host.1234", filepath.Join(dir, ".#b.yaml")); err != nil { // a lock file of Emacs
		t.Fatal(err)
	}
	names := func(docs []Document, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, d := range docs {
			names = append(names, d.Object.Meta().Name)
		}
		return strings.Join(names, " ")
	}
	if got := names(Decode([]string{dir}, nil)); got != "a b b2 c" {
		t.Errorf("the folder contains %s", got)
	}
	if got := names(Decode([]string{"-", b}, strings.NewReader(topic("s")))); got != "s b b2" {
		t.Errorf("standard input and the file contain %s", got)
	}
	docs, _ := Decode([]string{b}, nil)
	if docs[1].File != b || docs[1].Line != 6 {
		t.Errorf("the second document is at %s:%d", docs[1].File, docs[1].Line)
	}

	empty := filepath.Join(dir, "empty")
	if err := os.Mkdir(empty, 0o755); err != nil {
		t.Fatal(err)
	}
	bad := write("bad.yaml", topic("b"))
	for _, tc := range []struct {
		paths []string
		want  string
	}{
		{nil, "no file given"},
		{[]string{filepath.Join(dir, "missing.yaml")}, "read " + filepath.Join(dir, "missing.yaml") + ": no such file"},
		{[]string{empty}, "no *.yaml, *.yml or *.json file in the folder"},
		{[]string{write("comment.txt", "# nothing\n")}, "no object in "},
		{[]string{"-"}, "standard input is not available"},
		{[]string{b, bad}, bad + `:1: metadata.name: Topic "b" is already declared at ` + b + ":1"},
	} {
		docs, err := Decode(tc.paths, nil)
		if err == nil || !strings.HasPrefix(err.Error(), tc.want) || docs != nil {
			t.Errorf("%v: got %d documents and error %v, want %s", tc.paths, len(docs), err, tc.want)
		}
	}
}

func TestByteOrderMarksAreIgnored(t *testing.T) {
	const mark, a, b = "\ufeff", "apiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: a}\n", "apiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: b}\n"
	for _, text := range []string{
		mark + a + "---\n" + mark + b,
		mark + a + mark + "---\n" + b,
		mark + "---\r\n" + a + "---\r\n" + mark + "# b\r\n" + b,
	} {
		docs, err := DecodeBytes("", []byte(text))
		if err != nil || len(docs) != 2 || docs[1].Object.Meta().Name != "b" {
			t.Errorf("%q: %d documents, %v", text, len(docs), err)
		}
	}
	if _, err := DecodeBytes("", []byte(mark+"{\n\t\"apiVersion\": \"wiber.dev/v1alpha1\", \"kind\": \"Topic\", \"metadata\": {\"name\": \"a\"}}")); err != nil {
		t.Errorf("JSON: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	entries, _ := fs.ReadDir(samples, ".")
	for _, e := range entries {
		data, _ := fs.ReadFile(samples, e.Name())
		f.Add(data)
	}
	f.Add([]byte("nodes:\n- {id: n1, host: 127.0.0.1, port: 9101}\n"))
	f.Add([]byte("kind: &a [*a]\n"))
	f.Add([]byte("apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: &m\n  labels: *m\n"))
	f.Add([]byte(`{"apiVersion":"wiber.dev/v1alpha1","kind":"TopicList","items":[{"kind":"Topic","metadata":{"name":"x","creationTimestamp":null}}]}`))
	f.Add([]byte("? [a]\n: b\n"))
	f.Add(faultWith("action: KafkaError, leaderOf: orders/0, topic: orders, count: 1, error: NOT_COORDINATOR"))
	f.Add(faultWith("action: Delay, nodes: [n1], peers: [n2], oneWay: true, delay: 1s, duration: 30s"))
	f.Fuzz(func(t *testing.T, data []byte) {
		docs, err := DecodeBytes("fuzz.yaml", data)
		if err != nil {
			if docs != nil {
				t.Fatal("documents and an error")
			}
			return
		}
		for _, doc := range docs {
			var out bytes.Buffer
			if err := EncodeYAML(&out, doc.Object); err != nil {
				t.Fatal(err)
			}
			again, err := DecodeBytes("again.yaml", out.Bytes())
			if err != nil {
				t.Fatalf("the encoded object is rejected: %v\n%s", err, out.Bytes())
			}
			if len(again) != 1 || !reflect.DeepEqual(again[0].Object, doc.Object) {
				t.Fatalf("read back as\n%+v\nwant\n%+v", again[0].Object, doc.Object)
			}
		}
	})
}
