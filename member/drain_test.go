package member

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// When all nodes are stopped one after another, the last node still has a publish that waits for a
// leader. The node must answer that publish with an error and exit, without waiting for the
// publish's timeout.
func TestLastNodeStopsWithUnansweredRequests(t *testing.T) {
	c := testCluster(t, 3)
	nodes := map[string]*testNode{}
	for _, s := range c.Spec.Nodes {
		nodes[s.ID] = startNode(t, c, s.ID)
	}
	v := dialNode(t, c, "n3")
	if got := v.ask("PUB orders first"); !strings.HasPrefix(got, "+ACK orders 0 ") {
		t.Fatal(got)
	}
	for _, id := range []string{"n1", "n2"} {
		if err := nodes[id].end(t); err != nil {
			t.Fatalf("%s: %v", id, err)
		}
	}
	v.say("PUBN orders 6 tag=a\nsecond")
	if got := v.ask("PING"); got != "PONG" { // PONG shows that the node has already read the publish
		t.Fatal(got)
	}
	began := time.Now()
	ended := make(chan error, 1)
	go func() { ended <- nodes["n3"].end(t) }()
	if got := v.line(); !strings.HasPrefix(got, "-ERR TIMEOUT ") && !strings.HasPrefix(got, "-ERR NO_QUORUM ") {
		t.Errorf("the publish is answered with %q", got)
	}
	v.c.Close()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if took := time.Since(began); took >= 10*time.Second {
		t.Errorf("it took %v to end: it waited for the publish's timeout", took)
	}
}

// A node that is asked to stop keeps serving while it waits for permission to leave. If it gets no
// permission, it leaves when its grace period ends.
func TestNodeLeavesWithoutPermissionWhenItsGracePeriodEnds(t *testing.T) {
	c := testCluster(t, 3)
	c.Spec.TerminationGracePeriod = v1alpha1.Duration(time.Second)
	out := new(output)
	n1 := startNodeWith(t, c, "n1", func(o *Options) {
		o.forceExit = false
		o.Logger = slog.New(slog.NewTextHandler(out, nil))
	})
	n2, n3 := startNode(t, c, "n2"), startNode(t, c, "n3")
	defer n2.end(t)
	v := dialNode(t, c, "n1")
	dialNode(t, c, "n2").c.Close() // wait until n2 has joined the cluster too
	if err := n3.end(t); err != nil {
		t.Fatal(err)
	}
	eventually(t, 30*time.Second, func() bool { return strings.HasPrefix(v.ask("PUB orders x"), "+ACK") })
	v.c.Close()
	began := time.Now()
	if err := n1.end(t); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took < 700*time.Millisecond || !out.has("leaving without permission") {
		t.Errorf("it left after %v:\n%s", took, &out.text)
	}
}
