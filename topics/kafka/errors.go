package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// code is an error code of the Kafka protocol.
type code = int16

const (
	unknownServerError        code = -1
	none                      code = 0
	offsetOutOfRange          code = 1
	corruptMessage            code = 2
	unknownTopicOrPartition   code = 3
	leaderNotAvailable        code = 5
	notLeaderOrFollower       code = 6
	requestTimedOut           code = 7
	messageTooLarge           code = 10
	offsetMetadataTooLarge    code = 12
	coordinatorLoadInProgress code = 14
	coordinatorNotAvailable   code = 15
	notCoordinator            code = 16
	invalidTopic              code = 17
	notEnoughReplicas         code = 19
	invalidRequiredAcks       code = 21
	illegalGeneration         code = 22
	inconsistentGroupProtocol code = 23
	invalidGroupID            code = 24
	unknownMemberID           code = 25
	invalidSessionTimeout     code = 26
	rebalanceInProgress       code = 27
	topicAuthorizationFailed  code = 29
	groupAuthorizationFailed  code = 30
	unsupportedSASLMechanism  code = 33
	illegalSASLState          code = 34
	unsupportedVersion        code = 35
	topicAlreadyExists        code = 36
	invalidPartitions         code = 37
	invalidReplicationFactor  code = 38
	invalidReplicaAssignment  code = 39
	invalidConfig             code = 40
	invalidRequest            code = 42
	policyViolation           code = 44
	outOfOrderSequenceNumber  code = 45
	invalidProducerEpoch      code = 47
	transactionalIDRefused    code = 53 // TRANSACTIONAL_ID_AUTHORIZATION_FAILED
	kafkaStorageError         code = 56
	saslAuthenticationFailed  code = 58
	nonEmptyGroup             code = 68
	groupIDNotFound           code = 69
	fetchSessionIDNotFound    code = 70
	memberIDRequired          code = 79
	groupMaxSizeReached       code = 81
	fencedInstanceID          code = 82
	groupSubscribedToTopic    code = 86
	invalidRecord             code = 87
	unknownTopicID            code = 100
)

// codedError is an error for which the client gets a specific code.
type codedError struct {
	code code
	text string
}

func (e *codedError) Error() string { return e.text }

func errorf(c code, format string, args ...any) error {
	return &codedError{c, fmt.Sprintf(format, args...)}
}

// wireCodes maps the error codes of the backend to those of Kafka.
var wireCodes = map[wire.Code]code{
	wire.NoTopic:  unknownTopicOrPartition,
	wire.Range:    unknownTopicOrPartition,
	wire.BadTopic: invalidTopic,
	wire.TooLarge: messageTooLarge,
	wire.Gap:      outOfOrderSequenceNumber,
	wire.Fenced:   invalidProducerEpoch,
	wire.NoQuorum: notEnoughReplicas,
	wire.Busy:     notEnoughReplicas,
	wire.Timeout:  requestTimedOut,
	wire.Internal: kafkaStorageError,
}

// problem returns the code and the message that a client gets for an error. err may be nil.
func (s *Server) problem(err error) (code, *string) {
	if err == nil {
		return none, nil
	}
	if e, ok := errors.AsType[*codedError](err); ok {
		return e.code, &e.text
	}
	if e, ok := errors.AsType[*backend.RefusedError](err); ok {
		return policyViolation, &e.Reason
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		if c, ok := wireCodes[e.Code]; ok {
			return c, &e.Text
		}
		return unknownServerError, &e.Text
	}
	switch {
	case errors.Is(err, batch.ErrCorrupt):
		return corruptMessage, new(err.Error())
	case errors.Is(err, batch.ErrUnsupported):
		return invalidRecord, new(err.Error())
	case errors.Is(err, batch.ErrTooLarge):
		return messageTooLarge, new(err.Error())
	case errors.Is(err, backend.ErrNotLeader):
		return notLeaderOrFollower, new(errNotLeader.Error())
	case errors.Is(err, backend.ErrTopicGone):
		return unknownTopicOrPartition, new("the topic was deleted")
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return requestTimedOut, new("timed out: the request may or may not have taken effect")
	}
	s.log.Error("unexpected error while handling a Kafka request", "err", err)
	return kafkaStorageError, new("internal error; see the node's log")
}

// code returns only the code that Server.problem returns. It is for responses that have no field
// for an error message.
func (s *Server) code(err error) code {
	c, _ := s.problem(err)
	return c
}
