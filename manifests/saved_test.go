package manifests

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"
)

func TestManifestAsPeopleWriteItEqualsTheCleanOne(t *testing.T) {
	const two = "nodes:\n  - {id: n1, host: 127.0.0.1, port: 9101}\n  - {id: n2, host: 127.0.0.1, port: 9102}\n  - {id: n3, host: 127.0.0.1, port: 9103}\n"
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(strings.ReplaceAll(demo, "\n", "\r\n"))) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}
	for name, c := range map[string]struct{ written, clean string }{
		"UTF-16":              {string(wide), demo},
		"an empty object":     {demo + "  retention:\n  #  age: 7d\n  backoff:\n", demo},
		"an empty list":       {demo + "  access:\n  # - name: shop\n", demo},
		"empty labels":        {strings.Replace(demo, "{name: demo}", "{name: demo, labels: null}", 1), demo},
		"a capital boolean":   {demo + "  autoCreateTopics: False\n", demo + "  autoCreateTopics: false\n"},
		"a boolean in caps":   {demo + "  autoCreateTopics: TRUE\n", demo},
		"Kubernetes' units":   {demo + "  memory: 512Mi\n  retention: {bytes: 10Gi}\n", demo + "  memory: 512MiB\n  retention: {bytes: 10GiB}\n"},
		"a fraction":          {demo + "  retention: {bytes: 1.5GB, age: 1.5d}\n", demo + "  retention: {bytes: 1500MB, age: 36h}\n"},
		"a space, and a week": {demo + "  retention: {bytes: 10 GB, age: 1w}\n", demo + "  retention: {bytes: 10GB, age: 168h}\n"},
		"a merge key":         {"nodes:\n  - &n {id: n1, host: 127.0.0.1, port: 9101}\n  - {<<: *n, id: n2, port: 9102}\n  - {id: n3, port: 9103, <<: *n}\n", two},
		"merges of merges":    {"nodes:\n  - &a {id: n1, host: 127.0.0.1, port: 9101}\n  - &b {<<: *a, id: n2, port: 9102}\n  - {<<: [{id: n3, port: 9103}, *b]}\n", two},
		"a merge at the top":  {"<<: {kind: Cluster}\n" + strings.Replace(demo, "kind: Cluster\n", "", 1), demo},
	} {
		t.Run(name, func(t *testing.T) {
			if got, want := decodeCluster(t, c.written), decodeCluster(t, c.clean); !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}

func TestHostMayHaveUnderscores(t *testing.T) {
	c := decodeCluster(t, "nodes: [{id: n1, host: shop_wiber_1.shop_default, port: 9101, kafkaAdvertise: 'shop_wiber_1:9092'}]")
	if got := c.Spec.Nodes[0].Host; got != "shop_wiber_1.shop_default" {
		t.Errorf("host is %q", got)
	}
}

func TestUnclearManifestNamesTheCause(t *testing.T) {
	var doubling strings.Builder
	doubling.WriteString("a: &a {")
	for i := range 2000 {
		fmt.Fprintf(&doubling, "k%d: 1,", i)
	}
	doubling.WriteString("}\nb: [" + strings.Repeat("{<<: *a},", 2000) + "]\n")
	for written, want := range map[string]string{
		"nodes:\n\t- {id: n1}\n":                   "cluster.yaml:2: the line is indented with a tab; YAML allows only spaces",
		demo + "  backoff:\n\tmax: 1s\n":           "cluster.yaml:10: the line is indented with a tab; YAML allows only spaces",
		demo + "  shards: 4\n\tmemory: 1GB\n":      "cluster.yaml:10: the line is indented with a tab; YAML allows only spaces",
		demo + "# caf\xe9\n":                       "cluster.yaml:9: the line is not UTF-8",
		demo + "  shards:\u00a04\n  memory: 1GB\n": "cluster.yaml:9: the line has a no-break space",
		"```yaml\n" + demo + "```\n":               "cluster.yaml:1: the line is the fence of a Markdown block",
		demo + "  memory: 512M\n":                  `spec.memory: size "512M" has an ambiguous unit; write 512MB or 512MiB`,
		demo + "  retention: {bytes: '1,5GB'}\n":   `"1,5GB" is not a size`,
		demo + "  retention:\n    age:\n":          "cluster.yaml:10: spec.retention.age: is without a value",
		demo + "  retention: -1\n":                 "spec.retention: is the number -1, not an object such as {age: 7d} or, to keep everything, {age: -1, bytes: -1, messages: -1}",
		demo + "  retention: {age: 7}\n":           "needs a unit, as in 7s, 7h or 7d",
		demo + "  retention: {age: 1 week}\n":      "is not a duration such as 250ms, 1m30s, 7d or 1w",
		demo + "  <<: 5\n":                         "cluster.yaml:9: <<: is the number 5, not an object or a list of objects",
		"nodes: [&a {id: n1, <<: *a}]":             "cluster.yaml:1: <<: merges an object into itself",
		"nodes:\n":                                 "cluster.yaml:1: nodes: is without a value",
		doubling.String():                          "the file has more than 200000 values",
	} {
		if _, err := DecodeBytes("cluster.yaml", []byte(written)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200q: got %.200v, want %s", written, err, want)
		}
	}
}
