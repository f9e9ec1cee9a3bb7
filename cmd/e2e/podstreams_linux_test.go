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

// serveStreams starts a server for a part of the kubelet's API, and returns the server's port. The
// Kubernetes API server forwards the requests of "kubectl exec" and "kubectl port-forward" to it.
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

// serveExec serves "kubectl exec". It runs the command in the Pod, without standard input and
// without a terminal.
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

// servePortForward serves "kubectl port-forward". It connects each data stream to the port of the
// Pod that the stream's header names.
func (k *kubelet) servePortForward(w http.ResponseWriter, r *http.Request) {
	k.acceptStreams(w, "portforward.k8s.io", func(s *spdystream.Stream) {
		if s.Headers().Get("streamType") != "data" {
			s.Close() // this stream is for reporting errors, which this server never does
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

// acceptStreams switches an HTTP connection to the SPDY protocol. It calls handle for each stream
// that the client opens, one call at a time, and returns when the connection is closed.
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
