package verify

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/cmd/internal/verify/history"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// httpEvery is the time between two messages of an HTTP publisher.
	httpEvery = 100 * time.Millisecond
	// A node gives up sooner than a slow disk writes, so it must tell unknown outcomes from refusals.
	// The controller has the time to retry on other nodes.
	nodeTimeout    = 300 * time.Millisecond
	gatewayTimeout = 5 * time.Second
	// maxResponseBytes limits the response to a publish.
	maxResponseBytes = 64 << 10
)

// startHTTP starts a publisher for each node and one for the controller, and returns their total
// rate. Their messages have no ids, and they never retry.
func (w *Workload) startHTTP() (rate int) {
	start := func(name string, server *apiclient.Client, timeout time.Duration) {
		index := w.rec.AddClient(history.Client{Name: "http-" + name, Role: history.Publisher})
		inFlight := make(slots, 3)
		w.wg.Go(func() {
			w.every(httpEvery, func() {
				inFlight.try(&w.wg, func() { w.post(server, w.rec.Begin(index), w.timeout(timeout)) })
			})
		})
		rate += int(time.Second / httpEvery)
	}
	for _, n := range w.cluster.Nodes {
		start(n.ID, w.cluster.nodeAPI(n), nodeTimeout)
	}
	start("controller", w.cluster.API, gatewayTimeout)
	return rate
}

// post publishes a message over HTTP, and records the outcome.
func (w *Workload) post(server *apiclient.Client, a history.Attempt, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(w.running, timeout+2*stall)
	defer cancel()
	query := url.Values{"timeout": {timeout.String()}}
	if server.Cluster != "" {
		query.Set("cluster", server.Cluster)
	}
	status, body, err := send(ctx, server.HTTP, server.Base+"/topics/"+url.PathEscape(w.topic)+"/messages?"+query.Encode(), a.Value)
	if err != nil {
		w.rec.Finish(a, history.Unknown, wire.Receipt{}, err)
		return
	}
	outcome, receipt, err := readResponse(status, body)
	if err != nil && status != http.StatusServiceUnavailable && status != http.StatusGatewayTimeout {
		w.surprise("publish to %s: %v", server.Base, err)
	}
	w.rec.Finish(a, outcome, receipt, err)
}

func send(ctx context.Context, c *http.Client, address string, value []byte) (status int, body []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(value))
	if err != nil {
		return 0, nil, err
	}
	response, err := c.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	return response.StatusCode, body, err
}

// readResponse returns what the response to a publish says. An error that is not in Wiber's format
// may be a proxy's, which cannot know the outcome.
func readResponse(status int, body []byte) (history.Outcome, wire.Receipt, error) {
	if status == http.StatusOK {
		var receipt wire.Receipt
		if err := json.Unmarshal(body, &receipt); err != nil {
			return history.Unknown, wire.Receipt{}, err
		}
		return history.Acknowledged, receipt, nil
	}
	var answer struct {
		Error struct{ Code, Message string }
	}
	if json.Unmarshal(body, &answer) != nil || answer.Error.Code == "" {
		return history.Unknown, wire.Receipt{}, fmt.Errorf("status %d: %.100q", status, body)
	}
	err := fmt.Errorf("status %d: %s: %s", status, answer.Error.Code, answer.Error.Message)
	if status == http.StatusGatewayTimeout || status == http.StatusInternalServerError {
		return history.Unknown, wire.Receipt{}, err
	}
	return history.Refused, wire.Receipt{}, err
}
