package member

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// publish retries until a node has acknowledged a message.
func (s *scaling) publish(via, topic, value string) {
	s.t.Helper()
	eventually(s.t, 30*time.Second, func() bool {
		code, _ := s.request(via, http.MethodPost, "/topics/"+topic+"/messages", []byte(value))
		return code == http.StatusOK
	})
}

// awaitRecovery repeats a request for a recovery until the response contains a text.
func (s *scaling) awaitRecovery(via, query, text string) {
	s.t.Helper()
	eventually(s.t, 20*time.Second, func() bool {
		_, body := s.request(via, http.MethodPost, "/v1/recovery?"+query, nil)
		return strings.Contains(body, text)
	})
}

// Of four nodes, two are no majority. n1 coordinates, but only n2 has the last message.
func TestSurvivorsRecoverAndRefuseTheLostNodes(t *testing.T) {
	parallel(t)
	s := newScaling(t, 4)
	start := func(id string) { s.nodes[id] = startNode(t, s.all, id) } // unlike s.start, it allows refused connections
	for _, id := range nodeIDs(s.all, true) {
		start(id)
	}
	s.publish("n1", "t", "first")
	s.awaitRecovery("n1", "lost=n4", "n4 is connected to")
	s.stop("n1")
	s.publish("n2", "t", "second")
	s.await("n2", "/topics/t/messages?read=local", "second")
	s.stop("n4")
	s.stop("n3")
	s.stop("n2")

	start("n1")
	s.awaitRecovery("n1", "lost=n3,n4&accept-data-loss=true", "n2 does not respond")
	start("n2")
	s.awaitRecovery("n1", "lost=n3,n4", `"topics":["t"]`)
	s.awaitStates("n1", "member member member member")
	s.awaitRecovery("n1", "lost=n3,n4&accept-data-loss=true", `"started":true`)
	s.awaitStates("n1", "member member joining joining")
	s.publish("n1", "t", "third")
	s.await("n1", "/topics/t/messages?read=local", "second")
	s.awaitRecovery("n2", "lost=n4,n3&accept-data-loss=true", `"number":1`)

	start("n3")
	lost := s.nodes["n3"]
	delete(s.nodes, "n3")
	if err := lost.ends(t); exitCode(err) != 78 || !strings.Contains(err.Error(), "has recovered from a lost majority without this node") {
		t.Fatalf("the lost node has ended with %v", err)
	}
	dir := filepath.Join(s.all.Spec.DataRoot, "n3")
	if text, err := os.ReadFile(filepath.Join(dir, "node.json")); err != nil || strings.Contains(string(text), "replacement") {
		t.Errorf("the folder of the lost node was given up: %s, %v", text, err)
	}

	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	start("n3")
	s.apply("n1", "n1", "n2", "n3")
	s.awaitStates("n3", "member member member removed")
	s.await("n3", "/topics/t/messages?read=local", "third")
}
