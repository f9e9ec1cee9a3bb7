package kafka

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.SASLHandshake] = api{
		oldest: 0, newest: 1, need: access.NeedNothing,
		layout: layout{str},
		handle: writes((*conn).handshake),
	}
}

// handshake answers a SaslHandshake request. With version 0 of that request, the client next sends
// its tokens as raw bytes, without a request header. In that case handshake also reads and answers
// them.
func (c *conn) handshake(ctx context.Context, h header, req *kmsg.SASLHandshakeRequest) error {
	resp := req.ResponseKind().(*kmsg.SASLHandshakeResponse)
	resp.SupportedMechanisms = mechanisms
	var refused error
	switch {
	case c.sasl.mechanism != "":
		resp.ErrorCode, refused = illegalSASLState, clientErrorf("it has already logged in")
	case !slices.Contains(mechanisms, req.Mechanism):
		resp.ErrorCode, refused = unsupportedSASLMechanism, clientErrorf("the SASL mechanism %.40q is not supported; set sasl.mechanism to one of %s", req.Mechanism, strings.Join(mechanisms, ", "))
	}
	if err := c.send(ctx, h, resp); err != nil {
		return err
	}
	if refused != nil {
		return refused
	}
	c.sasl.mechanism = req.Mechanism
	for req.Version == 0 && !c.sasl.done {
		token, err := c.readToken(ctx)
		if err != nil {
			return err
		}
		reply, err := c.takeToken(ctx, token)
		if err != nil {
			return err
		}
		if err := c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...), nil); err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) readToken(ctx context.Context) ([]byte, error) {
	var size [4]byte
	if err := c.readFull(ctx, size[:], nil); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxLoginBytes {
		return nil, clientErrorf("its SASL token has %d bytes, and the limit is %d", n, maxLoginBytes)
	}
	token := make([]byte, n)
	return token, c.readFull(ctx, token, nil)
}
