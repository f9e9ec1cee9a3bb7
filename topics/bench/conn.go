package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const maxResponseBytes = 128 << 20

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("wiberctl-bench"))

// conn is a connection to a Kafka port. One goroutine may write while another reads. conn does not
// support the request versions that Kafka calls "flexible", which have tagged fields.
type conn struct {
	net.Conn
	r       *bufio.Reader
	in, out []byte
	written int32
	read    int32
}

// dial opens a connection that is closed when the run ends.
func (r *run) dial(address string) (*conn, error) {
	nc, err := r.Dial(r.ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("connect to the Kafka port: %w", err)
	}
	context.AfterFunc(r.ctx, func() { nc.Close() })
	return &conn{Conn: nc, r: bufio.NewReader(nc)}, nil
}

func (c *conn) send(req kmsg.Request) error {
	c.written++
	c.out = formatter.AppendRequest(c.out[:0], req, c.written)
	_, err := c.Write(c.out)
	return c.explain(err)
}

// receive reads the next response into resp. The byte slices in resp are valid only until the next
// call of receive.
func (c *conn) receive(resp kmsg.Response) error {
	header, err := c.r.Peek(8)
	if err != nil {
		return c.explain(err)
	}
	c.read++
	size := int(binary.BigEndian.Uint32(header))
	if size < 4 || size > maxResponseBytes || int32(binary.BigEndian.Uint32(header[4:])) != c.read {
		return fmt.Errorf("%s does not respond with Kafka's protocol", c.RemoteAddr())
	}
	c.in = slices.Grow(c.in[:0], 4+size)[:4+size]
	if _, err := io.ReadFull(c.r, c.in); err != nil {
		return c.explain(err)
	}
	return c.explain(resp.ReadFrom(c.in[8:]))
}

func (c *conn) ask(req kmsg.Request, resp kmsg.Response) error {
	resp.SetVersion(req.GetVersion())
	if err := c.send(req); err != nil {
		return err
	}
	return c.receive(resp)
}

func (c *conn) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the connection to the Kafka port %s failed: %w", c.RemoteAddr(), err)
}

// codeError converts the Kafka error code of a partition to an error. It returns nil for code 0.
// message is the node's text for the error, or nil if the response has none.
func codeError(topic string, partition int32, code int16, message *string) error {
	const offsetOutOfRange, notLeader = 1, 6
	switch {
	case code == 0:
		return nil
	case code == notLeader:
		return fmt.Errorf("%s/%d: the leader has changed; run the benchmark again", topic, partition)
	case code == offsetOutOfRange:
		return fmt.Errorf("%s/%d: messages expired before they were read", topic, partition)
	case message != nil:
		return fmt.Errorf("%s/%d: %s (Kafka error %d)", topic, partition, *message, code)
	}
	return fmt.Errorf("%s/%d: Kafka error %d", topic, partition, code)
}
