package cli

import (
	"strings"
	"testing"
)

func TestParseWhy(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"": "Cluster ", "cluster": "Cluster ", "cluster demo": "Cluster demo", "cluster/demo": "Cluster demo",
		"n2": "Node n2", "node n2": "Node n2", "node/n2": "Node n2", "node cluster": "Node cluster",
		"shard 3": "Shard 3", "shard/3": "Shard 3", "catalogue": "Shard catalogue", "shard catalogue": "Shard catalogue",
		"node": "specify the node", "shard": "specify the shard", "shard x": "a shard is a number", "shard/../x": "a shard is a number",
		"topic orders": "describe topic", "node n1 n2": "one object at a time",
	} {
		kind, name, err := parseWhy(strings.Fields(args))
		if got := kind + " " + name; err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("why %s: %q, %v; want %q", args, got, err, want)
		}
	}
}
