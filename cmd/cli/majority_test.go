package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestWarningOfALostMajority(t *testing.T) {
	n1, both := []string{"n1"}, []string{"n1", "n2"}
	for _, test := range []struct {
		nodes  string // for each node: running, stopped by the user, or failed
		change outage
		want   string
	}{
		{"rrr", outage{down: n1}, ""},
		{"rrs", outage{down: n1, checked: true}, "n1: it needs 2 of 3 nodes and would have 1"},
		{"rrf", outage{down: n1, checked: true}, ""}, // the controller refuses
		{"rrf", outage{down: n1}, "n1: it needs 2 of 3 nodes and would have 1"},
		{"frr", outage{down: n1}, ""},
		{"rss", outage{down: n1}, ""},
		{"r", outage{down: n1, checked: true}, "n1: it needs 1 of 1 node and would have 0"},
		{"rrr", outage{down: both}, "n1, n2: it needs 2 of 3 nodes and would have 1"},
		{"rrs", outage{down: n1, up: []string{"n2", "n3"}}, ""},
		{"rrrrr", outage{down: both}, ""},
		{"", outage{down: n1}, ""},
	} {
		nodes := make([]v1alpha1.Node, len(test.nodes))
		for i, state := range test.nodes {
			nodes[i].Name, nodes[i].Namespace, nodes[i].Spec.Stopped = fmt.Sprint("n", i+1), "c", state == 's'
			if state == 'r' {
				nodes[i].Status.Phase = v1alpha1.NodeRunning
			}
		}
		got := strings.TrimPrefix(test.change.warning(nodes), "cluster c loses its majority without ")
		if got = strings.TrimSuffix(got, ", so publishing stops"); got != test.want {
			t.Errorf("%s, %+v: got %q, want %q", test.nodes, test.change, got, test.want)
		}
	}
}
