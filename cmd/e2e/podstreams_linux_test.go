//go:build long

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"

	"github.com/moby/spdystream"
)

// serveStreams serves the part of the kubelet's API to which the API server passes "kubectl exec"
// and "kubectl port-forward". It returns the port.
func (k *kubelet) serveStreams() int {
	mux := http.NewServeMux()
	mux.HandleFunc("/exec/default/{pod}/{container}", k.serveExec)
	mux.HandleFunc("/portForward/default/{pod}", k.servePortForward)
	server := &httptest.Server{Config: &http.Server{Handler: mux}}
	err := k.net.bridge.inside(func() (err error) {
		server.Listener, err = net.Listen("tcp", bridgeAddress+":0")
		return err
	})
	if err != nil {
		k.t.Fatal(err)
	}
	server.StartTLS()
	k.t.Cleanup(server.Close)
	return server.Listener.Addr().(*net.TCPAddr).Port
}

// serveExec runs a command without input and without a terminal.
func (k *kubelet) serveExec(w http.ResponseWriter, r *http.Request) {
	streams := map[string]*spdystream.Stream{}
	k.acceptStreams(w, "v4.channel.k8s.io", func(s *spdystream.Stream) {
		if streams[s.Headers().Get("streamType")] = s; len(streams) < 3 {
			return
		}
		cmd := k.pod(r.PathValue("pod")).exec(k.t.Context(), r.URL.Query()["command"]...)
		cmd.Stdout, cmd.Stderr = streams["stdout"], streams["stderr"]
		status := map[string]string{"status": "Success"}
		if err := cmd.Run(); err != nil {
			status = map[string]string{"status": "Failure", "message": err.Error()}
		}
		k.check(json.NewEncoder(streams["error"]).Encode(status))
		for _, s := range streams {
			s.Close()
		}
	})
}

// servePortForward connects each data stream to a port of the Pod.
func (k *kubelet) servePortForward(w http.ResponseWriter, r *http.Request) {
	k.acceptStreams(w, "portforward.k8s.io", func(s *spdystream.Stream) {
		if s.Headers().Get("streamType") != "data" {
			s.Close() // the stream for errors
			return
		}
		conn, err := k.pod(r.PathValue("pod")).forward(s.Headers().Get("port"))
		if err != nil {
			s.Reset()
			return
		}
		go func() {
			io.Copy(conn, s)
			conn.Close()
		}()
		go func() {
			io.Copy(s, conn)
			s.Close()
		}()
	})
}

// acceptStreams switches a connection to SPDY, and calls handle for one stream after the other until
// the connection is closed.
func (k *kubelet) acceptStreams(w http.ResponseWriter, protocol string, handle func(*spdystream.Stream)) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		k.t.Error(err)
		return
	}
	defer conn.Close()
	fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: %s\r\n\r\n", protocol)
	session, err := spdystream.NewConnection(conn, true)
	if err != nil {
		k.t.Error(err)
		return
	}
	streamc := make(chan *spdystream.Stream, 16)
	go func() {
		defer close(streamc)
		session.Serve(func(s *spdystream.Stream) {
			s.SendReply(http.Header{}, false)
			streamc <- s
		})
	}()
	for s := range streamc {
		handle(s)
	}
}
