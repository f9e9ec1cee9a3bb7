package cli

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// maxSASLBytes limits the size of a response during a login.
const maxSASLBytes = 64 << 10

// errKafkaLogin means that the Kafka port has refused a login. It is returned wrapped, with the
// reason.
var errKafkaLogin = errors.New("the Kafka port refused the login")

// isLockedOut reports whether a connection failed for a reason that a retry cannot fix.
func isLockedOut(err error) bool {
	if refused := new(wire.Error); errors.As(err, &refused) {
		return refused.Code == wire.NoPassword || refused.Code == wire.Denied
	}
	return errors.Is(err, errKafkaLogin) || errors.As(err, new(*apiclient.CertificateError)) || errors.As(err, new(*access.SettingError))
}

// checkAccess returns an error with advice if the nodes refuse this client. It returns nil if they
// accept it or do not respond. It asks in the text protocol, because the Kafka port closes the
// connection of a client without permissions and gives no reason.
func checkAccess(ctx context.Context, text *client.Client) error {
	if _, err := text.Info(ctx); isLockedOut(err) {
		return err
	}
	return nil
}

// kafkaAddresses returns the addresses of the nodes' Kafka ports.
func kafkaAddresses(nodes []v1alpha1.NodeSpec) (addresses []string) {
	for _, n := range nodes {
		host, port := n.KafkaAddress()
		addresses = append(addresses, net.JoinHostPort(host, strconv.Itoa(port)))
	}
	return addresses
}

// connectKafka connects to a Kafka port and logs in with SASL/PLAIN if necessary. It decides this
// for each connection: a node on loopback may need no password, but may refer the client to other
// nodes that do.
//
// The Kafka port does not tell a client whether a password is required, but the text protocol does.
// So the caller must first make a request in the text protocol, which sets a.passwordNeeded if the
// node asks for a password.
func (a *app) connectKafka(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := a.connect(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if access.OnLoopback(conn) && !a.passwordNeeded.Load() {
		return conn, nil // no login is needed: the kernel tells the node which user has connected
	}
	name, password, err := a.login()
	if err != nil {
		return conn, nil // the cluster may allow clients without a password
	}
	limited, cancel := context.WithTimeout(ctx, helloTimeout)
	defer cancel()
	return logInOrClose(limited, conn, name, password)
}

// logInOrClose logs in before ctx ends and returns conn, or else closes it.
func logInOrClose(ctx context.Context, conn net.Conn, name, password string) (net.Conn, error) {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	err := logInWithSASL(conn, name, password)
	if !stop() {
		err = fmt.Errorf("log in: %w", context.Cause(ctx))
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func logInWithSASL(conn net.Conn, name, password string) error {
	handshake := kmsg.SASLHandshakeResponse{Version: 1}
	if err := askKafka(conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}, &handshake); err != nil {
		return err
	}
	if handshake.ErrorCode != 0 {
		return fmt.Errorf("%w: Kafka error %d", errKafkaLogin, handshake.ErrorCode)
	}
	result := kmsg.SASLAuthenticateResponse{Version: 1}
	switch err := askKafka(conn, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("\x00" + name + "\x00" + password)}, &result); {
	case err != nil:
		return err
	case result.ErrorCode == 0:
		return nil
	case result.ErrorMessage != nil:
		return fmt.Errorf("%w: %s", errKafkaLogin, *result.ErrorMessage)
	}
	return fmt.Errorf("%w: Kafka error %d", errKafkaLogin, result.ErrorCode)
}

// askKafka sends a request and reads its response. req must use a version of the Kafka protocol
// without tagged fields, because askKafka cannot parse them in the header of the response.
func askKafka(conn net.Conn, req kmsg.Request, resp kmsg.Response) error {
	if _, err := conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("wiberctl")).AppendRequest(nil, req, 0)); err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	const correlationBytes = 4
	if size < correlationBytes || size > maxSASLBytes {
		return fmt.Errorf("%s does not respond with Kafka's protocol", conn.RemoteAddr())
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(conn, body); err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	return resp.ReadFrom(body[correlationBytes:])
}
