package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

func TestRowsOfAWatchAreAligned(t *testing.T) {
	const res = resource(v1alpha1.KindNode)
	var out strings.Builder
	clock := timesvc.NewSystem(timesvc.Skew{})
	a := &app{stdout: newOutput(&out, clock), clock: clock, settings: config.New(nil)}
	p := &changePrinter{app: a, start: a.clock.Now()}
	rows := &liveRows{last: map[string]string{}}
	for _, node := range []string{
		`{"metadata":{"name":"n1"},"status":{"phase":"Stopped"}}`,
		`{"metadata":{"name":"n1"},"status":{"phase":"Running","role":"Follower"}}`,
	} {
		if err := p.print(res, rows, []apiclient.Change{{Object: json.RawMessage(node)}}); err != nil {
			t.Fatal(err)
		}
	}
	lines := strings.Split(out.String(), "\n")
	if len(lines) != 4 || strings.LastIndex(lines[1], "   ") != strings.LastIndex(lines[2], "   ") {
		t.Errorf("columns differ:\n%s", out.String())
	}
}

func TestAWatchOfSeveralClustersHasAClusterColumn(t *testing.T) {
	for _, test := range []struct {
		name    string
		reports [][]string // the clusters of the objects in each report
		want    string     // the first cell of each line
	}{
		{"one cluster", [][]string{{"a"}, {"a"}}, "NAME n0 n1"},
		{"two from the start", [][]string{{"a", "b"}, {"a"}}, "CLUSTER a b a"},
		{"a second one later", [][]string{{"a"}, {"b"}, {"a"}}, "NAME n0 CLUSTER b a"},
	} {
		var out strings.Builder
		clock := timesvc.NewSystem(timesvc.Skew{})
		a := &app{stdout: newOutput(&out, clock), clock: clock, settings: config.New(nil)}
		p := &changePrinter{app: a, start: a.clock.Now()}
		rows := &liveRows{last: map[string]string{}}
		for i, clusters := range test.reports {
			var changes []apiclient.Change
			for _, cluster := range clusters {
				changes = append(changes, apiclient.Change{Object: fmt.Appendf(nil, `{"metadata":{"name":"n%d","namespace":%q}}`, i, cluster)})
			}
			if err := p.print(resource(v1alpha1.KindNode), rows, changes); err != nil {
				t.Fatal(err)
			}
		}
		var cells []string
		for line := range strings.Lines(out.String()) {
			if fields := strings.Fields(line); len(fields) > 0 {
				cells = append(cells, fields[0])
			}
		}
		if got := strings.Join(cells, " "); got != test.want {
			t.Errorf("%s: the lines begin with %q, want %q:\n%s", test.name, got, test.want, out.String())
		}
	}
}
