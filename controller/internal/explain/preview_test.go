package explain

import (
	"strings"
	"testing"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestWarningsSummariseThePreview(t *testing.T) {
	t.Parallel()
	restart := func(c *Change, ids ...string) {
		c.New.Spec.DedupIDs++
		for _, id := range ids {
			c.Actions = append(c.Actions, v1alpha1.PlannedAction{Action: v1alpha1.ActionRestart, Node: id})
		}
	}
	for want, change := range map[string]func(c *Change){
		"":                                       func(*Change) {},
		"starts n1, which was stopped; stops n2": func(c *Change) { c.Old.Spec.Nodes[0].Stopped, c.New.Spec.Nodes[1].Stopped = true, true },
		"restarts n2 to apply the new settings":  func(c *Change) { restart(c, "n2") },
		"restarts n3, n1, one after the other, to apply the new settings": func(c *Change) { restart(c, "n3", "n1") },
		"the nodes keep their previous settings: with n3 stopped, none can be restarted without losing the quorum": func(c *Change) {
			restart(c)
			c.Old.Spec.Nodes[2].Stopped, c.New.Spec.Nodes[2].Stopped, c.Outdated = true, true, []plan.Action{{Node: "n1", Quorum: true}}
		},
		"not all nodes get the new settings: n1 waits: the rollout is paused": func(c *Change) {
			restart(c)
			c.Outdated = []plan.Action{{Node: "n1", Reason: "the rollout is paused"}}
		},
		"moves n1 from 127.0.0.1 to m1 at once; if its folder is not there, it copies the data from the other nodes": func(c *Change) { c.New.Spec.Nodes[0].Host = "m1" },
	} {
		c := &Change{Old: testCluster("demo"), New: testCluster("demo")}
		change(c)
		if got := strings.Join(c.Summary().Warnings, "; "); got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
}
