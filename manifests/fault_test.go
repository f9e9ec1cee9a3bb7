package manifests

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func faultWith(spec string) []byte {
	return []byte("apiVersion: wiber.dev/v1alpha1\nkind: Fault\nmetadata: {name: f}\nspec: {" + spec + "}\n")
}

func TestFaultGetsItsDefaults(t *testing.T) {
	object, err := DecodeObject(v1alpha1.KindFault, faultWith("action: KafkaError, leaderOf: orders/2, error: NOT_ENOUGH_REPLICAS"))
	if err != nil {
		t.Fatal(err)
	}
	s := object.(*v1alpha1.Fault).Spec
	topic, partition, _ := s.Partition()
	if got := fmt.Sprintln(s.Duration, s.Request, s.ErrorCode(), topic, partition); got != "1m Produce 19 orders 2\n" {
		t.Error(got)
	}
}

func TestKafkaErrorMayBeANumber(t *testing.T) {
	for written, want := range map[string]int16{`19`: 19, `"19"`: 19, `-1`: -1} {
		object, err := DecodeObject(v1alpha1.KindFault, faultWith("action: KafkaError, error: "+written))
		if err != nil || object.(*v1alpha1.Fault).Spec.ErrorCode() != want {
			t.Errorf("%s: got %v, %v", written, object, err)
		}
	}
}

func TestInvalidFaults(t *testing.T) {
	for spec, want := range map[string]string{
		"action: kill":                                   `spec.action: is "kill"; supported values: Kill, Pause,`,
		"action: Kill":                                   "spec.nodes: is required for the action Kill, unless spec.leaderOf is set",
		"action: Kill, nodes: [n1, n1]":                  `spec.nodes[1]: "n1" is listed twice`,
		"action: Kill, nodes: [n1], leaderOf: a/0":       "spec.leaderOf: cannot be combined with spec.nodes",
		"action: Kill, leaderOf: a":                      `spec.leaderOf: "a" is not a topic and a partition`,
		"action: Kill, leaderOf: a/0, duration: 0s":      "spec.duration: is 0s; the range is 1ms to 10m",
		"action: Kill, leaderOf: a/0, duration: 11m":     "spec.duration: is 11m; the range is 1ms to 10m",
		"action: Pause, leaderOf: a/0, count: 1":         "spec.count: does not apply to the action Pause",
		"action: Delay, leaderOf: a/0":                   "spec.delay: is required for the action Delay",
		"action: Partition, leaderOf: a/0, peers: [N_1]": "spec.peers[0]: ",
		"action: DropResponse, count: 0":                 "spec.count: is 0; the minimum is 1",
		"action: DropResponse, request: Metadata":        "supported values: Produce, Fetch, OffsetCommit",
		"action: DropResponse, topik: a":                 "spec.topik: unknown field",
		"action: KafkaError":                             "spec.error: is required",
		`action: KafkaError, error: "0"`:                 `spec.error: "0" is not a known Kafka error`,
	} {
		if _, err := DecodeBytes("f.yaml", faultWith(spec)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", spec, err, want)
		}
	}
}

func TestPartsOfAFault(t *testing.T) {
	for spec, want := range map[string]string{
		"action: DropResponse":                                      "map[n1:[] n2:[] n3:[]]",
		"action: Pause, leaderOf: a/0":                              "map[n2:[]]",
		"action: Partition, nodes: [n1]":                            "map[n1:[n2 n3] n2:[n1] n3:[n1]]",
		"action: Partition, nodes: [n1, n2]":                        "map[n1:[n3] n2:[n3] n3:[n1 n2]]",
		"action: Partition, nodes: [n1, n2, n3]":                    "map[n1:[n2 n3] n2:[n1 n3] n3:[n1 n2]]",
		"action: Partition, nodes: [n1], peers: [n3], oneWay: true": "map[n1:[n3]]",
		"action: Partition, leaderOf: a/0, peers: [n2]":             "spec.peers: has no node other than the affected one; Partition needs two nodes",
		"action: Kill, nodes: [n4]":                                 `spec.nodes: node "n4" not found; the cluster has n1, n2, n3`,
	} {
		object, err := DecodeObject(v1alpha1.KindFault, faultWith(spec))
		if err != nil {
			t.Fatal(err)
		}
		parts, _, err := object.(*v1alpha1.Fault).Spec.PerNode([]string{"n1", "n2", "n3"}, "n2")
		peers := map[string][]string{}
		for id, part := range parts {
			peers[id] = part.Peers
		}
		if fmt.Sprint(peers) != want && fmt.Sprint(err) != want {
			t.Errorf("%s: got %v, %v; want %s", spec, peers, err, want)
		}
	}
}

// Released programs refuse the field, and nodes read it only when they start.
func TestAllowFaultsIsOmittedUnlessSetAndRestartsNodes(t *testing.T) {
	spec := v1alpha1.NewCluster().Spec
	if text, _ := json.Marshal(spec); strings.Contains(string(text), "allowFaults") {
		t.Errorf("the default spec is %s", text)
	}
	before := spec.SettingsHash()
	if spec.AllowFaults = true; spec.SettingsHash() == before {
		t.Error("the settings hash has not changed")
	}
}
