package v1alpha1

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Validate returns the errors of the fault. As for a topic, the namespace may be empty.
func (f *Fault) Validate() FieldErrors {
	var errs FieldErrors
	checkName(&errs, "metadata.name", KindFault, f.Name)
	if f.Namespace != "" {
		checkName(&errs, "metadata.namespace", KindCluster, f.Namespace)
	}
	validateMeta(&errs, &f.ObjectMeta)
	if f.Spec.Duration == 0 {
		inRange(&errs, "spec.duration", f.Spec.Duration, minFaultTime, MaxFaultDuration)
	}
	return append(errs, f.Spec.Validate()...)
}

// minFaultTime is the shortest duration and delay.
const minFaultTime = Duration(time.Millisecond)

// Validate returns the errors of the spec, with field paths that start with "spec". It accepts a
// spec without defaults.
func (s *FaultSpec) Validate() FieldErrors {
	var errs FieldErrors
	a := s.Action
	oneOf(&errs, "spec.action", a, FaultKill, FaultPause, FaultPartition, FaultDelay, FaultSlowDisk, FaultFullDisk,
		FaultDropResponse, FaultDelayResponse, FaultKafkaError)
	if len(errs) > 0 {
		return errs
	}
	s.validateTargets(&errs)
	if s.Duration != 0 {
		inRange(&errs, "spec.duration", s.Duration, minFaultTime, MaxFaultDuration)
	}
	// used reports whether a field is set and has to be checked.
	used := func(field string, set, applies bool) bool {
		if set && !applies {
			errs.add(field, "does not apply to the action %s; remove it", a)
		}
		return set && applies
	}
	if used("spec.peers", len(s.Peers) > 0, a.affectsPeers()) {
		checkNodeList(&errs, "spec.peers", s.Peers)
	}
	used("spec.oneWay", s.OneWay, a.affectsPeers())
	if delays := a == FaultDelay || a == FaultSlowDisk || a == FaultDelayResponse; used("spec.delay", s.Delay != 0, delays) {
		inRange(&errs, "spec.delay", s.Delay, minFaultTime, MaxFaultDuration)
	} else if delays {
		errs.add("spec.delay", "is required for the action %s, for example 200ms", a)
	}
	if used("spec.request", s.Request != "", a.affectsRequests()) {
		oneOf(&errs, "spec.request", s.Request, RequestProduce, RequestFetch, RequestOffsetCommit)
	}
	if used("spec.topic", s.Topic != "", a.affectsRequests()) {
		checkName(&errs, "spec.topic", KindTopic, s.Topic)
	}
	if used("spec.count", s.Count != 0, a.affectsRequests()) {
		inRange(&errs, "spec.count", s.Count, 1, math.MaxInt32)
	}
	if used("spec.error", s.Error != "", a == FaultKafkaError) {
		if s.ErrorCode() == 0 {
			errs.add("spec.error", "%q is not a known Kafka error; use a name such as NOT_ENOUGH_REPLICAS, or a code such as 19", s.Error)
		}
	} else if a == FaultKafkaError {
		errs.add("spec.error", "is required for the action %s, for example NOT_ENOUGH_REPLICAS", a)
	}
	return errs
}

func (s *FaultSpec) validateTargets(errs *FieldErrors) {
	switch {
	case s.LeaderOf != "" && len(s.Nodes) > 0:
		errs.add("spec.leaderOf", "cannot be combined with spec.nodes; remove one of them")
	case s.LeaderOf != "":
		if _, _, ok := s.Partition(); !ok {
			errs.add("spec.leaderOf", "%q is not a topic and a partition, such as orders/0", s.LeaderOf)
		}
	case len(s.Nodes) == 0 && !s.Action.affectsRequests():
		errs.add("spec.nodes", "is required for the action %s, unless spec.leaderOf is set", s.Action)
	default:
		checkNodeList(errs, "spec.nodes", s.Nodes)
	}
}

func checkNodeList(errs *FieldErrors, field string, ids []string) {
	if len(ids) > MaxNodes {
		errs.add(field, "has %d nodes; the maximum is %d", len(ids), MaxNodes)
		return
	}
	for i, id := range ids {
		at := fmt.Sprintf("%s[%d]", field, i)
		checkName(errs, at, KindNode, id)
		if slices.Contains(ids[:i], id) {
			errs.add(at, "%q is listed twice", id)
		}
	}
}

// checkNodes returns an error for each of the targets and peers that is not in all.
func (s *FaultSpec) checkNodes(all, targets []string) (errs FieldErrors) {
	check := func(field string, ids []string) {
		for _, id := range ids {
			if !slices.Contains(all, id) {
				errs.add(field, "node %q not found; the cluster has %s", id, strings.Join(all, ", "))
			}
		}
	}
	if s.LeaderOf != "" {
		check("spec.leaderOf", targets)
	} else {
		check("spec.nodes", targets)
	}
	check("spec.peers", s.Peers)
	return errs
}

// Partition returns the topic and the partition in LeaderOf. ok is false if LeaderOf is empty or
// invalid.
func (s *FaultSpec) Partition() (topic string, partition int, ok bool) {
	topic, digits, _ := strings.Cut(s.LeaderOf, "/")
	number, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || number >= MaxPartitions || CheckName(KindTopic, topic) != nil {
		return "", 0, false
	}
	return topic, int(number), true
}

// ErrorCode returns the Kafka error code in Error, or 0 if Error is empty or invalid.
func (s *FaultSpec) ErrorCode() int16 {
	if code, err := strconv.ParseInt(s.Error, 10, 16); err == nil && code >= -1 {
		return int16(code)
	}
	return kafkaErrors[s.Error]
}

// kafkaErrors has the errors that a Kafka broker returns for a partition in a produce, fetch or
// offset commit request.
var kafkaErrors = map[string]int16{
	"UNKNOWN_SERVER_ERROR":             -1,
	"OFFSET_OUT_OF_RANGE":              1,
	"CORRUPT_MESSAGE":                  2,
	"UNKNOWN_TOPIC_OR_PARTITION":       3,
	"LEADER_NOT_AVAILABLE":             5,
	"NOT_LEADER_OR_FOLLOWER":           6,
	"NOT_LEADER_FOR_PARTITION":         6, // the name before Kafka 2.6
	"REQUEST_TIMED_OUT":                7,
	"BROKER_NOT_AVAILABLE":             8,
	"REPLICA_NOT_AVAILABLE":            9,
	"MESSAGE_TOO_LARGE":                10,
	"OFFSET_METADATA_TOO_LARGE":        12,
	"NETWORK_EXCEPTION":                13,
	"COORDINATOR_LOAD_IN_PROGRESS":     14,
	"COORDINATOR_NOT_AVAILABLE":        15,
	"NOT_COORDINATOR":                  16,
	"INVALID_TOPIC_EXCEPTION":          17,
	"RECORD_LIST_TOO_LARGE":            18,
	"NOT_ENOUGH_REPLICAS":              19,
	"NOT_ENOUGH_REPLICAS_AFTER_APPEND": 20,
	"INVALID_REQUIRED_ACKS":            21,
	"ILLEGAL_GENERATION":               22,
	"INVALID_GROUP_ID":                 24,
	"UNKNOWN_MEMBER_ID":                25,
	"REBALANCE_IN_PROGRESS":            27,
	"INVALID_COMMIT_OFFSET_SIZE":       28,
	"TOPIC_AUTHORIZATION_FAILED":       29,
	"GROUP_AUTHORIZATION_FAILED":       30,
	"CLUSTER_AUTHORIZATION_FAILED":     31,
	"INVALID_TIMESTAMP":                32,
	"UNSUPPORTED_VERSION":              35,
	"INVALID_REQUEST":                  42,
	"UNSUPPORTED_FOR_MESSAGE_FORMAT":   43,
	"POLICY_VIOLATION":                 44,
	"OUT_OF_ORDER_SEQUENCE_NUMBER":     45,
	"DUPLICATE_SEQUENCE_NUMBER":        46,
	"INVALID_PRODUCER_EPOCH":           47,
	"INVALID_PRODUCER_ID_MAPPING":      49,
	"KAFKA_STORAGE_ERROR":              56,
	"UNKNOWN_PRODUCER_ID":              59,
	"GROUP_ID_NOT_FOUND":               69,
	"FENCED_LEADER_EPOCH":              74,
	"UNKNOWN_LEADER_EPOCH":             75,
	"UNSUPPORTED_COMPRESSION_TYPE":     76,
	"OFFSET_NOT_AVAILABLE":             78,
	"FENCED_INSTANCE_ID":               82,
	"INVALID_RECORD":                   87,
	"THROTTLING_QUOTA_EXCEEDED":        89,
	"PRODUCER_FENCED":                  90,
	"UNKNOWN_TOPIC_ID":                 100,
}
