package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backend/backendtest"
)

const needsAKey = "topic state is compacted, so every message needs a key"

func putCompacted(t *testing.T, fake *backendtest.Fake) {
	t.Helper()
	state := v1alpha1.NewTopic()
	state.Name, state.Spec.Compaction.Policy = "state", v1alpha1.Compact
	if _, _, err := fake.PutTopic(t.Context(), state); err != nil {
		t.Fatal(err)
	}
}

func TestCompactedTopicNeedsKeysInTheTextProtocol(t *testing.T) {
	t.Parallel()
	st := newStory(t)
	st.hear("", 1)
	putCompacted(t, st.fake)
	for _, x := range []struct{ request, want string }{
		{"PUBN state/0 1 restore=0,5000,1,1\nx", "+ACK"}, // a backup may have messages from before the policy
		{"PUBN state 1 key=k\nx", "+ACK"},
		{"PUB state x", "-ERR SYNTAX " + needsAKey},
		{"PUBN state 1 id=a\nx", "-ERR SYNTAX " + needsAKey},
		{"PUBN state 0 key=k null=1\n", "+ACK"},
	} {
		st.say("", x.request)
		if got := st.hear("", 1)[0]; !strings.Contains(got, x.want) {
			t.Errorf("%q: got %q, want %q", x.request, got, x.want)
		}
	}
}

func TestCompactedTopicNeedsKeysOverHTTP(t *testing.T) {
	t.Parallel()
	d := newDoor(t)
	putCompacted(t, d.fake)
	if status, body, _ := d.ask("POST", "/topics/state/messages", "", "x"); status != http.StatusBadRequest || !strings.Contains(body, needsAKey) {
		t.Errorf("without a key: %d %s", status, body)
	}
	if status, body, _ := d.ask("POST", "/topics/state/messages?key=k", "application/vnd.wiber.message+json", `{"value":"","null":true}`); status != http.StatusOK {
		t.Errorf("a tombstone: %d %s", status, body)
	}
}
