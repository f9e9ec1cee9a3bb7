package kafkaconfig

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
)

var three = Cluster{Nodes: 3, Level: topics.HighestLevel()}

func newTopic() *v1alpha1.Topic {
	t := v1alpha1.NewTopic()
	t.Name = "orders"
	return t
}

func find(t *testing.T, name string) *Setting {
	t.Helper()
	s, err := Find(name)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestEverySettingAcceptsItsDefault(t *testing.T) {
	topic := newTopic()
	for _, listed := range All() {
		s := find(t, listed.Name)
		value, _ := s.Default(three)
		err := s.Set(topic, value, three)
		if got, own := s.Own(topic, three); err != nil || !own || got != value {
			t.Errorf("%s=%s reads as %q, own: %v, error: %v", s.Name, value, got, own, err)
		}
		unset := topic.Clone()
		s.Unset(unset)
		if _, own := s.Own(unset.WithStoredAnnotations(topic), three); own {
			t.Errorf("%s is still set", s.Name)
		}
	}
	if errs := topic.Validate(); len(All()) != 37 || len(errs) > 0 {
		t.Errorf("%d settings, errors: %v", len(All()), errs)
	}
}

func TestValues(t *testing.T) {
	const invalid, unsupported = "invalid", "unsupported"
	for setting, want := range map[string]string{
		"segment.ms= 05000 ":                             "5000",
		"segment.ms=0":                                   invalid,
		"segment.bytes=2147483648":                       invalid,
		"preallocate=TRUE":                               "true",
		"preallocate=1":                                  invalid,
		"min.cleanable.dirty.ratio=1":                    "1.0",
		"min.cleanable.dirty.ratio=NaN":                  invalid,
		"compression.type=zstd":                          "zstd",
		"compression.type=ZSTD":                          invalid,
		"compression.gzip.level=0":                       invalid,
		"cleanup.policy=delete, delete":                  "delete",
		"cleanup.policy=x":                               invalid,
		"cleanup.policy=":                                unsupported,
		"cleanup.policy=compact, delete":                 "compact,delete",
		"leader.replication.throttled.replicas=0:1, 1:2": "0:1,1:2",
		"leader.replication.throttled.replicas=*,0:1":    invalid,
		"message.timestamp.type=LogAppendTime":           unsupported,
		"min.insync.replicas=1":                          "1",
		"min.insync.replicas=3":                          unsupported,
		"remote.storage.enable=true":                     unsupported,
		"max.decompressed.message.bytes=1000":            unsupported,
		"retention.ms=-2":                                invalid,
		"retention.ms=" + strings.Repeat("0", 5000):      invalid,
	} {
		name, value, _ := strings.Cut(setting, "=")
		s, topic := find(t, name), newTopic()
		err := s.Set(topic, value, three)
		got, _ := s.Own(topic, three)
		if _, ok := errors.AsType[*UnsupportedError](err); ok {
			got = unsupported
		} else if err != nil {
			got = invalid
		}
		if got != want {
			t.Errorf("%.60s: got %s, want %s", setting, got, want)
		}
	}
}

func TestSpecHasTheClosestValue(t *testing.T) {
	for setting, want := range map[string]string{
		"retention.ms=0":                   "[1s] 1048576",
		"retention.ms=1500":                "[1.5s] 1048576",
		"retention.ms=9223372036854775807": "[] 1048576",
		"retention.bytes=0":                fmt.Sprint(v1alpha1.Retention{Bytes: 1}.Limits(), " 1048576"),
		"retention.bytes=-5":               "[] 1048576",
		"max.message.bytes=0":              "[] 1",
		"max.message.bytes=2147483647":     "[] 16777216",
	} {
		name, value, _ := strings.Cut(setting, "=")
		s, topic := find(t, name), newTopic()
		err := s.Set(topic, value, three)
		shown, _ := s.Own(topic, three)
		if got := fmt.Sprint(topic.Spec.Retention.Limits(), topic.Spec.MaxMessageBytes); err != nil || got != want || shown != value || len(topic.Validate()) > 0 {
			t.Errorf("%s: the spec has %s, want %s; shown as %s; errors: %v %v", setting, got, want, shown, err, topic.Validate())
		}
		topic.Spec.Retention, topic.Spec.MaxMessageBytes = v1alpha1.Retention{Age: 7000e6, Bytes: 7000}, 7000
		if shown, _ := s.Own(topic, three); shown != "7000" {
			t.Errorf("%s: shown as %s after a change of the spec", setting, shown)
		}
	}
}

func TestAnnotationWithARefusedValueIsIgnored(t *testing.T) {
	topic := newTopic()
	topic.Annotations = map[string]string{"kafka.wiber.dev/cleanup.policy": "compact"}
	if value, own := find(t, "cleanup.policy").Own(topic, three); own {
		t.Errorf("the topic has the policy %q", value)
	}
}

func TestTimestampLimits(t *testing.T) {
	before, after := TimestampLimits(&topics.Topic{Annotations: []topics.Annotation{
		{Key: "kafka.wiber.dev/message.timestamp.after.max.ms", Value: "0"},
		{Key: "kafka.wiber.dev/message.timestamp.before.max.ms", Value: "-1"},
	}})
	if before != math.MaxInt64 || after != 0 {
		t.Errorf("got %d and %d", before, after)
	}
}

// A value that Set accepts gives a valid topic, and stays the same when it is set again.
func FuzzSet(f *testing.F) {
	for _, value := range []string{"", "0", "-1", "1e-9", "TRUE", "delete,", "0:1,*", "9223372036854775807"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, s := range All() {
			topic := newTopic()
			if s.Set(topic, value, three) != nil {
				continue
			}
			first, own := s.Own(topic, three)
			err := s.Set(topic, first, three)
			if second, _ := s.Own(topic, three); !own || err != nil || second != first || len(topic.Validate()) > 0 {
				t.Errorf("%s=%q: %q, then %q; %v %v", s.Name, value, first, second, err, topic.Validate())
			}
		}
	})
}
