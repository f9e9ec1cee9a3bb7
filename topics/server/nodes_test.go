package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/nodestatus"
)

func TestClientsLearnWhereToGoBeforeTheNodeLeaves(t *testing.T) {
	nodes := []nodestatus.NodeAddress{{ID: "n1", Host: "m1", Port: 1}, {ID: "n2", Host: "m2", Port: 2, HTTPPort: 20}, {ID: "n3", Host: "::1", Port: 3, HTTPPort: 30}}
	st := newStory(t)
	st.srv.SetNodes("7c1f", nodes[:1])
	if hello := st.hear("", 1)[0]; !strings.HasSuffix(hello, " cluster_id=7c1f") {
		t.Errorf("the greeting is %q", hello)
	}
	st.hear("plain", 1)
	st.say("", "NODES")
	st.expect("", "+NODES "+st.addr+" n1=m1:1")
	st.srv.SetNodes("7c1f", nodes[:1])
	st.srv.SetNodes("7c1f", nodes[:2])
	st.expect("", "+NODES "+st.addr+" n1=m1:1 n2=m2:2")
	st.say("plain", "PING")
	st.expect("plain", "PONG")

	st.srv.SetNodes("7c1f", nodes[1:])
	drained := make(chan struct{})
	go func() { st.stop(); close(drained) }()
	st.expect("", "+NODES "+st.addr+" n2=m2:2 n3=[::1]:3", "<EOF>")
	st.expect("plain", "-ERR BUSY node n1 is leaving the cluster: connect to m2:2 or [::1]:3", "<EOF>")
	for _, conn := range st.conns {
		conn.Close()
	}
	<-drained

	w := httptest.NewRecorder()
	r := httptest.NewRequest(http.MethodPost, "http://127.0.0.1/topics/a/messages", strings.NewReader("x"))
	r.RemoteAddr = "127.0.0.1:1"
	st.srv.Handler().ServeHTTP(w, r)
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "connect to m2:20 or [::1]:30") {
		t.Errorf("a publish over HTTP: %d %s", w.Code, w.Body)
	}
}
