package wire

import (
	"strings"
	"testing"
)

func TestGapOfARestoredMessage(t *testing.T) {
	for line, refusal := range map[string]string{
		"PUBN a/0 0 restore=9,5,1,2 gap=9":                   "",
		"PUBN a/0 0 restore=9,5,1,2 gap=4 batch":             "",
		"PUBN a/0 0 restore=9,5,1,2 gap=10":                  "gap= is at most",
		"PUBN a/0 0 restore=9999999999,5,1,2 gap=1073741825": "gap= is at most",
		"PUBN a/0 0 gap=1":                                   "gap= needs restore= with a stamp",
		"PUBN a/0 0 p=x seq=1 restore=9 gap=1":               "gap= needs restore= with a stamp",
		"PUBN a/0 0 p=x seq=1 restore=9,5,1,2 gap=1":         "excludes p=",
	} {
		var q Request
		err := NewReader(strings.NewReader(line+"\n\n"), 100).Next(&q)
		switch {
		case refusal == "" && (err != nil || string(AppendRequest(nil, &q)) != line+"\n\n"):
			t.Errorf("%s: got %q, %v", line, AppendRequest(nil, &q), err)
		case refusal != "" && (err == nil || !strings.Contains(err.Error(), refusal)):
			t.Errorf("%s: got %v, want %s", line, err, refusal)
		}
	}
}
