package member

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// A topic is deleted through one node, and the next message is published through another node,
// which may not know of the deletion yet. The publish must create the topic again, and the
// acknowledged message must be readable from the new topic.
func TestPublishAfterADeletionCreatesTheTopicAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	parallel(t)
	c := testCluster(t, 3)
	for _, s := range c.Spec.Nodes {
		n := startNode(t, c, s.ID)
		defer n.end(t)
	}
	n1, _ := c.Spec.Node("n1")
	url := fmt.Sprintf("http://127.0.0.1:%d/v1/topics/orders?allow-data-loss=true", n1.HTTPPort)
	v := dialNode(t, c, "n2")
	v.ask("PUB orders first")
	const rounds = 100
	lost := 0
	for i := range rounds {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("round %d: deleting the topic: %s", i, resp.Status)
		}
		if got := v.ask("PUB orders %d", i); !strings.HasPrefix(got, "+ACK orders 0 ") {
			t.Fatalf("round %d: %s", i, got)
		}
		v.say("HISTORY orders read=linearizable")
		if head := v.line(); strings.HasPrefix(head, "MSG ") {
			v.line()
			v.line()
		} else {
			lost++
		}
	}
	if lost > 0 {
		t.Errorf("%d of %d acknowledged messages are in no topic", lost, rounds)
	}
}
