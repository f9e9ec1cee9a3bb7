package supervise

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

var previewNow = Time{Wall: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Mono: time.Hour}

func onlyLoopback(host string) string {
	if host == "127.0.0.1" {
		return host
	}
	return ""
}

// settledCluster returns a Cluster with three ready nodes, and its object.
func settledCluster(t *testing.T) (*Cluster, *v1alpha1.Cluster) {
	t.Helper()
	key, err := clusterkey.New([clusterkey.Bytes]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	cl := v1alpha1.NewCluster()
	cl.Name, cl.Spec.Replicas = "demo", 3
	cl.Default()
	r := &rehearsal{Cluster: New(Options{Key: datadir.KeyFile{Key: key}}), now: Time{previewNow.Wall.Add(-time.Minute), previewNow.Mono - time.Minute}, model: newModel(onlyLoopback, newModelLayout(new(scaling), cl))}
	r.changedAt, r.model.lastPID = r.now.Mono, 1000
	r.run(r.applied(cl), Begin{})
	return r.Cluster, cl
}

// crash ends a node's process with an exit code.
func crash(c *Cluster, id string, code int) {
	c.Step(previewNow, Exited{Node: id, Process: c.Nodes[id].Process.ID, Exit: proc.Exit{Known: true, Code: code}})
}

func hold(c *Cluster, id string, d time.Duration) {
	n := c.Nodes[id]
	if n.Hold = (&store.Hold{Since: previewNow.Wall}); d > 0 {
		n.Hold.Until, n.heldUntil = previewNow.Wall.Add(d), previewNow.Mono+d
	}
	crash(c, id, 1)
}

// silence makes a node's process miss a probe.
func silence(c *Cluster, id string) {
	p := c.Nodes[id].Process
	p.Ready, p.Misses, p.NotReady = false, 1, "it is not responding"
}

func TestPreview(t *testing.T) {
	t.Parallel()
	type spec = v1alpha1.ClusterSpec
	for _, test := range []struct {
		name   string
		change func(c *Cluster, s *spec)
		want   string // actions; tolerance; waiting nodes; failing nodes
	}{
		{"unchanged", func(*Cluster, *spec) {}, "; {1 1 1}; []; []"},
		{"a setting of the controller", func(_ *Cluster, s *spec) { s.RestartPolicy = v1alpha1.RestartNever }, "; {1 1 1}; []; []"},
		{"a setting of the nodes", func(_ *Cluster, s *spec) { s.DedupIDs++ }, "restart n1, restart n2, restart n3; {1 0 1}; []; []"},
		{"a node stops", func(_ *Cluster, s *spec) { s.Nodes[1].Stopped = true }, "stop n2; {1 0 0}; []; []"},
		{"the majority stops", func(_ *Cluster, s *spec) { s.Nodes[1].Stopped, s.Nodes[2].Stopped = true, true }, "stop n2, stop n3; {1 -1 -1}; []; []"},
		{"a node moves", func(_ *Cluster, s *spec) { s.Nodes[2].Host = "m3" }, "stop n3, start n3 on m3, restart n1, restart n2; {1 0 1}; []; []"},
		{"a hold blocks", func(c *Cluster, s *spec) { hold(c, "n3", 0); s.DedupIDs++ }, "; {0 0 0}; [n1 n2 n3]; []"},
		{"a long hold delays", func(c *Cluster, s *spec) { hold(c, "n3", 5*time.Hour); s.DedupIDs++ }, "start n3, restart n1, restart n2; {0 0 1}; []; []"},
		{"a hung node is restarted", func(c *Cluster, _ *spec) { silence(c, "n2") }, "restart n2; {0 0 1}; []; []"},
		{"a hung node stays without liveness", func(c *Cluster, s *spec) { silence(c, "n2"); s.LivenessTimeout = new(v1alpha1.Duration) }, "; {0 0 0}; [n2]; []"},
		{"a halted node stays down", func(c *Cluster, _ *spec) { crash(c, "n2", v1alpha1.ExitNoRestart) }, "; {0 0 0}; [n2]; []"},
		{"a new spec retries a halted node", func(c *Cluster, s *spec) { crash(c, "n2", v1alpha1.ExitNoRestart); s.DedupIDs++ },
			"start n2, restart n1, restart n3; {0 0 1}; []; [n2]"},
	} {
		c, cl := settledCluster(t)
		test.change(c, &cl.Spec)
		before := c.Clone()
		p := c.Preview(previewNow, cl, onlyLoopback)
		var actions, waiting []string
		for _, a := range p.Actions {
			actions = append(actions, strings.TrimSuffix(a.Action+" "+a.Node+" on "+a.Host, " on "))
			if a.Reason == "" {
				t.Errorf("%s: %+v has no reason", test.name, a)
			}
		}
		for _, a := range p.Waiting {
			waiting = append(waiting, a.Node)
		}
		if got := fmt.Sprintf("%s; %v; %v; %v", strings.Join(actions, ", "), p.Tolerance, waiting, p.Failing); got != test.want {
			t.Errorf("%s:\n got %s\nwant %s", test.name, got, test.want)
		}
		if !reflect.DeepEqual(c.Clone(), before) {
			t.Errorf("%s: the preview has changed the Cluster", test.name)
		}
	}
}

func TestWhySaysWhatHappensNextAndWhen(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(c *Cluster){
		"":                                   func(*Cluster) {},
		"start n2 1s: its back-off ends":     func(c *Cluster) { crash(c, "n2", 1) },
		"restart n2 30s: unless it responds": func(c *Cluster) { silence(c, "n2") },
		"wait n2 0s: it does not count as hung while it is paused": func(c *Cluster) { silence(c, "n2"); c.Nodes["n2"].Record.PausedPID = c.Nodes["n2"].Process.ID.PID },
		"start n2 1m0s: its hold ends":                             func(c *Cluster) { hold(c, "n2", time.Minute) },
		"wait n2 0s: it is held down":                              func(c *Cluster) { hold(c, "n2", 0) },
		"wait n2 0s: exit code 78: restarting":                     func(c *Cluster) { crash(c, "n2", v1alpha1.ExitNoRestart) },
	} {
		c, _ := settledCluster(t)
		change(c)
		why, got := c.Why(previewNow), ""
		for _, s := range why.Next {
			got += fmt.Sprintf("%s %s %s: %s", s.Action, s.Node, max(s.At.Sub(previewNow.Wall), 0).Round(time.Second), s.Reason)
		}
		if !strings.HasPrefix(got, want) || want == "" && got != "" || !why.Probes["n1"].Ready {
			t.Errorf("got %q and %+v, want %q", got, why.Probes, want)
		}
	}
}
