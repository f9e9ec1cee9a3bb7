package v1alpha1

import "testing"

func TestGroupNames(t *testing.T) {
	for raw, want := range map[string]string{
		"": "%empty", "%empty": "%25empty",
		"billing.v2": "billing.v2", "käse?": "käse?", "a/b c": "a%2Fb%20c", "%41": "%2541", "..": "%2E%2E", "\x1b\xff\n": "%1B%FF%0A",
	} {
		if got := EscapeGroupName(raw); got != want || UnescapeGroupName(got) != raw {
			t.Errorf("%q is escaped as %q and unescaped as %q; want %q", raw, got, UnescapeGroupName(got), want)
		}
	}
	if CheckName(KindGroup, GroupName("")) == nil || CheckName(KindGroup, GroupName("%empty")) != nil {
		t.Error("only the escaped form of the empty name is valid")
	}
	if got := GroupName("100% a%2fb"); got != "100%25%20a%2Fb" {
		t.Errorf("a typed name becomes %q", got)
	}
}
