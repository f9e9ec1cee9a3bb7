package member

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// A topic that is being restored accepts only restored messages, and other topics refuse them.
func TestOnlyTopicsThatAreBeingRestoredTakeOldMessages(t *testing.T) {
	parallel(t)
	c := testCluster(t, 1)
	n := startNode(t, c, "n1")
	n1 := c.Spec.Nodes[0]
	mark := func(value string) {
		t.Helper()
		body := fmt.Sprintf(`{"kind":"Topic","apiVersion":"wiber.dev/v1alpha1","metadata":{"name":"old","annotations":{"wiber.dev/restoring":%q}},"spec":{"partitions":2}}`, value)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, fmt.Sprintf("http://127.0.0.1:%d/v1/topics/old", n1.HTTPPort), strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil || resp.StatusCode >= 300 {
			t.Fatal(resp, err)
		}
		resp.Body.Close()
	}
	v := dialNode(t, c, "n1")
	later := uint64(timesvc.NewSystem(timesvc.Skew{}).Now().Add(2 * time.Hour).UnixMicro())
	for _, step := range []struct{ request, text, want string }{
		{"new", "a", "+ACK new 0 "},
		{"new/0", "a restore=1,5,6,7", "-ERR RANGE topic new is not being restored: "},
		{"old", "x", ""},
		{"old", "a", "-ERR BUSY topic old is being restored from a backup: "},
		{"old/0", "a restore=17,5,6,7", "+ACK old/0 17 ts=5 eps=6 lam=7 "},
		{"old/0", "a restore=17,5,6,7", "+ACK old/0 17 ts=5 eps=6 lam=7 "},
		{"old/0", "b restore=17,5,6,7", "-ERR REUSED old/0 already has a different message at offset 17"},
		{"old/0", "b restore=19,8,6,7", "-ERR RANGE messages can only be restored in order, and into a partition without other messages: its next offset is 18"},
		{"old/0", fmt.Sprintf("b restore=18,%d,6,7", later), "-ERR RANGE restore=: the timestamp "},
		{"old/1", " restore=9 p=a seq=1 epoch=0", "+ACK old/1 9 "},
		{"old/1", " restore=9 p=a seq=1 epoch=0", "+ACK old/1 9 "},
		{"old/1", " restore=10 p=b seq=1 epoch=0", "-ERR RANGE messages can only be restored in order"},
		{"old/1", "a restore=10 p=b seq=1 epoch=0", "-ERR SYNTAX restore=<offset> without a stamp needs "},
		{"old", "", ""},
		{"old/1", "a", "+ACK old/1 9 "},
		{"old/0", "a", "+ACK old/0 18 "},
		{"old/0", "b restore=19,8,6,7", "-ERR RANGE topic old is not being restored: "},
	} {
		if step.want == "" {
			mark(step.text)
			continue
		}
		text, options, _ := strings.Cut(step.text, " ")
		v.say(fmt.Sprintf("PUBN %s %d %s", step.request, len(text), options))
		if got := v.ask(text); !strings.HasPrefix(got, step.want) {
			t.Errorf("%s %s: got %q, want %q", step.request, step.text, got, step.want)
		}
	}
	v.say("HISTORY old/0")
	if got := v.ask(""); !strings.HasPrefix(got, "MSG old/0 - 17 ts=5 eps=6 lam=7 1") {
		t.Error(got)
	}
	if err := n.end(t); err != nil {
		t.Fatal(err)
	}
}
