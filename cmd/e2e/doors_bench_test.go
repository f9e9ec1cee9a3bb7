package e2e

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/client"
)

const doorsMessages = 300 // messages published through each port in each repetition

// BenchmarkMeasureDoors compares the latency of publishing 128 bytes through three ports ("doors"):
// a node's text protocol port, the same node's HTTP port, and the controller's HTTP port. The
// cluster has three nodes and uses fsync. The benchmark switches to the next port after every
// message, so that all three are measured under the same machine load.
func BenchmarkMeasureDoors(b *testing.B) {
	c := newCluster(b, manifest{})
	c.start()
	describeMachine(b, b.TempDir())
	text := c.client(client.Options{}, "n1")
	defer text.Close()
	body := strings.Repeat("x", measureBytes)
	post := func(url string) func() error {
		return func() error {
			resp, err := http.Post(url, "text/plain", strings.NewReader(body))
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			answer, err := io.ReadAll(resp.Body)
			if err == nil && resp.StatusCode != http.StatusOK {
				err = fmt.Errorf("%s: %s", resp.Status, answer)
			}
			return err
		}
	}
	var node string
	nodes, err := c.nodes()
	if err != nil {
		b.Fatal(err)
	}
	n1 := nodes["n1"].Spec
	node = fmt.Sprintf("http://%s:%d", n1.Host, n1.Port+200)
	doors := []struct {
		unit    string
		publish func() error
	}{
		{"text_ms", func() error {
			_, err := text.Publish(b.Context(), client.Message{Topic: "doors", Value: []byte(body)})
			return err
		}},
		{"node_http_ms", post(node + "/topics/doors/messages")},
		{"gateway_ms", post(c.url("/topics/doors/messages"))},
	}
	result := sample{}
	round := func(n int) (took [3][]float64) {
		for range n {
			for i, door := range doors {
				began := clock.Mono()
				if err := door.publish(); err != nil {
					b.Fatalf("%s: %v", door.unit, err)
				}
				took[i] = append(took[i], float64(clock.Mono()-began)/float64(time.Millisecond))
			}
		}
		return took
	}
	round(50) // creates the topics and connections
	for b.Loop() {
		for i, took := range round(doorsMessages) {
			slices.Sort(took)
			result.add(doors[i].unit, took[len(took)/2])
		}
	}
	result.report(b, "text_ms", "node_http_ms", "gateway_ms")
}

// BenchmarkMeasureLines compares the throughput of two ways to publish 128-byte messages through
// the controller: one message per HTTP request, and many per request, one on each line. The cluster
// has three nodes and uses fsync.
func BenchmarkMeasureLines(b *testing.B) {
	c := newCluster(b, manifest{})
	c.start()
	describeMachine(b, b.TempDir())
	url := c.url("/topics/lines/messages")
	line := `"` + strings.Repeat("x", measureBytes-2) + "\"\n"
	rate := func(requests, lines int) float64 {
		body := strings.Repeat(line, lines)
		began := clock.Mono()
		for range requests {
			resp, err := http.Post(url, "application/x-ndjson", strings.NewReader(body))
			if err != nil {
				b.Fatal(err)
			}
			answer, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || resp.StatusCode != http.StatusOK {
				b.Fatalf("%s: %.200s %v", resp.Status, answer, err)
			}
		}
		return float64(requests*lines) / (clock.Mono() - began).Seconds()
	}
	rate(20, 1) // creates the topic and connections
	result := sample{}
	for b.Loop() {
		result.add("one_by_one/s", rate(doorsMessages, 1))
		result.add("lines/s", rate(10, 10_000))
	}
	result.report(b, "one_by_one/s", "lines/s")
}
