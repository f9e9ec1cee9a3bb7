package gateway

import (
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/web"
)

func TestTypesOfLines(t *testing.T) {
	for kind, lines := range map[string]bool{
		"application/x-ndjson":                 true,
		"application/ndjson":                   true,
		"application/ndjson; charset=utf-8":    true,
		"text/x-ndjson":                        true,
		"application/x-ldjson":                 true,
		"application/jsonl":                    true,
		"application/x-jsonl":                  true,
		"Application/JSONLines":                true,
		"application/x-jsonlines":              true,
		"application/json-lines":               true,
		"application/x-json-stream":            true,
		"application/stream+json":              true,
		"application/json":                     false,
		"application/geo+json":                 false,
		"application/x-www-form-urlencoded":    false,
		"application/vnd.wiber.message+json":   false,
		"application/vnd.wiber.message+ndjson": true,
		"application/vnd.wiber.message+jsonl":  true,
		"application/octet-stream":             false,
	} {
		m, err := mediaOf(http.Header{"Content-Type": {kind}})
		if err != nil || m.lines != lines || m.message != strings.Contains(kind, "wiber") {
			t.Errorf("%s: %+v %v, want lines: %v", kind, m, err, lines)
		}
	}
	for _, kind := range []string{"application/json-seq", "application/geo+json-seq", "application/vnd.wiber.other+ndjson"} {
		_, err := mediaOf(http.Header{"Content-Type": {kind}})
		if e := problem(err); e.Code != web.UnsupportedMediaType {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

// If readLines accepts a body, it must return exactly one message for each non-empty line, in
// order.
func FuzzLines(f *testing.F) {
	f.Add("{\"a\": 1}\r\n\n 2 \n\"3\"", false)
	f.Add("{\"value\":\"v\",\"key\":\"k\"}\n{\"valueBase64\":\"/w==\",\"id\":\"i\"}\n", true)
	f.Add("{\n}\n", false)
	f.Fuzz(func(t *testing.T, body string, message bool) {
		ms, err := readLines(client.Message{Topic: "t"}, message, []byte(body))
		if err != nil {
			return
		}
		at := 0
		for line := range strings.SplitSeq(body, "\n") {
			line = strings.Trim(line, " \t\r")
			if line == "" {
				continue
			}
			want := client.Message{Topic: "t", Value: []byte(line)}
			if message {
				want.Value = nil
				if err := decodeInto(&want, []byte(line)); err != nil {
					t.Fatalf("line %q was accepted: %v", line, err)
				}
			}
			if at == len(ms) || !reflect.DeepEqual(ms[at], want) {
				t.Fatalf("message %d of %q: %+v", at, body, ms)
			}
			at++
		}
		if at != len(ms) || at == 0 {
			t.Errorf("%d messages of %d lines", len(ms), at)
		}
	})
}
