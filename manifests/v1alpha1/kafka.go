package v1alpha1

import (
	"strings"
	"time"
)

// maxInitialRebalanceDelay is the time for which clients wait for a rebalance by default.
const maxInitialRebalanceDelay = Duration(5 * time.Minute)

// AnnotationKafkaPrefix begins the annotations in which a topic stores the settings of Kafka
// clients, as in kafka.wiber.dev/segment.ms. A change of the topic that omits such an annotation
// keeps it. To remove one, give it an empty value.
const AnnotationKafkaPrefix = "kafka." + Group + "/"

// WithStoredAnnotations returns a copy of t with the annotations that are stored when t replaces the
// topic old. For a new topic, old is nil.
func (t *Topic) WithStoredAnnotations(old *Topic) *Topic {
	after := t.Clone()
	after.Annotations = map[string]string{}
	if old != nil {
		for key, value := range old.Annotations {
			if t.Annotations == nil || strings.HasPrefix(key, AnnotationKafkaPrefix) {
				after.Annotations[key] = value
			}
		}
	}
	for key, value := range t.Annotations {
		if value == "" && (key == AnnotationRestoring || strings.HasPrefix(key, AnnotationKafkaPrefix)) {
			delete(after.Annotations, key)
		} else {
			after.Annotations[key] = value
		}
	}
	if len(after.Annotations) == 0 {
		after.Annotations = nil
	}
	return after
}
