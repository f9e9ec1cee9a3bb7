package v1alpha1

import "math"

// Validate returns the errors of the topic. The namespace, which names the topic's cluster, may be
// empty: if there is only one cluster, its name is filled in automatically.
func (t *Topic) Validate() FieldErrors {
	var errs FieldErrors
	checkName(&errs, "metadata.name", KindTopic, t.Name)
	if t.Namespace != "" {
		checkName(&errs, "metadata.namespace", KindCluster, t.Namespace)
	}
	validateMeta(&errs, &t.ObjectMeta)
	if len(t.Labels) > 0 {
		errs.add("metadata.labels", "are not supported for topics; use annotations instead")
	}
	return append(errs, t.Spec.Validate()...)
}

// Validate returns the errors of the spec, with field paths that start with "spec". Nodes also use
// this method to check the body of PUT /v1/topics/{t}.
func (s *TopicSpec) Validate() FieldErrors {
	var errs FieldErrors
	inRange(&errs, "spec.partitions", s.Partitions, 1, MaxPartitions)
	inRange(&errs, "spec.dedupWindow", s.DedupWindow, 0, MaxDedupWindow)
	inRange(&errs, "spec.maxMessageBytes", s.MaxMessageBytes, 1, MaxMessageBytes)
	oneOf(&errs, "spec.deletionPolicy", s.DeletionPolicy, DeletionRetain, DeletionDelete)
	s.Retention.validate(&errs)
	s.validateCompaction(&errs)
	return errs
}

func (r Retention) validate(errs *FieldErrors) {
	r = r.Finite()
	if r.Age != 0 {
		inRange(errs, "spec.retention.age", r.Age, MinRetentionAge, MaxRetentionAge)
	}
	if r.Bytes != 0 {
		inRange(errs, "spec.retention.bytes", r.Bytes, 1, math.MaxInt64)
	}
	if r.Messages != 0 {
		inRange(errs, "spec.retention.messages", r.Messages, 1, math.MaxInt64)
	}
}

// ValidateUpdate checks whether the topic old may be changed to t.
func (t *Topic) ValidateUpdate(old *Topic) FieldErrors { return t.Spec.ValidateUpdate(&old.Spec) }

// ValidateUpdate checks whether the spec old may be changed to s.
func (s *TopicSpec) ValidateUpdate(old *TopicSpec) FieldErrors {
	var errs FieldErrors
	if s.Partitions < old.Partitions {
		errs.add("spec.partitions", "cannot decrease from %d to %d: the messages of the removed partitions would be lost", old.Partitions, s.Partitions)
	}
	return errs
}
