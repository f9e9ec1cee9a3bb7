package manifests

import (
	"encoding/json"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The folder has the samples of release 21388d6d, and the output of its "get -o yaml".
func TestManifestsOfFirstReleaseAreRead(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("testdata/21388d6d/*.yaml")
	if len(files) != 6 {
		t.Fatalf("found %v", files)
	}
	// These fields must not be stored: a program of 0ee8579d refuses them.
	dropped := regexp.MustCompile(`hotLog|faultInjection|decommission|retention`)
	for _, file := range files {
		docs, err := Decode([]string{file}, nil)
		if err != nil || len(docs) == 0 {
			t.Errorf("%s: %d objects, %v", file, len(docs), err)
		}
		for _, d := range docs {
			if encoded, _ := json.Marshal(d.Object); dropped.Match(encoded) {
				t.Errorf("%s is encoded as %s", file, encoded)
			}
			if warned := strings.Contains(d.Warning, "spec.retention: limits of 0"); warned != strings.Contains(file, "topic") {
				t.Errorf("%s: the warning is %q", file, d.Warning)
			}
		}
	}
}

func TestDeprecatedFieldsAcceptOnlyTheirDefaults(t *testing.T) {
	t.Parallel()
	for spec, want := range map[string]string{
		"replicas: 1, hotLog: 1073741824, memory: 536870912":              "",
		"replicas: 1, memory: 512":                                        "needs a unit",
		"replicas: 1, hotLog: 2GiB":                                       "spec.hotLog: is 2GiB, which is not supported",
		"replicas: 1, hotLogs: 1GiB":                                      "known fields: access, allowFaults, autoCreatePartitions, autoCreateTopics, backoff, dataRoot, dedupIds, electionTimeout, initialRebalanceDelay, livenessTimeout, memory,",
		"replicas: 1, faultInjection: true":                               "spec.faultInjection: is true, which is not supported",
		"replicas: 1, retention: {age: 7d, bytes: 0, messages: 0}":        "spec.retention.bytes: is 0",
		"nodes: [{id: a, host: localhost, port: 80, decommission: true}]": "spec.nodes[0].decommission: is true, which is not supported",
	} {
		_, err := DecodeBytes("c.yaml", []byte("apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: c}\nspec: {"+spec+"}"))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", spec, err, want)
		}
	}
}

func TestSamplesAreEmbedded(t *testing.T) {
	t.Parallel()
	data, err := fs.ReadFile(Samples(), "cluster-3.yaml")
	if err == nil {
		_, err = DecodeBytes("cluster-3.yaml", data)
	}
	if err != nil {
		t.Fatal(err)
	}
}
