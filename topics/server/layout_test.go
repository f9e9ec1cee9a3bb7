package server

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

func TestLayoutGetsDefaultsAndChecks(t *testing.T) {
	t.Parallel()
	change, err := decodeLayout([]byte("\ufeff" + `{"nodes":[{"id":"n1","host":"127.0.0.1","port":9101}]}` + "\r\n"))
	if err != nil || change.Nodes[0].PeerPort != 9201 || change.Nodes[0].KafkaPort != 9401 {
		t.Errorf("got %+v, %v; want the derived ports", change, err)
	}
	const n1 = `{"id":"n1","host":"127.0.0.1","port":9101}`
	for body, want := range map[string]string{
		``:                                   "must be JSON",
		`{"node":[]}`:                        `unknown field "node"`,
		`{"nodes":[` + n1 + `]} {}`:          "more follows",
		`{"nodes":[]}`:                       "nodes: is empty",
		`{"nodes":[` + n1 + `,` + n1 + `]}`:  "nodes[1].id: n1 is already the id of nodes[0]",
		`{"nodes":[{"id":"../x","port":1}]}`: "not a valid node id",
		`{"nodes":[{"id":"a","host":"b","port":70000}]}`: "nodes[0].port",
		`{"revision":18446744073709551615}`:              "the maximum is",
	} {
		if _, err := decodeLayout([]byte(body)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", body, err, want)
		}
	}
}

func FuzzDecodeLayout(f *testing.F) {
	f.Add([]byte(`{"revision":2,"nodes":[{"id":"n1","host":"a.example","port":9101,"kafkaAdvertise":"b:1"}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		change, err := decodeLayout(body)
		if err != nil {
			return
		}
		encoded, _ := json.Marshal(change)
		if again, err := decodeLayout(encoded); err != nil || !reflect.DeepEqual(again, change) {
			t.Fatalf("%+v becomes %+v: %v", change, again, err)
		}
	})
}
