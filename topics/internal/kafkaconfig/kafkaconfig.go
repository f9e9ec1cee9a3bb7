// Package kafkaconfig has the settings of topics that Apache Kafka knows: their names, valid values
// and defaults, and how a topic stores them. It does not know Kafka's requests.
//
// A topic stores each setting that a client has set in an annotation. Some settings also have a field
// in the topic's spec, which always takes precedence. Except for those that tune compaction, they need
// the annotation only if the field cannot show the value. Start reading at settings.go.
package kafkaconfig

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
)

// Type is the type of a setting, with its number in Kafka's protocol.
type Type int8

// The types of settings.
const (
	Boolean Type = 1
	String  Type = 2
	Int     Type = 3
	Long    Type = 5
	Double  Type = 6
	List    Type = 7
)

// Cluster has the properties of a cluster on which defaults and valid values depend.
type Cluster struct {
	Nodes     int
	Retention v1alpha1.Retention
	Level     topics.Level
}

func (c Cluster) majority() int64 { return int64(c.Nodes/2 + 1) }

// Setting is one of Kafka's topic settings.
type Setting struct {
	Name string
	// Broker is the name of the broker's setting that has the default, if there is one.
	Broker string
	Doc    string
	values
	preset string // the default, unless there is a field
	// unsupported returns why Wiber would not do what a valid value asks for, or "". It may be nil.
	unsupported func(value string, c Cluster) string
	field       *field
	tuning      *tuning
}

// field is a field of a topic's spec that holds a setting.
type field struct {
	// get returns the field in Kafka's unit, or 0 if it is not set.
	get func(*v1alpha1.TopicSpec) int64
	// set stores the closest value that the field can have, and unset selects the default.
	set   func(*v1alpha1.TopicSpec, int64)
	unset func(*v1alpha1.TopicSpec)
	// preset applies if the field is not set and the cluster has no default.
	preset int64
}

// UnsupportedError means that Kafka would accept a value, but Wiber would not act on it.
type UnsupportedError struct{ Name, Value, Reason string }

func (e *UnsupportedError) Error() string {
	return fmt.Sprintf("%s=%s is not supported: %s", e.Name, e.Value, e.Reason)
}

// All returns all settings, sorted by name. The caller must not modify them.
func All() []Setting { return settings }

// Find returns the setting with this name.
func Find(name string) (*Setting, error) {
	i, ok := slices.BinarySearchFunc(settings, name, func(s Setting, name string) int { return strings.Compare(s.Name, name) })
	if !ok {
		return nil, fmt.Errorf("unknown topic config name: %.100s", name)
	}
	return &settings[i], nil
}

// Default returns the value for topics that have none of their own. configured is true if the value
// comes from the cluster's spec.
func (s *Setting) Default(c Cluster) (value string, configured bool) {
	switch {
	case s.Name == minInsyncReplicas:
		return format(c.majority()), false
	case s.field == nil:
		return s.preset, false
	}
	if n := s.field.get(&v1alpha1.TopicSpec{Retention: c.Retention}); n != 0 {
		return format(n), true
	}
	return format(s.field.preset), false
}

// DefaultFor is like Default, for the topic t. A compacted topic has other defaults.
func (s *Setting) DefaultFor(t *v1alpha1.Topic, c Cluster) (value string, configured bool) {
	if !t.Spec.Compacted() {
		return s.Default(c)
	}
	if s.tuning != nil {
		plain := v1alpha1.Topic{Spec: v1alpha1.TopicSpec{Compaction: v1alpha1.Compaction{Policy: v1alpha1.Compact}}}
		return s.tuning.get(plain.AsStored(nil).Spec.Compaction), false
	}
	c.Retention = v1alpha1.Retention{}
	return s.Default(c)
}

// emptyList stands for an empty value in an annotation, where "" would remove the setting.
const emptyList = "[]"

// Own returns the value that is set on the topic itself. It ignores an annotation whose value Set
// would refuse, for example after the cluster has shrunk.
func (s *Setting) Own(t *v1alpha1.Topic, c Cluster) (value string, ok bool) {
	if value, ok = t.Annotations[s.annotation()]; ok {
		if value == emptyList {
			value = ""
		}
		var err error
		value, err = s.check(value, c)
		ok = err == nil
	}
	switch {
	case s.Name == cleanupPolicy:
		if inSpec := policyValue(t); !ok || policyOf(value) != policyOf(inSpec) {
			return inSpec, inSpec != ""
		}
	case s.tuning != nil:
		if inSpec, differs := s.tuning.inSpec(t); differs {
			return inSpec, true
		}
	}
	if s.field == nil {
		return value, ok
	}
	n := s.field.get(&t.Spec)
	if ok {
		asked := t.Spec
		if s.field.set(&asked, number(value)); s.field.get(&asked) == n {
			return value, true
		}
	}
	return format(n), n != 0
}

// Set gives the topic a value of its own. The error is an *UnsupportedError if the value is valid.
func (s *Setting) Set(t *v1alpha1.Topic, value string, c Cluster) error {
	value, err := s.check(value, c)
	if err != nil {
		return err
	}
	shown := false // by the spec alone
	switch {
	case s.Name == cleanupPolicy:
		setPolicy(t, policyOf(value))
		shown = policyValue(t) == value
	case s.tuning != nil:
		s.tuning.clear(&t.Spec.Compaction)
	case s.field != nil:
		s.field.set(&t.Spec, number(value))
		n := s.field.get(&t.Spec)
		shown = n != 0 && n == number(value)
	}
	if shown {
		s.removeAnnotation(t)
	} else {
		s.annotate(t, value)
	}
	return nil
}

func (s *Setting) annotate(t *v1alpha1.Topic, value string) {
	if value == "" {
		value = emptyList
	}
	if t.Annotations == nil {
		t.Annotations = map[string]string{}
	}
	t.Annotations[s.annotation()] = value
}

// CreatorAnnotation has the name of the client that created a topic with CreateTopics, unless that
// was admin. Like a setting, it is kept by changes that omit it.
const CreatorAnnotation = v1alpha1.AnnotationKafkaPrefix + "creator"

// CheckAnnotations returns an error if a topic has an annotation that no Kafka client could have set.
// The number of nodes does not count, so that a topic can be restored in a smaller cluster.
func CheckAnnotations(t *v1alpha1.Topic) error {
	for _, key := range slices.Sorted(maps.Keys(t.Annotations)) {
		name, ok := strings.CutPrefix(key, v1alpha1.AnnotationKafkaPrefix)
		value := t.Annotations[key]
		if !ok || value == "" || key == CreatorAnnotation {
			continue
		}
		if value == emptyList {
			value = ""
		}
		s, err := Find(name)
		if err == nil {
			value, err = s.check(value, Cluster{Nodes: math.MaxInt32, Level: topics.HighestLevel()})
		}
		if err == nil && name == cleanupPolicy && policyOf(value) != "" && t.Spec.Compaction.Policy == "" {
			err = &UnsupportedError{name, value, "an annotation cannot set the policy; use spec.compaction.policy"}
		}
		if err != nil {
			return fmt.Errorf("metadata.annotations: %s: %w", key, err)
		}
	}
	return nil
}

// Unset makes the topic use the default.
func (s *Setting) Unset(t *v1alpha1.Topic) {
	switch {
	case s.Name == cleanupPolicy:
		setPolicy(t, "")
	case s.tuning != nil:
		s.tuning.clear(&t.Spec.Compaction)
	case s.field != nil:
		s.field.unset(&t.Spec)
	}
	s.removeAnnotation(t)
}

// removeAnnotation leaves an empty value, because a topic keeps the settings that a change omits.
func (s *Setting) removeAnnotation(t *v1alpha1.Topic) {
	if _, ok := t.Annotations[s.annotation()]; ok {
		t.Annotations[s.annotation()] = ""
	}
}

// Change adds items to a list, or removes them if add is false. Both lists have commas.
func (s *Setting) Change(t *v1alpha1.Topic, items string, add bool, c Cluster) error {
	if s.Type != List {
		return fmt.Errorf("cannot append to %s or subtract from it, because it is not a list", s.Name)
	}
	if len(items) > maxValueBytes {
		return s.tooLong()
	}
	value, ok := s.Own(t, c)
	if !ok {
		value, _ = s.Default(c)
	}
	list, given := split(value), split(items)
	if add {
		list = append(list, given...)
	} else {
		list = slices.DeleteFunc(list, func(item string) bool { return slices.Contains(given, item) })
	}
	return s.Set(t, strings.Join(list, ","), c)
}

// maxValueBytes is the limit of the catalogue for the value of an annotation.
const maxValueBytes = 4096

func (s *Setting) tooLong() error {
	return fmt.Errorf("the value of %s has more than %d bytes", s.Name, maxValueBytes)
}

// check returns a value in the form in which Kafka shows it.
func (s *Setting) check(value string, c Cluster) (string, error) {
	if len(value) > maxValueBytes {
		return "", s.tooLong()
	}
	normal, ok := s.parse(strings.TrimSpace(value))
	if !ok {
		return "", fmt.Errorf("invalid value %.100s for configuration %s: it must be %s", value, s.Name, s.expected)
	}
	if s.unsupported != nil {
		if reason := s.unsupported(normal, c); reason != "" {
			return "", &UnsupportedError{s.Name, normal, reason}
		}
	}
	return normal, nil
}

func (s *Setting) annotation() string { return v1alpha1.AnnotationKafkaPrefix + s.Name }

// TimestampLimits returns how many milliseconds the timestamp of a new record may be before and
// after the current time. A limit that the topic does not set is math.MaxInt64.
func TimestampLimits(t *topics.Topic) (beforeMS, afterMS int64) {
	beforeMS, afterMS = math.MaxInt64, math.MaxInt64
	for _, a := range t.Annotations {
		switch a.Key {
		case v1alpha1.AnnotationKafkaPrefix + timestampBefore:
			beforeMS = limit(a.Value)
		case v1alpha1.AnnotationKafkaPrefix + timestampAfter:
			afterMS = limit(a.Value)
		}
	}
	return beforeMS, afterMS
}

func limit(value string) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil && n >= 0 {
		return n
	}
	return math.MaxInt64
}
