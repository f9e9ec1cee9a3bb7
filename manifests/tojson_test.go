package manifests

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestToJSON(t *testing.T) {
	for _, test := range []struct{ input, want string }{
		{"spec:\r\n  a: [1, 2.5, True, ~, '7', 7d, 010]\r\n", `{"spec":{"a":[1,2.5,true,null,"7","7d","010"]}}`},
		{"\ufeff[{\"op\": \"remove\"}]", `[{"op":"remove"}]`},
		{"a: &x {b: 1}\nc: {<<: *x}", `{"a":{"b":1},"c":{"b":1}}`},
		{`{"a": 1, "a": 2}`, "p:1: a: is already set in line 1"},
		{"a: 1\n---\nb: 2", "p: has 2 documents instead of one"},
		{"", "p: has 0 documents instead of one"},
		{"&x [*x]", "p:1: values are nested more than 32 levels deep"},
		{"[&x " + strings.Repeat("a", 1<<19) + ", *x, *x]", "p:1: is larger than the maximum of 1048576 bytes, including expanded aliases"},
	} {
		got, err := ToJSON("p", []byte(test.input))
		if err != nil {
			got = []byte(err.Error())
		}
		if string(got) != test.want {
			t.Errorf("%.40q: got %.200s, want %s", test.input, got, test.want)
		}
	}
}

func FuzzToJSON(f *testing.F) {
	f.Add([]byte("a: [1, !!int x, !!float '', !!bool yes, &x {b: ~}, *x]"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if got, err := ToJSON("p", data); err == nil && !json.Valid(got) {
			t.Errorf("not JSON: %s", got)
		}
	})
}
