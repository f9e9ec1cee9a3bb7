package controller

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

func otherPorts(c *v1alpha1.Cluster) {
	for i, n := range c.Spec.Nodes {
		c.Spec.Nodes[i] = n.WithPorts(v1alpha1.DefaultPorts(7101 + i))
	}
}

// movingSite is a site whose processes respond only on the HTTP port with which they were started.
type movingSite struct {
	*site
	specs map[string]v1alpha1.ClusterSpec // by the hash of their settings
}

func (s movingSite) Status(ctx context.Context, addr string) (nodestatus.Status, error) {
	st, err := s.site.Status(ctx, addr)
	spec := s.specs[st.Process.Settings]
	if n, _ := spec.Node(st.Node); err == nil && httpAddress(n) != addr {
		return nodestatus.Status{}, syscall.ECONNREFUSED
	}
	st.Process.MaxLevel = 1
	return st, err
}

func (s movingSite) Ready(ctx context.Context, addr string) error {
	if _, err := s.Status(ctx, addr); err != nil {
		return err
	}
	return s.site.Ready(ctx, addr)
}

func TestPortsRollThroughMachines(t *testing.T) {
	t.Parallel()
	machineStory(t, 3, func(t *testing.T, s *site) {
		m1, m2, m3 := s.machines[0], s.machines[1], s.machines[2]
		moving := movingSite{s, map[string]v1alpha1.ClusterSpec{}}
		for _, cl := range []*v1alpha1.Cluster{m1.demo(spread(nil)), m1.demo(spread(otherPorts))} {
			moving.specs[cl.Spec.SettingsHash()] = cl.Spec
		}
		for _, w := range s.machines {
			w.stop()
			options := w.options
			w.options = func(o *Options) { options(o); o.nodes = moving }
			w.begin()
		}
		s.apply(nil)
		s.settle()
		s.started()

		// Until the first machine has the change, all nodes keep running on their previous ports, and
		// a restarted controller finds them there.
		m2.apply(spread(otherPorts))
		m3.apply(spread(otherPorts))
		m3.stop()
		m3.begin()
		m3.pass(3 * time.Second)
		for i, id := range []string{"n1", "n2", "n3"} {
			if st := m3.status(id); st.Phase != v1alpha1.NodeRunning || st.Ports != v1alpha1.DefaultPorts(9101+i) {
				t.Fatalf("%s is %s (%s) on %v", id, st.Phase, st.Reason, st.Ports)
			}
		}

		m1.apply(spread(otherPorts))
		s.settle()
		if got := s.started(); !slices.Equal(got, []string{"n1", "n2", "n3"}) {
			t.Errorf("restarted %v", got)
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			if st := m3.status(id); st.Restarts != 0 || st.Ports != (v1alpha1.Ports{}) {
				t.Errorf("%s has %d restarts and the ports %v", id, st.Restarts, st.Ports)
			}
		}
	})
}

func TestPortsThatCannotRollAreRefused(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		put := func(change func(nodes []v1alpha1.NodeSpec)) error {
			_, err := w.PutCluster(w.demo(func(c *v1alpha1.Cluster) { change(c.Spec.Nodes) }), true)
			return err
		}
		w.fake.TakePort("udp", "127.0.0.1:7000", 4711, "dns")
		refused(t, put(func(n []v1alpha1.NodeSpec) { n[1].PeerPort = 7000 }), v1alpha1.ReasonInvalid, "is in use by pid 4711")
		refused(t, put(func(n []v1alpha1.NodeSpec) { n[0].Port, n[1].Port = n[1].Port, n[0].Port }), v1alpha1.ReasonInvalid,
			"spec.nodes[0].port: port 9102 is in use by node n2 until that restarts")
		// The fake nodes report no feature level, like those of release 0ee8579d.
		refused(t, put(func(n []v1alpha1.NodeSpec) { n[2].PeerPort = 7001 }), v1alpha1.ReasonInvalid,
			"spec.nodes[2].peerPort: cannot change while node n1 runs an earlier version")

		w.fake.TakePort("tcp", "127.0.0.1:9401", w.status("n1").PID, "wiberctl")
		must(t, put(func(n []v1alpha1.NodeSpec) { n[0].Port, n[0].KafkaPort = n[0].KafkaPort, 7002 }))
	})
}
