package gateway

import (
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/client"
)

func TestBodiesAsPeopleSaveThem(t *testing.T) {
	wide := func(ascii string) string { return strings.Join(strings.Split(ascii, ""), "\x00") + "\x00" }
	for _, c := range []struct {
		message    bool
		body, want string
	}{
		{false, "\ufeff{\"a\":1}\r\n\r\n\ufeff2\n\n", `{"a":1};2;`},
		{false, "\xff\xfe" + wide("{\"a\":1}\r\n2\r\n"), `{"a":1};2;`},
		{true, "\ufeff{\"value\":{\"a\":1}}\n", `{"a":1};`},
		{false, "1\n\"th\xe9\"\n", "SYNTAX line 2 is not UTF-8, as JSON requires; if it is Windows-1252 or Latin-1, save it as UTF-8; no message was published"},
		{false, wide("{\"a\":1}\r\n"), "SYNTAX the body cannot be read: it looks like UTF-16 without a byte order mark; save the input as UTF-8"},
	} {
		ms, err := readLines(client.Message{}, c.message, []byte(c.body))
		got := ""
		for _, m := range ms {
			got += fmt.Sprintf("%s;", m.Value)
		}
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%q: got %s, want %s", c.body, got, c.want)
		}
	}
	for _, body := range []string{"\ufeff{\"value\":\"a\"}", "\xff\xfe" + wide(`{"value":"a"}`)} {
		var m client.Message
		if err := decodeInto(&m, []byte(body)); err != nil || string(m.Value) != "a" {
			t.Errorf("%q: got %q, %v", body, m.Value, err)
		}
	}
}
