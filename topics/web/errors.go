package web

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// Codes of errors that the text protocol does not have.
const (
	NotFound             wire.Code = "NOT_FOUND" // no such path
	NoGroup              wire.Code = "NO_GROUP"  // no such consumer group
	MethodNotAllowed     wire.Code = "METHOD_NOT_ALLOWED"
	Conflict             wire.Code = "CONFLICT" // the change is refused; the error text says why
	AlreadyExists        wire.Code = "ALREADY_EXISTS"
	NotReady             wire.Code = "NOT_READY"
	Hung                 wire.Code = "HUNG" // a loop of the node makes no progress
	UnsupportedMediaType wire.Code = "UNSUPPORTED_MEDIA_TYPE"
	Partial              wire.Code = "PARTIAL" // only some of the messages were acknowledged
)

// reasons maps error codes to status reasons, which determine the HTTP status. Codes that
// v1alpha1.ReasonOfWord recognises are not listed.
var reasons = map[wire.Code]v1alpha1.StatusReason{
	wire.UnknownVerb: v1alpha1.ReasonBadRequest,
	wire.BadTopic:    v1alpha1.ReasonBadRequest,
	wire.Range:       v1alpha1.ReasonBadRequest,
	wire.NoTopic:     v1alpha1.ReasonNotFound,
	NoGroup:          v1alpha1.ReasonNotFound,
	wire.Gap:         v1alpha1.ReasonConflict,
	wire.Reused:      v1alpha1.ReasonConflict,
	wire.Unreadable:  v1alpha1.ReasonConflict,
	wire.Fenced:      v1alpha1.ReasonConflict,
	wire.NoProducer:  v1alpha1.ReasonConflict,
	wire.Partitions:  v1alpha1.ReasonServiceUnavailable,
	wire.NoQuorum:    v1alpha1.ReasonServiceUnavailable,
	wire.Busy:        v1alpha1.ReasonServiceUnavailable,
	NotReady:         v1alpha1.ReasonServiceUnavailable,
	Hung:             v1alpha1.ReasonServiceUnavailable,
	Partial:          v1alpha1.ReasonInternalError,
}

// Status returns err as a Status. err must wrap a *v1alpha1.Status or a *wire.Error; otherwise the
// result is nil.
func Status(err error) *v1alpha1.Status {
	var st *v1alpha1.Status
	var e *wire.Error
	if errors.As(err, &st) || !errors.As(err, &e) {
		return st
	}
	reason, ok := v1alpha1.ReasonOfWord(string(e.Code))
	if !ok {
		reason = reasons[e.Code]
	}
	return v1alpha1.NewStatus(reason, "%s", e.Text)
}

// WriteError answers with a *wire.Error or *v1alpha1.Status, as {"error":{"code":…,"message":…}}.
func WriteError(w http.ResponseWriter, err error) {
	body := append(ErrorJSON(err), '\n')
	// The client may still be sending its request body. With a Content-Length, it can tell that the
	// response is complete before the connection is closed.
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	WriteErrorHeader(w, err)
	_, _ = w.Write(body) // an error means that the client has disconnected
}

// WriteErrorHeader sends the header of a response that contains an error.
func WriteErrorHeader(w http.ResponseWriter, err error) {
	status := int(Status(err).Code)
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	setHeader(w)
	w.WriteHeader(status)
}

// ErrorJSON returns what WriteError writes, without the line end.
func ErrorJSON(err error) []byte {
	type body struct {
		Code    string `json:"code"`
		Message string `json:"message"`
	}
	st := Status(err)
	b := body{st.Reason.Word(), st.Message}
	if e := new(wire.Error); errors.As(err, &e) {
		b.Code = string(e.Code)
	}
	text, _ := encode(map[string]body{"error": b}) // strings can always be encoded
	return bytes.TrimSpace(text)
}

// WriteJSON answers with a value as JSON. If it returns an error, it has written nothing.
func WriteJSON(w http.ResponseWriter, status int, v any) error {
	body, err := encode(v)
	if err != nil {
		return fmt.Errorf("encode the response: %w", err)
	}
	setHeader(w)
	w.WriteHeader(status)
	_, _ = w.Write(body) // an error means that the client has disconnected
	return nil
}

func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	return b.Bytes(), err
}

func setHeader(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
}
