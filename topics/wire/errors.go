package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// Code is the first word of an error. Its Class says whether the request may have had an
// effect.
type Code string

// The codes of protocol version 1.
const (
	Syntax      Code = "SYNTAX"       // the request is malformed
	UnknownVerb Code = "UNKNOWN_VERB" // the node does not support the verb
	BadTopic    Code = "BAD_TOPIC"    // the topic's name is invalid
	NoTopic     Code = "NO_TOPIC"     // the topic does not exist
	TooLarge    Code = "TOO_LARGE"    // the message exceeds the maximum size
	Range       Code = "RANGE"        // the partition or offset does not exist
	Gap         Code = "GAP"          // seq= is out of order; the field expected= gives the right number
	Partitions  Code = "PARTITIONS"   // the number of partitions has changed: choose the partition again
	Fenced      Code = "FENCED"       // a later epoch of the producer has begun
	NoProducer  Code = "NO_PRODUCER"  // the partition does not know the producer: request an epoch
	Reused      Code = "REUSED"       // another message has this id or sequence number
	NoQuorum    Code = "NO_QUORUM"    // there was no leader before the timeout: retry later
	Busy        Code = "BUSY"         // a limit is reached: retry later
	Timeout     Code = "TIMEOUT"      // the outcome is unknown: retry with the same id or seq
	NoPassword  Code = "AUTH"         // the password is missing or wrong
	Unreadable  Code = "UNREADABLE"   // a Kafka client has stored an invalid compressed batch
	Denied      Code = "DENIED"       // the client lacks a permission
	Internal    Code = "INTERNAL"     // an unexpected error of the node; the outcome is unknown
)

// Class says whether a request may have had an effect.
type Class int

// The classes of errors.
const (
	// NotWritten: the request had no effect.
	NotWritten Class = iota
	// Unknown: the request may have had an effect. Retry it only with the same id, or the
	// same producer and sequence number.
	Unknown
	// Fault: like Unknown, but caused by an unexpected error. The node's log has the details.
	Fault
)

// String returns the class in words.
func (c Class) String() string {
	switch c {
	case NotWritten:
		return "not written"
	case Unknown:
		return "unknown outcome"
	default:
		return "internal error"
	}
}

// Class returns the class of a code. Unrecognised codes, such as those of later versions, have the
// class Unknown.
func (c Code) Class() Class {
	switch c {
	case Syntax, UnknownVerb, BadTopic, NoTopic, TooLarge, Range, Gap, Partitions, Fenced, NoProducer, Reused, NoQuorum, Busy, NoPassword, Unreadable, Denied:
		return NotWritten
	case Internal:
		return Fault
	default:
		return Unknown
	}
}

// Retryable reports whether the same request may succeed later or on another node.
func (c Code) Retryable() bool {
	return c == NoQuorum || c == Busy || c.Class() != NotWritten
}

// Error is the reply to a request that failed, an -ERR line.
type Error struct {
	Code Code
	Text string // a single line of text, which may contain fields (name=value)
	Tag  string // the value of the request's option tag=, or "" if it had none
	// Close means that no further request can be read from the connection, so the node must close it
	// after sending the error. The field itself is not sent.
	Close bool
}

// Error implements error.
func (e *Error) Error() string {
	if e.Text == "" {
		return string(e.Code)
	}
	return string(e.Code) + " " + e.Text
}

// Field searches the error's text for the first word of the form name=value with the given name,
// and returns the value.
func (e *Error) Field(name string) (string, bool) {
	for word := range strings.FieldsSeq(e.Text) {
		if n, v, ok := strings.Cut(word, "="); ok && n == name {
			return v, true
		}
	}
	return "", false
}

// number returns the value of a numeric field, or false if the field is missing or the error does
// not have the given code.
func (e *Error) number(code Code, name string, bits int) (uint64, bool) {
	v, _ := e.Field(name)
	n, err := strconv.ParseUint(v, 10, bits)
	return n, err == nil && e.Code == code
}

// Errorf returns an Error with a formatted text.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// GapError is the error for a sequence number that is out of order. Either seq skips numbers, or it
// is so old that the message can no longer be recognised as a duplicate.
func GapError(seq, expected uint64) *Error {
	if seq < expected {
		return Errorf(Gap, "number %d is already used: expected=%d", seq, expected)
	}
	return &Error{Code: Gap, Text: "expected=" + strconv.FormatUint(expected, 10)}
}

// FencedError is the error for a message whose producer has since begun a later epoch.
func FencedError(producer string) *Error {
	return Errorf(Fenced, "producer %s has begun a later epoch: if another program publishes with this name, stop one of them; otherwise get the epoch with PRODUCER", clipped(producer))
}

// NoProducerError is the error for a producer that the partition does not know.
func NoProducerError(producer string) *Error {
	return Errorf(NoProducer, "producer %s is unknown in this partition; it may have expired, or the topic may have been deleted: get its epoch and next number with PRODUCER", clipped(producer))
}

// ReusedIDError is the error for an id that already belongs to a different message. The arguments
// at and offset say where that message is stored.
func ReusedIDError(id string, at TopicSelector, offset uint64) *Error {
	return Errorf(Reused, "id %s was already used for a different message (%s@%d)", clipped(id), at, offset)
}

// ReusedSeqError is like ReusedIDError, but for a producer's sequence number that already belongs
// to a different message.
func ReusedSeqError(producer string, seq uint64, at TopicSelector, offset uint64) *Error {
	return Errorf(Reused, "number %d of producer %s was already used for a different message (%s@%d)", seq, clipped(producer), at, offset)
}

// clipped prepares a name for an error text. It shortens a long name, and escapes it like the value
// of an option.
func clipped(name string) string {
	const most = 60
	if len(name) > most {
		return string(appendEscaped(nil, name[:most])) + "..."
	}
	return string(appendEscaped(nil, name))
}

// Expected returns the expected sequence number of a GAP error.
func (e *Error) Expected() (uint64, bool) { return e.number(Gap, "expected", 64) }

// PartitionsError is the error for a message whose partition was computed from an outdated number
// of partitions. The text contains the current number.
func PartitionsError(topic string, now uint32) *Error {
	return Errorf(Partitions, "%s has partitions=%d now: choose the partition again", topic, now)
}

// PartitionCount returns the number of partitions in a PARTITIONS error.
func (e *Error) PartitionCount() (uint32, bool) {
	n, ok := e.number(Partitions, "partitions", 32)
	return uint32(n), ok
}

// PastEndError is the error for an offset greater than end, the partition's next offset.
func PastEndError(offset, end uint64) *Error {
	return Errorf(Range, "offset %d is past the end: end=%d", offset, end)
}

// BelowStartError is the error for an offset less than first, the partition's oldest offset.
func BelowStartError(at TopicSelector, offset, first uint64) *Error {
	return Errorf(Range, "offset %d of topic=%s is below the start: first=%d", offset, at, first)
}

// Start extracts the partition and the partition's oldest offset from an error that was made by
// BelowStartError. ok is false for any other error.
func (e *Error) Start() (at TopicSelector, first uint64, ok bool) {
	first, ok = e.number(Range, "first", 64)
	name, _ := e.Field("topic")
	at, err := ParseTopic(name)
	return at, first, ok && err == nil
}
