package web

import (
	"errors"
	"net/http"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// Refusal converts an error of package access to a protocol error.
func Refusal(err error) *wire.Error {
	if errors.Is(err, access.ErrPassword) {
		return wire.Errorf(wire.NoPassword, "%v", err)
	}
	return wire.Errorf(wire.Denied, "%v", err)
}

// Check returns a protocol error unless the client that sent r has the given permission. subject is
// the topic or, for NeedAdmin, a description of the action for the error text.
func Check(r *http.Request, need access.Need, subject string) error {
	if err := access.ClientOf(r).Check(need, subject); err != nil {
		return Refusal(err)
	}
	return nil
}

// checkRoute checks the permission that a route requires. A permission for a topic is checked for
// the topic that the wildcard {topic} or {name} in the path matches.
func checkRoute(r *http.Request, need access.Need) error {
	subject := r.PathValue("topic") + r.PathValue("name")
	if need == access.NeedAdmin {
		subject = r.Method + " " + r.URL.EscapedPath()
	}
	return Check(r, need, subject)
}

// CheckPut returns an error unless the client of a request may create or change the topic t. The
// caller must already have checked that the client has write permission on t. create is true if the
// request only creates a topic, and never changes an existing one.
func CheckPut(r *http.Request, t *v1alpha1.Topic, create bool) error {
	switch {
	case !create:
		return Check(r, access.NeedAdmin, `change or apply topics (other names can use "wiberctl create topic" or ?create=true)`)
	case t.Annotations[v1alpha1.AnnotationRestoring] != "":
		return Check(r, access.NeedAdmin, "restore topics")
	}
	return nil
}
