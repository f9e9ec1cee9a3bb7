package cli

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"
)

func TestConditions(t *testing.T) {
	object := json.RawMessage(`{"metadata":{"name":"n2","generation":3},"status":{"phase":"Running","restarts":0,"conditions":[
		{"type":"Ready","status":"True","observedGeneration":3},
		{"type":"Joined","status":"False","observedGeneration":3,"message":"n1 does\nnot see it"},
		{"type":"CaughtUp","status":"True","observedGeneration":2}]}}`)
	for _, c := range []struct{ text, why, whyNone string }{
		{"condition=Ready", "", "it does not exist"},
		{"CONDITION=ready=true", "", "it does not exist"},
		{"condition=Ready=False", "Ready is True", "it does not exist"},
		{"condition=Joined", "Joined is False: n1 does not see it", "it does not exist"},
		{"condition=Joined=False", "", "it does not exist"},
		{"condition=CaughtUp", "CaughtUp is True for generation 2, and generation 3 is not observed yet", "it does not exist"},
		{"condition=CaughtUp=False", "CaughtUp is True for generation 2, and generation 3 is not observed yet", "it does not exist"},
		{"condition=Odd", "it has no condition Odd", "it does not exist"},
		{"create", "", "it does not exist"},
		{"delete", "it exists", ""},
		{"jsonpath={.status.phase}=Running", "", "it does not exist"},
		// Normally the shell removes the single quotes. If they reach wiberctl, they are part of
		// the template and appear in its result, so the value does not match.
		{"jsonpath='{.status.phase}'=Running", "'{.status.phase}' is 'Running'", "it does not exist"},
		{`jsonpath={.status.phase}="Running"`, "", "it does not exist"},
		{"jsonpath=.status.phase=Stopped", ".status.phase is Running", "it does not exist"},
		{"jsonpath={.status.restarts}=0", "", "it does not exist"},
		{"jsonpath={.status.phase}", "", "it does not exist"},
		{"jsonpath={.status.nextStart}", "{.status.nextStart} is not set", "it does not exist"},
		{`jsonpath={.status.conditions[?(@.type=="Ready")].status}=True`, "", "it does not exist"},
	} {
		w, err := parseConditions([]string{c.text})
		if err != nil {
			t.Errorf("%s: %v", c.text, err)
			continue
		}
		if ok, why := w.met(object); ok != (c.why == "") || why != c.why && !ok {
			t.Errorf("%s: %v, %q; want %q", c.text, ok, why, c.why)
		}
		if ok, why := w.met(nil); ok != (c.whyNone == "") || why != c.whyNone && !ok {
			t.Errorf("%s of nothing: %v, %q; want %q", c.text, ok, why, c.whyNone)
		}
	}
	// If a condition has no observedGeneration of its own, status.observedGeneration is used
	// instead, as in kubectl. If both are missing, the condition counts as up to date.
	for status, ok := range map[string]bool{`"observedGeneration":3,`: true, `"observedGeneration":2,`: false, ``: true} {
		object := json.RawMessage(`{"metadata":{"name":"orders","generation":3},"status":{` + status + `"conditions":[{"type":"Ready","status":"True"}]}}`)
		if got, why := (conditions{{kind: "condition", name: "Ready", value: "True"}}).met(object); got != ok {
			t.Errorf("the status has %s: %v, %s", status, got, why)
		}
	}
	both, err := parseConditions([]string{"condition=Ready", "jsonpath={.status.phase}=Stopped"})
	if err != nil {
		t.Fatal(err)
	}
	if ok, why := both.met(object); ok || why != "{.status.phase} is Running" {
		t.Errorf("both: %v, %q", ok, why)
	}
	for _, text := range []string{"", "ready", "condition", "condition=", "condition=Ready=", "create=1", "jsonpath", "jsonpath={.a[", "jsonpath==x"} {
		if _, err := parseConditions([]string{text}); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

// When wiberctl follows a log and has to reconnect, it continues after the last line that it has
// printed. This must work even if several lines have the same time, or if the log was replaced.
func TestFollowedLogContinuesAfterTheLastLine(t *testing.T) {
	var p resumePoint
	print := func(lines ...string) string {
		var printed []string
		for _, line := range lines {
			if !p.printed([]byte(line)) {
				printed = append(printed, line)
			}
		}
		return strings.Join(printed, "|")
	}
	query := url.Values{"tail": {"5"}}
	p.resume(query)
	if query.Get("tail") != "5" || query.Has("resume") {
		t.Errorf("at first: %v", query)
	}
	const a, b, c = "time=2026-11-22T10:00:00.000Z a", "time=2026-11-22T10:00:01.000Z b", "time=2026-11-22T10:00:01.000Z c"
	if got := print(a, "stack", b, c, "stack", "--- marker"); got != a+"|stack|"+b+"|"+c+"|stack|--- marker" {
		t.Errorf("printed %s", got)
	}
	p.resume(query)
	if query.Has("tail") || query.Get("resume") != "2026-11-22T10:00:01Z" {
		t.Errorf("then: %v", query)
	}
	if got := print(b, c, "stack", "stack", a); got != "stack|"+a {
		t.Errorf("then printed %s", got)
	}
	p.resume(query)
	if got := print(b, a); got != b+"|"+a {
		t.Errorf("of another incarnation printed %s", got)
	}
}
