package v1alpha1

import (
	"errors"
	"fmt"
	"net/http"
)

// Status is an error of the HTTP API, in the JSON format of Kubernetes' metav1.Status. It
// implements the error interface, so a client can return a received Status as a Go error.
type Status struct {
	TypeMeta `json:",inline"`
	Metadata ListMeta `json:"metadata"`
	// Status is "Success" or "Failure".
	Status  string         `json:"status,omitempty"`
	Message string         `json:"message,omitempty"`
	Reason  StatusReason   `json:"reason,omitempty"`
	Details *StatusDetails `json:"details,omitempty"`
	// Code is the HTTP status code.
	Code int32 `json:"code,omitempty"`
}

// StatusDetails identifies the object that a Status is about.
type StatusDetails struct {
	Name   string        `json:"name,omitempty"`
	Group  string        `json:"group,omitempty"`
	Kind   string        `json:"kind,omitempty"`
	UID    string        `json:"uid,omitempty"`
	Causes []StatusCause `json:"causes,omitempty"`

	// Deprecated: RetryAfterSeconds is never set.
	RetryAfterSeconds int32 `json:"retryAfterSeconds,omitempty"`
}

// StatusCause is the error of one field.
type StatusCause struct {
	Reason  string `json:"reason,omitempty"`
	Message string `json:"message,omitempty"`
	Field   string `json:"field,omitempty"`
	// Line is the line of the request's body that has the error, counted from 1, or 0 if it is unknown.
	Line int `json:"line,omitempty"`
}

// StatusReason is the reason of an error in one word, for programs.
type StatusReason string

// The reasons of errors. Their names and HTTP status codes are the same as in Kubernetes.
const (
	ReasonBadRequest         StatusReason = "BadRequest"
	ReasonUnauthorized       StatusReason = "Unauthorized"
	ReasonForbidden          StatusReason = "Forbidden"
	ReasonNotFound           StatusReason = "NotFound"
	ReasonMethodNotAllowed   StatusReason = "MethodNotAllowed"
	ReasonAlreadyExists      StatusReason = "AlreadyExists"
	ReasonConflict           StatusReason = "Conflict"
	ReasonExpired            StatusReason = "Expired"
	ReasonTooLarge           StatusReason = "RequestEntityTooLarge"
	ReasonUnsupportedType    StatusReason = "UnsupportedMediaType"
	ReasonInvalid            StatusReason = "Invalid"
	ReasonInternalError      StatusReason = "InternalError"
	ReasonServiceUnavailable StatusReason = "ServiceUnavailable"
	ReasonTimeout            StatusReason = "Timeout"
)

// reasons maps each reason to its HTTP status code and to the error code that Word returns.
var reasons = map[StatusReason]struct {
	code int32
	word string
}{
	ReasonBadRequest:         {http.StatusBadRequest, "SYNTAX"},
	ReasonUnauthorized:       {http.StatusUnauthorized, "AUTH"},
	ReasonForbidden:          {http.StatusForbidden, "DENIED"},
	ReasonNotFound:           {http.StatusNotFound, "NOT_FOUND"},
	ReasonMethodNotAllowed:   {http.StatusMethodNotAllowed, "METHOD_NOT_ALLOWED"},
	ReasonAlreadyExists:      {http.StatusConflict, "ALREADY_EXISTS"},
	ReasonConflict:           {http.StatusConflict, "CONFLICT"},
	ReasonExpired:            {http.StatusGone, "EXPIRED"},
	ReasonTooLarge:           {http.StatusRequestEntityTooLarge, "TOO_LARGE"},
	ReasonUnsupportedType:    {http.StatusUnsupportedMediaType, "UNSUPPORTED_MEDIA_TYPE"},
	ReasonInvalid:            {http.StatusUnprocessableEntity, "INVALID"},
	ReasonInternalError:      {http.StatusInternalServerError, "INTERNAL"},
	ReasonServiceUnavailable: {http.StatusServiceUnavailable, "UNAVAILABLE"},
	ReasonTimeout:            {http.StatusGatewayTimeout, "TIMEOUT"},
}

// Word returns the error code for r, such as NOT_FOUND. HTTP paths outside of /apis report errors
// as {"error":{"code":…}} with this code, instead of as a Status. If the text protocol has a code
// for the same error, the two codes are equal.
func (r StatusReason) Word() string {
	if known, ok := reasons[r]; ok {
		return known.word
	}
	return reasons[ReasonInternalError].word
}

// ReasonOfWord is the reverse of Word. It returns the reason for an error code such as NOT_FOUND.
func ReasonOfWord(word string) (StatusReason, bool) {
	for reason, known := range reasons {
		if known.word == word {
			return reason, true
		}
	}
	return "", false
}

// The values of Status.Status.
const (
	StatusSuccess = "Success"
	StatusFailure = "Failure"
)

// Error returns the message.
func (s *Status) Error() string { return s.Message }

// NewStatus returns the Status of a request that failed for the given reason. Its Code is the HTTP
// status code for that reason, or 500 if the reason is unknown.
func NewStatus(reason StatusReason, format string, args ...any) *Status {
	code := int32(http.StatusInternalServerError)
	if known, ok := reasons[reason]; ok {
		code = known.code
	}
	return &Status{
		TypeMeta: TypeMeta{APIVersion: "v1", Kind: "Status"},
		Status:   StatusFailure,
		Message:  fmt.Sprintf(format, args...),
		Reason:   reason,
		Code:     code,
	}
}

// NewSuccess returns the Status for a request that succeeded but has no object to return, such as a
// deletion.
func NewSuccess(kind, name string) *Status {
	return &Status{
		TypeMeta: TypeMeta{APIVersion: "v1", Kind: "Status"},
		Status:   StatusSuccess,
		Details:  &StatusDetails{Name: name, Group: Group, Kind: Resource(kind)},
		Code:     http.StatusOK,
	}
}

// NotFound returns the error for an object that does not exist.
func NotFound(kind, name string) *Status {
	return NewStatus(ReasonNotFound, "%s %q not found", Resource(kind), name).about(kind, name)
}

// AlreadyExists returns the error for creating an object that exists.
func AlreadyExists(kind, name string) *Status {
	return NewStatus(ReasonAlreadyExists, "%s %q already exists", Resource(kind), name).about(kind, name)
}

// Conflict returns the error for a request that is not possible in the object's current state.
func Conflict(kind, name, why string) *Status {
	return NewStatus(ReasonConflict, "%s %q: %s", Resource(kind), name, why).about(kind, name)
}

// Invalid returns the error for an object with invalid fields, or nil if there are none.
func Invalid(kind, name string, errs FieldErrors) *Status {
	if len(errs) == 0 {
		return nil
	}
	s := NewStatus(ReasonInvalid, "%s %q is invalid: %s", kind, name, errs.Error())
	s.about(kind, name)
	s.Details.Kind = kind // for this error Kubernetes uses the kind ("Node"), not "nodes"
	for _, e := range errs {
		s.Details.Causes = append(s.Details.Causes, StatusCause{Reason: "FieldValueInvalid", Message: e.Message, Field: e.Field})
	}
	return s
}

func (s *Status) about(kind, name string) *Status {
	s.Details = &StatusDetails{Name: name, Group: Group, Kind: Resource(kind)}
	return s
}

// ReasonOf returns the reason of the Status that err wraps, or "".
func ReasonOf(err error) StatusReason {
	if s, ok := errors.AsType[*Status](err); ok {
		return s.Reason
	}
	return ""
}
