package kafka

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/web"
)

const (
	// idleTimeout is how long a connection may be without requests before it is closed, like Kafka's
	// connections.max.idle.ms.
	idleTimeout = 10 * time.Minute
	// readTimeout is how long the server waits for the rest of a request that has begun to arrive.
	// writeTimeout is how long it waits for the client to read a response. Memory for requests and
	// responses is reserved from budgets that all connections share. If a connection holds memory
	// that other connections are waiting for, both timeouts are shortened to patienceWhenFull.
	readTimeout      = 10 * time.Second
	writeTimeout     = time.Minute
	patienceWhenFull = time.Second
	// linger is how long a client has to read the last responses when the node shuts down.
	linger = 250 * time.Millisecond

	// smallBytes is the size of a connection's read buffer. A request of at most this size is read
	// without reserving memory from a budget.
	smallBytes = 8 << 10
	// maxInFlight limits the unanswered produce requests of a connection.
	maxInFlight = 256
)

// conn is a client's connection.
//
// The client's requests are answered in order. Produce requests are pipelined: readLoop submits a
// request's batches and puts the pending reply in a queue. writeLoop sends each reply when its
// batches are stored. For any other request, readLoop waits until the queue is empty, and then
// writes the response itself.
type conn struct {
	*Server
	nc       net.Conn
	in       *bufio.Reader
	client   Client     // client.ID is the client id that came with the current request
	incoming *web.Lease // from Server.arriving, for the current request
	structs  *web.Lease // from Server.decoded, for the current request

	// Only readLoop uses the following four fields.
	api     kmsg.Key // the kind of the current request
	who     access.Client
	sasl    saslState
	unwatch func() // stops watching for changes of the client's permissions; see conn.become

	abort func() // closes the connection and ends its waits; it does not block

	producec  chan *produceReply
	producing sync.WaitGroup // counts the replies in producec and the one that is being written
	firsts    firstBatches
	checkAt   time.Duration // when conn.abandonedProduce may check the connection again
	fetchTurn int           // index of the partition at which the next fetch starts reading; see fetch.read
}

func newConn(s *Server, nc net.Conn) *conn {
	host, _, _ := net.SplitHostPort(nc.RemoteAddr().String())
	return &conn{Server: s, nc: nc, in: bufio.NewReaderSize(nc, smallBytes), client: Client{Host: host}, incoming: s.arriving.NewLease(), structs: s.decoded.NewLease()}
}

// serve handles the connection until it has ended. It takes two contexts. When "drain" is
// cancelled, serve reads no further requests. When "hard" is cancelled, serve closes the connection
// without waiting for outstanding responses.
func (c *conn) serve(drain, hard context.Context) {
	hard, cut := context.WithCancel(hard)
	defer cut()
	reading, stop := context.WithCancel(web.WithClient(drain, c.o.Clock, c.isGone))
	defer stop()
	c.abort = func() {
		stop()
		cut()
	}
	c.unwatch = func() {}
	c.become(c.o.Guard.ClientOn(c.nc))
	defer func() { c.unwatch() }()
	defer context.AfterFunc(drain, func() { _ = c.nc.SetReadDeadline(timesvc.Deadline(0)) })()
	defer context.AfterFunc(hard, func() { c.nc.Close() })()
	c.producec = make(chan *produceReply, maxInFlight)
	var writer sync.WaitGroup
	writer.Go(func() { c.writeLoop(hard) })
	err := c.readLoop(reading)
	c.arrived()
	if missing, ok := errors.AsType[*unsupportedError](err); ok {
		c.logMissing(missing)
	} else if refused, ok := errors.AsType[*clientError](err); ok {
		c.log.Warn("closed the connection of a Kafka client", "addr", c.nc.RemoteAddr().String(), "client", c.client.ID, "reason", refused.reason)
	}
	close(c.producec)
	writer.Wait()
	if drain.Err() != nil {
		// If a socket is closed while it has unread requests, TCP resets the connection, and the
		// client may lose the last responses. So close only the sending side, and discard incoming
		// data for a short time.
		if tcp, ok := c.nc.(interface{ CloseWrite() error }); ok {
			_ = tcp.CloseWrite()
		}
		_ = c.nc.SetReadDeadline(timesvc.Deadline(linger))
		_, _ = io.Copy(io.Discard, c.nc)
	}
}

// isGone reports whether the current request should stop waiting for memory. A producer with
// acks=0 closes its connection without waiting, and its last batches must still be stored.
func (c *conn) isGone() bool {
	if c.api == kmsg.Produce {
		return web.IsBroken(c.nc)
	}
	return access.Ended(c.nc)
}

// clientError is a mistake of the client. The server closes the connection and logs the reason.
type clientError struct{ reason string }

func (e *clientError) Error() string { return e.reason }

func clientErrorf(format string, args ...any) error {
	return &clientError{fmt.Sprintf(format, args...)}
}

// readLoop handles requests until ctx ends or there is an error.
func (c *conn) readLoop(ctx context.Context) error {
	for ctx.Err() == nil {
		if c.in.Buffered() == 0 {
			if _ = c.nc.SetReadDeadline(timesvc.Deadline(idleTimeout)); ctx.Err() != nil {
				break
			}
			if _, err := c.in.Peek(1); err != nil {
				return err
			}
			if access.IsExposed(c.nc) {
				return clientErrorf("%v; set security.protocol=SASL_SSL in the client", access.ErrNeedsTLS)
			}
		}
		h, body, err := c.readRequest(ctx)
		if err != nil {
			return err
		}
		err = c.handle(ctx, h, body.bytes)
		if body.free(); err != nil {
			return err
		}
	}
	return nil
}

// header is the part of a request's header that has a fixed size.
type header struct {
	size         int // the number of bytes in the request after this header
	key, version int16
	correlation  uint32
}

// readRequest reads a request. It checks the API and the size before it reads the body.
func (c *conn) readRequest(ctx context.Context) (h header, body *buffer, err error) {
	var head [12]byte
	if err := c.readFull(ctx, head[:4], nil); err != nil {
		return h, nil, err
	}
	if h.size = int(int32(binary.BigEndian.Uint32(head[:]))) - 8; h.size < 0 || h.size > maxProduceBytes {
		return h, nil, clientErrorf("it sent %q instead of the size of a request; this port supports only the Kafka protocol", head[:4])
	}
	if err := c.readFull(ctx, head[4:], nil); err != nil {
		return h, nil, err
	}
	h.key, h.version = int16(binary.BigEndian.Uint16(head[4:])), int16(binary.BigEndian.Uint16(head[6:]))
	h.correlation = binary.BigEndian.Uint32(head[8:])
	if err := h.check(); err != nil {
		return h, nil, err
	}
	if err := c.checkLogin(h); err != nil {
		return h, nil, err
	}
	c.api = kmsg.Key(h.key)
	body, err = c.readBody(ctx, h.size)
	return h, body, err
}

// readBody reads the rest of a request.
func (c *conn) readBody(ctx context.Context, size int) (*buffer, error) {
	if size <= smallBytes {
		body := newBuffer(size)
		body.bytes = body.bytes[:size]
		return body, c.readFull(ctx, body.bytes, nil)
	}
	// Reserve memory only when the body has begun to arrive.
	err := c.patiently(ctx, c.nc.SetReadDeadline, readTimeout, nil, func() error {
		_, err := c.in.Peek(smallBytes)
		return err
	})
	if err != nil {
		return nil, err
	}
	// At first, reserve at most a quarter of the budget, so that a few clients that never complete
	// their requests cannot block all others.
	body := new(buffer)
	for n := min(size, int(c.arriving.Total()/4)); len(body.bytes) < size; n = size {
		part := body
		if err := c.incoming.Grow(ctx, int64(n-len(part.bytes))); err != nil {
			return nil, err
		}
		body = newBuffer(n)
		body.bytes = append(body.bytes, part.bytes...)[:n]
		rest := body.bytes[len(part.bytes):]
		part.free()
		if err := c.readFull(ctx, rest, c.arriving); err != nil {
			return nil, err
		}
	}
	return body, nil
}

// arrived releases the memory that readBody has reserved from the budget Server.arriving. A
// produce request also needs memory from a second budget, Server.requests, and calls arrived only
// after it has got that memory. That way its memory is still counted while it waits for the second
// budget.
func (c *conn) arrived() { c.incoming.Release() }

// readFull fills p from the connection. If the caller holds memory from a budget, it passes that
// budget, so that a slow read is given up when other connections need the memory. Otherwise budget
// is nil.
func (c *conn) readFull(ctx context.Context, p []byte, budget *web.Budget) error {
	read := func() error {
		n, err := io.ReadFull(c.in, p)
		p = p[n:]
		return err
	}
	if len(p) <= c.in.Buffered() {
		return read()
	}
	return c.patiently(ctx, c.nc.SetReadDeadline, readTimeout, budget, read)
}

// write sends p. If the caller holds memory from a budget, it passes that budget, so that a slow
// write is given up when other connections need the memory. Otherwise budget is nil.
func (c *conn) write(p []byte, budget *web.Budget) error {
	if err := c.faults.awaitResume(context.Background()); err != nil {
		return err
	}
	if access.IsTLS(c.nc) {
		return c.writeTLS(p, budget)
	}
	return c.patiently(context.Background(), c.nc.SetWriteDeadline, writeTimeout, budget, func() error {
		n, err := c.nc.Write(p)
		p = p[n:]
		return err
	})
}

// writeTLS is write for a TLS connection, with the same time limits. It cannot retry with short
// deadlines, because a TLS connection is unusable after a write has timed out. Instead, a timer
// decides when to give up, and only then sets the deadline.
func (c *conn) writeTLS(p []byte, budget *web.Budget) error {
	written := make(chan struct{})
	defer close(written)
	defer c.o.Clock.AfterFunc(patienceWhenFull, func() {
		timer := c.o.Clock.NewTimer(patienceWhenFull)
		defer timer.Stop()
		for waited := patienceWhenFull; waited < writeTimeout && !c.isWanted(budget); waited += patienceWhenFull {
			select {
			case <-written:
				return
			case <-timer.C():
				timer.Reset(patienceWhenFull)
			}
		}
		_ = c.nc.SetWriteDeadline(timesvc.Deadline(0))
	}).Stop()
	_, err := c.nc.Write(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return clientErrorf("it has not read the response in time")
	}
	return err
}

// patiently calls transfer, which is a read or a write, with a short deadline. Each time the
// deadline passes, it calls transfer again. It gives up when the total wait reaches limit, or
// earlier if other connections are waiting for memory from budget.
func (c *conn) patiently(ctx context.Context, setDeadline func(time.Time) error, limit time.Duration, budget *web.Budget, transfer func() error) error {
	for waited := patienceWhenFull; ; waited += patienceWhenFull {
		_ = setDeadline(timesvc.Deadline(patienceWhenFull))
		err := transfer()
		switch {
		case !errors.Is(err, os.ErrDeadlineExceeded) || ctx.Err() != nil:
			return err
		case waited >= limit || c.isWanted(budget):
			return clientErrorf("it has not completed its request, or has not read the response, for %s", waited)
		}
	}
}

// handle decodes a request and answers it. It does not keep body.
func (c *conn) handle(ctx context.Context, h header, body []byte) error {
	defer c.arrived()
	defer c.structs.Release()
	if err := c.faults.awaitResume(ctx); err != nil {
		return err
	}
	if h.key == kmsg.ApiVersions.Int16() && !apis[kmsg.ApiVersions].offers(h.version) {
		c.producing.Wait()
		return c.write(appendResponse(nil, h.correlation, versions(0, unsupportedVersion)), nil)
	}
	req, clientID, err := decodeRequest(h, body, func(elements int) error { return c.reserveElements(ctx, h, elements) })
	if err != nil {
		return err
	}
	if c.client.ID != string(clientID) {
		c.client.ID = string(clientID)
	}
	a := apis[c.api]
	if !a.pipelined {
		c.arrived()
		c.producing.Wait()
	}
	if c.abandoned() {
		return io.EOF
	}
	return a.handle(c, ctx, h, req)
}

// send writes a response that contains no messages. A large response counts against the budget
// Server.sending until it is sent. If resp is nil, send returns an error, which closes the connection.
func (c *conn) send(ctx context.Context, h header, resp kmsg.Response) error {
	if resp == nil {
		return io.EOF
	}
	encoded := appendResponse(nil, h.correlation, resp)
	if len(encoded) <= smallBytes {
		c.structs.Release()
		return c.write(encoded, nil)
	}
	reserved, err := c.sending.Acquire(ctx, int64(len(encoded)))
	if err != nil {
		return err
	}
	defer c.sending.Release(reserved)
	c.structs.Release()
	return c.write(encoded, c.sending)
}

// appendResponse appends a response with its size and header.
func appendResponse(b []byte, correlation uint32, resp kmsg.Response) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint64(b, uint64(correlation)) // the first 4 bytes are for the size, which is set below
	// In newer ("flexible") versions, the header ends with a list of tagged fields, which is empty
	// here. A response to ApiVersions never has this list, because the client must be able to read
	// it before it knows which versions the server supports.
	if resp.IsFlexible() && resp.Key() != kmsg.ApiVersions.Int16() {
		b = append(b, 0)
	}
	b = resp.AppendTo(b)
	binary.BigEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return b
}

// buffer is memory for a request or a response. Buffers are reused, because otherwise as much as a
// megabyte would have to be zeroed and garbage-collected for each batch.
type buffer struct{ bytes []byte }

// bufferPools has the free buffers. Those in pool i have a capacity of 1 KiB << i.
var bufferPools [15]sync.Pool

// newBuffer returns an empty buffer with room for n bytes.
func newBuffer(n int) *buffer {
	for i := range bufferPools {
		if size := 1 << 10 << i; n <= size {
			if b, ok := bufferPools[i].Get().(*buffer); ok {
				return b
			}
			n = size
			break
		}
	}
	return &buffer{make([]byte, 0, n)}
}

// free makes the buffer available for reuse.
func (b *buffer) free() {
	for i := range bufferPools {
		if cap(b.bytes) == 1<<10<<i {
			b.bytes = b.bytes[:0]
			bufferPools[i].Put(b)
			return
		}
	}
}
