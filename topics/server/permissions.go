package server

import (
	"context"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// needOf maps each verb to the permission that it requires. Only admin may use a verb that is
// missing here.
var needOf = map[wire.Verb]access.Need{
	wire.Auth:     access.NeedNothing,
	wire.Ping:     access.NeedNothing,
	wire.Help:     access.NeedNothing,
	wire.Quit:     access.NeedNothing,
	wire.Info:     access.NeedAny,
	wire.Nodes:    access.NeedAny,
	wire.Time:     access.NeedAny,
	wire.Unsub:    access.NeedAny,
	wire.Topics:   access.NeedRead,
	wire.Sub:      access.NeedRead,
	wire.History:  access.NeedRead,
	wire.Pub:      access.NeedWrite,
	wire.Pubn:     access.NeedWrite,
	wire.Producer: access.NeedWrite,
}

// loginTimeout is how long a client without any permission may stay connected. It is much longer
// than on the Kafka port, because a person may be typing the password.
const loginTimeout = 2 * time.Minute

var errAuth = wire.Errorf(wire.NoPassword, `a password is required: send "AUTH NAME PASSWORD" first; "wiberctl password NAME" prints the password`)

var errNoLogin = wire.Errorf(wire.NoPassword,
	`closing the connection, because it has not logged in within %d s: reconnect and send "AUTH NAME PASSWORD"; "wiberctl password NAME" prints the password`, loginTimeout/time.Second)

// authorize returns an error unless the client may make the request. Topic patterns need no check,
// because they select only the topics that the client may read.
func (s *session) authorize(q *wire.Request) *wire.Error {
	if s.client.IsAdmin() {
		return nil
	}
	need := needOf[q.Verb]
	var err error
	switch {
	case need == access.NeedNothing:
	case s.client.IsAnonymous() && s.isStranger():
		s.srv.log.Warn("refused a request: the client gave no password", "addr", s.conn.RemoteAddr().String())
		return errAuth
	case q.Restored != nil: // a restore sets timestamps, which affect all topics of the shard
		err = s.client.Check(access.NeedAdmin, "restore messages")
	case need == access.NeedAdmin, need == access.NeedAny:
		err = s.client.Check(need, "use "+q.Verb.String())
	case q.Verb == wire.Sub, q.Verb == wire.Topics:
		err = checkSelectors(s.client, q.Topics)
	default:
		err = s.client.Check(need, q.Topic.Name)
	}
	if err == nil {
		return nil
	}
	s.srv.log.Warn("refused a request: permission denied", "addr", s.conn.RemoteAddr().String(), "reason", err)
	e := web.Refusal(err)
	if q.Verb == wire.Pub || q.Verb == wire.Pubn {
		s.srv.CountRefused(1, wire.Denied)
	}
	return e
}

func checkSelectors(client access.Client, selectors []wire.TopicSelector) error {
	for _, t := range selectors {
		if !t.IsPattern() && !client.MayRead(t.Name) {
			return client.Check(access.NeedRead, t.Name)
		}
	}
	return client.Check(access.NeedAny, "")
}

// auth serves an AUTH request. A connection that has logged in cannot change to another name,
// because a session watches only its current name for lost permissions (see become). After a
// change, subscriptions from the old name would continue even if that name lost a permission.
func (s *session) auth(ctx context.Context, q *wire.Request) error {
	client, ok := s.srv.opts.Guard.LogIn(q.User, q.Password, s.conn.RemoteAddr().String())
	switch {
	case !ok:
		return s.answer(ctx, &reply{err: wire.Errorf(wire.NoPassword, `wrong name or password: "wiberctl password NAME" prints the password`)})
	case s.loggedIn && client.Name() != s.client.Name():
		return s.answer(ctx, &reply{err: wire.Errorf(wire.Syntax, "already logged in as %s: open a new connection for another name", s.client.Name())})
	case !s.loggedIn:
		s.loggedIn = true
		s.become(client)
	}
	return s.answer(ctx, &reply{text: wire.AppendOK(nil)})
}

// become sets the session's client. If that client later loses a permission, the connection is
// closed with an error. The error is BUSY as long as the client has some permission left, so that
// the client retries on a new connection. If the client has no permissions at all, the connection
// is closed after loginTimeout.
func (s *session) become(client access.Client) {
	stop := client.AfterLoss(func() {
		why := wire.Errorf(wire.Busy, "%v: reconnect", access.ErrRevoked)
		if err := client.Check(access.NeedAny, ""); err != nil {
			why = web.Refusal(err)
		}
		s.dismiss(why)
	})
	if s.unwatchClient != nil {
		s.unwatchClient()
	}
	s.client, s.unwatchClient = client, stop
	since := int64(0)
	if s.isStranger() {
		since = int64(s.srv.clock.Mono()) + 1
		timer := s.srv.clock.AfterFunc(loginTimeout, func() { s.dismissStranger(client) })
		s.unwatchClient = func() {
			stop()
			timer.Stop()
		}
	}
	s.strangerSince.Store(since)
}

// dismissStranger closes the connection with an error, unless the client has been given a
// permission while it was connected.
func (s *session) dismissStranger(client access.Client) {
	err := client.Check(access.NeedAny, "")
	if err == nil {
		return
	}
	s.srv.log.Info("connection closed: client has not logged in, or has no permissions", "addr", s.conn.RemoteAddr().String(), "name", client.Name())
	if client.IsAnonymous() {
		s.dismiss(errNoLogin)
		return
	}
	s.dismiss(wire.Errorf(wire.Denied, "closing the connection after %d s, because %v", loginTimeout/time.Second, err))
}

// isStranger reports whether the client has no permission at all. Such a client must not be able to
// take memory or connections away from the others.
func (s *session) isStranger() bool { return !s.client.May(access.NeedAny, "") }
