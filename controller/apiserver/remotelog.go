package apiserver

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	// reconnectEvery is the pause between attempts to follow the log of a node that is down.
	reconnectEvery = 250 * time.Millisecond
	// remoteBlock is the size of the blocks in which a node's log is passed on to the client.
	remoteBlock = 128 << 10
)

// markerPrefix is the prefix of marker lines. They are not in the log file: they are inserted when
// the log is read, for example to mark a restart of the node.
var markerPrefix = []byte("--- ")

// remoteLog reads the log of a node on another machine from the node's /v1/logs. If the client
// follows the log, remoteLog reconnects after a restart of the node and continues after the last
// line that it has passed on.
//
// remoteLog reads in a goroutine of its own. Other goroutines may do only three things: receive
// from blockc, call cancel, and read err once blockc is closed.
type remoteLog struct {
	s           *Server
	cluster, id string
	query       url.Values

	blockc chan []byte // blocks of lines; closed when reading has ended, after err is set
	err    error
	cancel context.CancelFunc

	// These fields keep lines from being passed on twice. last is the latest timestamp seen in the
	// log so far. count is the number of lines passed on, starting with the first line that has
	// this timestamp. After a reconnect the node sends those lines again, and skip is the number of
	// them that still have to be dropped.
	last        time.Time
	count, skip int
}

// openRemoteLog starts to read the log that a request asks for.
func (s *Server) openRemoteLog(r *http.Request, o proc.LogOptions) (lineSource, error) {
	ctx, cancel := context.WithCancel(r.Context())
	l := &remoteLog{s: s, cluster: cluster(r), id: r.PathValue("id"), query: r.URL.Query(), blockc: make(chan []byte), cancel: cancel}
	l.query.Del("cluster")
	if o.Follow {
		go l.follow(ctx)
		return l, nil
	}
	body, err := s.getLog(ctx, l.cluster, l.id, "/v1/logs", l.query)
	if err != nil {
		cancel()
		return nil, err
	}
	go func() {
		defer close(l.blockc)
		l.err = l.copy(ctx, body)
	}()
	return l, nil
}

// follow sends the lines of the log to blockc until ctx ends. Whenever a request to the node ends
// or fails, it makes a new one.
func (l *remoteLog) follow(ctx context.Context) {
	defer close(l.blockc)
	ticker := l.s.clock.NewTicker(reconnectEvery)
	defer ticker.Stop()
	for reported := false; ctx.Err() == nil; {
		body, err := l.s.getLog(ctx, l.cluster, l.id, "/v1/logs", l.query)
		switch {
		case err == nil:
			reported = false
			// The error does not matter: the next request continues where this one ended.
			_ = l.copy(ctx, body)
			l.resume()
		case !reported && ctx.Err() == nil:
			reported = true
			l.send(ctx, fmt.Appendf(nil, "--- node %s is not responding; waiting for it ---\n", l.id))
		}
		select {
		case <-ctx.Done():
		case <-ticker.C():
		}
	}
	l.err = ctx.Err()
}

// resume changes the query so that the next request continues at the timestamp l.last. The node
// will repeat the lines that have this timestamp, so resume also sets l.skip to drop them.
func (l *remoteLog) resume() {
	if l.last.IsZero() {
		return
	}
	l.query = url.Values{"follow": {"true"}, "resume": {l.last.UTC().Format(time.RFC3339Nano)}}
	l.skip = l.count
}

// copy sends the new lines in the body of a response to blockc, and closes the body. It returns
// io.EOF if it has read the whole body.
func (l *remoteLog) copy(ctx context.Context, body io.ReadCloser) error {
	defer body.Close()
	lines := bufio.NewReaderSize(body, remoteBlock)
	var block []byte
	for {
		line, err := lines.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			err = nil
		}
		if err == nil && l.isNew(line) {
			block = append(block, line...)
		}
		if len(block) > 0 && (err != nil || lines.Buffered() == 0 || len(block) >= remoteBlock) {
			l.send(ctx, block)
			block = nil
		}
		if err != nil {
			return err
		}
	}
}

// isNew reports whether a line must be passed on. It returns false for a line that the node repeats
// after a reconnect. It updates last, count and skip.
func (l *remoteLog) isNew(line []byte) bool {
	if bytes.HasPrefix(line, markerPrefix) {
		return l.skip == 0
	}
	if at, ok := proc.LineTime(line); ok && at.After(l.last) {
		l.last = at
		l.count, l.skip = 0, 0
	}
	if l.skip > 0 {
		l.skip--
		return false
	}
	l.count++
	return true
}

func (l *remoteLog) send(ctx context.Context, block []byte) {
	select {
	case l.blockc <- block:
	case <-ctx.Done():
	}
}

// Next returns the next block of lines, and waits for it if necessary. At the end of the log it
// returns io.EOF, like proc.LogReader.Next.
func (l *remoteLog) Next(ctx context.Context) ([]byte, error) {
	select {
	case block, ok := <-l.blockc:
		if !ok {
			return nil, l.err
		}
		return block, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Close stops the goroutine that reads the log, and waits until it has ended.
func (l *remoteLog) Close() error {
	l.cancel()
	for range l.blockc {
	}
	return nil
}

// remoteLogRuns asks a node on another machine to list its incarnations (starts) that have a log.
func (s *Server) remoteLogRuns(r *http.Request) (list []proc.Incarnation, err error) {
	body, err := s.getLog(r.Context(), cluster(r), r.PathValue("id"), "/v1/logs/incarnations", nil)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	err = json.NewDecoder(body).Decode(&list)
	return list, err
}

// getLog asks a node for its log, and returns the body of the response.
func (s *Server) getLog(ctx context.Context, cluster, id, path string, query url.Values) (io.ReadCloser, error) {
	addr, err := s.back.NodeAddr(cluster, id)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(addr)
	if n, err := s.back.Node(cluster, id); err == nil && n.Status.Phase == v1alpha1.NodeUnknown {
		// The node is known not to respond, so a request would only time out.
		return nil, notResponding(id, host)
	}
	u := url.URL{Scheme: "http", Host: addr, Path: path, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	resp, err := s.nodes.RoundTrip(req)
	if err != nil {
		return nil, notResponding(id, host)
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	var refusal struct{ Error struct{ Message string } }
	if json.NewDecoder(io.LimitReader(resp.Body, remoteBlock)).Decode(&refusal) != nil {
		refusal.Error.Message = resp.Status
	}
	reason := v1alpha1.ReasonServiceUnavailable
	if resp.StatusCode == http.StatusNotFound {
		reason = v1alpha1.ReasonNotFound
	}
	return nil, v1alpha1.NewStatus(reason, "node %s on %s: %s", id, host, refusal.Error.Message)
}

func notResponding(id, host string) error {
	return v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "node %s is not responding on %s; while it is down, read its log on that machine", id, host)
}
