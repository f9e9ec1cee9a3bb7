package apiclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// RefusedError means that the controller has refused a request. It has the reason and the message
// from the response, and is printed in the same format as in kubectl.
type RefusedError struct {
	Code    int    // HTTP status
	Reason  string // NotFound, Conflict, Invalid, …
	Message string
}

// NotFound returns the error with which the controller refuses a request for a missing object.
func NotFound(kind, name string) error {
	return &RefusedError{http.StatusNotFound, string(v1alpha1.ReasonNotFound), fmt.Sprintf("%s %q not found", v1alpha1.Resource(kind), name)}
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("Error from server (%s): %s", e.Reason, e.Message)
}

// RefusalCode returns the HTTP status if err is a refusal by the controller, otherwise 0.
func RefusalCode(err error) int {
	if refused := new(RefusedError); errors.As(err, &refused) {
		return refused.Code
	}
	return 0
}

// decodeError converts an HTTP error response into an error. It recognizes two formats of the body:
// a Kubernetes metav1.Status, and {"error":{code,message}}, which Wiber uses outside the /apis
// paths. Any other body is taken to mean that a program other than Wiber has responded.
func decodeError(base string, header http.Header, status int, body []byte) error {
	var refusal struct {
		v1alpha1.Status
		Error struct {
			Code    string `json:"code"`
			Message string `json:"message"`
		} `json:"error"`
	}
	if strings.HasPrefix(header.Get("Content-Type"), "application/json") && json.Unmarshal(body, &refusal) == nil {
		switch {
		case refusal.Error.Message != "":
			reason := refusal.Error.Code
			if r, ok := v1alpha1.ReasonOfWord(reason); ok {
				// Spell the reason as a metav1.Status would: NOT_FOUND becomes NotFound.
				reason = string(r)
			}
			return &RefusedError{status, reason, refusal.Error.Message}
		case refusal.Message != "":
			return &RefusedError{status, cmp.Or(string(refusal.Reason), http.StatusText(status)), refusal.Message}
		}
	}
	return fmt.Errorf("unexpected response %d %s: %w", status, http.StatusText(status), StrangerError(base))
}

// UnreachableError means that no controller responds at its address.
type UnreachableError struct {
	Base string
	Err  error
}

func (e *UnreachableError) Error() string {
	return e.Advise(`Start a controller with "wiberctl up" or "wiberctl controller", or specify another address with --server.`).Error()
}

// Advise returns a "cannot connect" error whose last line is the given advice for the user.
func (e *UnreachableError) Advise(what string) error {
	return fmt.Errorf("cannot connect to the controller at %s: %w\n%s", e.Base, RootCause(e.Err), what)
}

func (e *UnreachableError) Unwrap() error { return e.Err }

// RootCause returns the part of a network error that users understand.
func RootCause(err error) error {
	if errors.Is(err, syscall.ECONNREFUSED) {
		return errors.New("connection refused")
	}
	var op *net.OpError
	if errors.As(err, &op) {
		return op.Err
	}
	var u *url.Error
	if errors.As(err, &u) {
		return u.Err
	}
	return err
}

// StrangerError returns the error for another program at the controller's address. It names the
// program if possible.
func StrangerError(base string) error {
	program := ""
	if u, err := url.Parse(base); err == nil && access.IsLoopback(context.Background(), u.Hostname()) {
		if holder := proc.DescribePort("tcp", u.Host, syscall.EADDRINUSE); holder.PID != 0 {
			program = fmt.Sprintf(": pid %d (%s)", holder.PID, holder.Command)
		}
	}
	return fmt.Errorf(`another program, not a Wiber controller, is listening on %s%s
If your controller uses another port, specify it with GATEWAY_PORT=8090 or --server http://127.0.0.1:8090.
To start a controller on that port: GATEWAY_PORT=8090 wiberctl up`, base, program)
}

// CertificateError means that a server's certificate was not accepted. Retrying does not help.
type CertificateError struct {
	Err    *tls.CertificateVerificationError
	Advice string // what the user can do
}

func (e *CertificateError) Unwrap() error { return e.Err }

func (e *CertificateError) Error() string {
	cause := e.Err.Err.Error()
	if errors.As(e.Err.Err, new(x509.UnknownAuthorityError)) {
		cause = "certificate signed by unknown authority" // without x509's details about each candidate
	}
	return fmt.Sprintf("cannot verify the server: %s\n%s", cause, e.Advice)
}
