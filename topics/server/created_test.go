package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend/backendtest"
)

func TestTopicLimitsTheTimeOfAMessage(t *testing.T) {
	t.Parallel()
	st := newStory(t)
	st.hear("", 1)
	makeTopics(t, st.fake, 1, "limited")
	limited, _ := st.fake.Topic("limited")
	limited.Annotations = []topics.Annotation{
		{Key: v1alpha1.AnnotationKafkaPrefix + "message.timestamp.after.max.ms", Value: "1000"},
		{Key: v1alpha1.AnnotationKafkaPrefix + "message.timestamp.before.max.ms", Value: "60000"},
	}
	const now = int64(backendtest.Start / 1000)
	for _, x := range []struct {
		topic   string
		created int64
		refusal string
	}{
		{"limited", now + 1000, ""}, {"limited", now - 59_000, ""}, {"limited", -1, ""}, {"other", 2 * now, ""},
		{"limited", now + 2000, "after.max.ms"}, {"limited", now - 61_000, "before.max.ms"},
	} {
		st.say("", fmt.Sprintf("PUBN %s 1 created=%d\nx", x.topic, x.created))
		got := st.hear("", 1)[0]
		if want := map[bool]string{true: "+ACK", false: "-ERR RANGE"}[x.refusal == ""]; !strings.Contains(got, want) || !strings.Contains(got, x.refusal) {
			t.Errorf("%+v: %q", x, got)
		}
	}
}
