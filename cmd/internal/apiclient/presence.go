package apiclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/apiserver"
)

// Presence is the kind of process that listens at the controller's address.
type Presence int

// The values of Presence.
const (
	Absent     Presence = iota // no process
	Controller                 // a controller
	Stranger                   // another program
	OtherUser                  // a process of another user
)

// Look returns which process listens at the controller's address.
func (c *Client) Look(ctx context.Context) (Presence, error) {
	if c.Err != nil {
		return Absent, c.Err
	}
	limited, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(limited, http.MethodGet, c.Base+"/healthz", nil)
	if err != nil {
		return Absent, fmt.Errorf("--server %s: %w", c.Base, err)
	}
	resp, err := c.HTTP.Do(req)
	switch {
	case ctx.Err() != nil:
		return Absent, context.Cause(ctx)
	case errors.Is(err, syscall.ECONNREFUSED):
		return Absent, nil
	case errors.As(err, new(*access.OwnerError)):
		return OtherUser, nil
	case errors.As(err, new(*access.SettingError)):
		return Absent, RootCause(err)
	case errors.As(err, new(*CertificateError)):
		return Absent, fmt.Errorf("%s: %w", c.Base, RootCause(err))
	case err != nil && isDialError(err):
		return Absent, &UnreachableError{c.Base, err}
	case err != nil:
		return Stranger, nil
	}
	resp.Body.Close()
	if strings.HasPrefix(resp.Header.Get("Server"), apiserver.ServerName) {
		return Controller, nil
	}
	return Stranger, nil
}

func isDialError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}
