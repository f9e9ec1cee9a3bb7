package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.SASLAuthenticate] = api{
		oldest: 0, newest: 2, need: access.NeedNothing,
		layout: layout{blob},
		handle: writes((*conn).authenticate),
	}
}

// authenticate answers a SaslAuthenticate request. After a failure, the connection is closed.
func (c *conn) authenticate(ctx context.Context, h header, req *kmsg.SASLAuthenticateRequest) error {
	resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
	var reply string
	var refused error
	if !c.sasl.started() {
		resp.ErrorCode, refused = illegalSASLState, clientErrorf("SaslAuthenticate must follow SaslHandshake")
	} else if reply, refused = c.takeToken(ctx, req.SASLAuthBytes); refused != nil {
		resp.ErrorCode = saslAuthenticationFailed
	}
	if resp.SASLAuthBytes = []byte(reply); refused != nil {
		resp.ErrorMessage = new(refused.Error())
	}
	if err := c.send(ctx, h, resp); err != nil {
		return err
	}
	return refused
}
