package manifests

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

const podTemplate = "nodeTemplate: {id: 'wiber-{ordinal}', host: 'wiber-{ordinal}.wiber', port: 7000}\n"

func placedCluster(t *testing.T, text string, others ...v1alpha1.Cluster) *v1alpha1.Cluster {
	t.Helper()
	documents, err := DecodeBytes("cluster.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	Place(documents, others, nil)
	return documents[0].Object.(*v1alpha1.Cluster)
}

// A cluster can move from a list to a template without a restart.
func TestTemplateEqualsTheListOfItsNodes(t *testing.T) {
	t.Parallel()
	listed := placedCluster(t, "nodes: [{id: wiber-0, host: wiber-0.wiber, port: 7000}, {id: wiber-1, host: wiber-1.wiber, port: 7000}]")
	other := placedCluster(t, "replicas: 1")
	other.Name = "other"
	derived := placedCluster(t, "replicas: 2\n"+podTemplate, *other)
	if !reflect.DeepEqual(derived.Spec.Nodes, listed.Spec.Nodes) {
		t.Errorf("the nodes are %+v, want %+v", derived.Spec.Nodes, listed.Spec.Nodes)
	}
	if derived.Spec.SettingsHash() != listed.Spec.SettingsHash() {
		t.Error("the template changes the hash of the settings")
	}
	if text, _ := json.Marshal(listed); strings.Contains(string(text), "nodeTemplate") {
		t.Errorf("earlier versions would refuse %s", text)
	}
	text, _ := json.Marshal(derived)
	if again := placedCluster(t, string(text)); !reflect.DeepEqual(again.Spec, derived.Spec) {
		t.Errorf("%s is read as %+v", text, again.Spec)
	}
}

func TestOnlyListedNodesMayFormACluster(t *testing.T) {
	t.Parallel()
	cl := placedCluster(t, "replicas: 2\n"+podTemplate)
	for _, id := range []string{"wiber-1", "wiber-04", "wiber-99", "n1", ""} {
		if got, join := cl.WithTemplateNode(id); got != cl || join != nil {
			t.Errorf("%q: the nodes are %+v, and it joins %v", id, got.Spec.Nodes, join)
		}
	}
	got, join := cl.WithTemplateNode("wiber-4")
	if want := []string{"wiber-0.wiber:7100", "wiber-1.wiber:7100"}; !slices.Equal(join, want) {
		t.Errorf("wiber-4 joins %v, want %v", join, want)
	}
	if n, _ := got.Spec.Node("wiber-4"); n.Host != "wiber-4.wiber" || n.KafkaPort != 7300 || len(cl.Spec.Nodes) != 2 || len(got.Validate()) > 0 {
		t.Errorf("wiber-4 is %+v, the original has %d nodes, and the errors are %v", n, len(cl.Spec.Nodes), got.Validate())
	}
}

func TestInvalidTemplateHasOneError(t *testing.T) {
	t.Parallel()
	for template, want := range map[string]string{
		"id: wiber, host: 'h{ordinal}', port: 1":                               `nodeTemplate.id: is "wiber"; it must contain {ordinal}`,
		"id: 'w{ordinal}', port: 1":                                            `nodeTemplate.host: is ""; it must contain {ordinal}`,
		"id: 'W{ordinal}', host: 'h{ordinal}', port: 1":                        `nodeTemplate.id: "W0" is not a valid node id`,
		"id: 'w{ordinal}', host: '10.0.0.3{ordinal}', port: 1":                 `nodeTemplate.host: "10.0.0.398" is neither an address nor a host name`,
		"id: 'w{ordinal}', host: 'h{ordinal}'":                                 "nodeTemplate.port: is 0",
		"id: 'w{ordinal}', host: 'h{ordinal}', port: 1, peerPort: 1":           "nodeTemplate.peerPort: 1 on h0 is already the port of nodeTemplate",
		"id: 'w{ordinal}', host: 'h{ordinal}', port: 1, kafkaAdvertise: 'k:1'": `nodeTemplate.kafkaAdvertise: is "k:1"; it must contain {ordinal}`,
	} {
		_, err := DecodeBytes("cluster.yaml", []byte("replicas: 3\nnodeTemplate: {"+template+"}"))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want %s", template, err, want)
		}
	}
}
