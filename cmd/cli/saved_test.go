package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/client"
)

// readInput returns the messages that pub would send, as "line key=value", and its warnings and error.
func readInput(ctx context.Context, f pubFlags, stdin io.Reader) (got string) {
	next, err := f.input(ctx, client.Message{}, stdin, func(text string) { got += "warning: " + text + "; " })
	for err == nil {
		var m numbered
		if m, err = next(); err == nil {
			got += fmt.Sprintf("%d %s=%s; ", m.number, m.Key, m.Value)
		}
	}
	if !errors.Is(err, io.EOF) {
		got += "error: " + err.Error()
	}
	return got
}

func TestPubReadsFilesAsPeopleSaveThem(t *testing.T) {
	plain, keyed, json := pubFlags{}, pubFlags{separator: ":"}, pubFlags{json: true}
	const wide = "\xff\xfek\x00:\x00\xe9\x00\r\x00\n\x00"
	for _, c := range []struct {
		f        pubFlags
		in, want string
	}{
		{plain, "\ufeffa\n\n\ufeffb", "1 =a; 2 =; 3 =\ufeffb; "},
		{plain, wide, "1 =k:é; "},
		{plain, "a\r\nb\r\n", "warning: line 1 ends in CR, which is published as part of the message; use --strip-cr to remove it; 1 =a\r; 2 =b\r; "},
		{keyed, "k:a\rk:b\r", "warning: line 1 contains CR, but only LF ends a line; to split the input there, convert it with tr '\\r' '\\n'; 1 k=a\rk:b\r; "},
		{json, "[\n", `error: line 1 begins a JSON list: write each message on a line of its own, as "jq -c '.[]'" does`},
		{pubFlags{stripCR: true}, "a\r\nb\r\r\n", "1 =a; 2 =b\r; "},
		{pubFlags{raw: true}, "\ufeffa\r\n", "1 =\ufeffa\r; "},
		{pubFlags{raw: true}, "a\x00b\x00c\x00d\x00", "1 =a\x00b\x00c\x00d\x00; "},
		{plain, "a\x00b\x00c\x00d\x00", "error: read line 1: it looks like UTF-16 without a byte order mark; save the input as UTF-8, or use --raw to publish its bytes"},
		{keyed, "\ufeffk:a\n\n \r\n\ufeffk:b\n\n", "1 k=a; 4 k=b; "},
		{keyed, wide, "1 k=é; "},
		{pubFlags{separator: `\t`}, "\t\n\n", "1 =; "},
		{keyed, "k:a\n\nb\n", `1 k=a; error: line 3 has no key separator ":"`},
		{json, "\ufeff{\"key\":\"k\",\"value\":\"a\"}\r\n\r\n\ufeff{\"value\":{\"a\": 1}}\n\n", `1 k=a; 3 ={"a": 1}; `},
		{json, "{\"value\":\"th\xe9\"}", "error: line 1: the message is not UTF-8; if it is Windows-1252 or Latin-1, save it as UTF-8; use valueBase64 for other bytes"},
	} {
		if got := readInput(t.Context(), c.f, strings.NewReader(c.in)); got != c.want {
			t.Errorf("%+v, %q:\n got %q\nwant %q", c.f, c.in, got, c.want)
		}
	}
}

func TestPubChecksAFileBeforeItPublishes(t *testing.T) {
	for _, c := range []struct {
		f        pubFlags
		in, want string
	}{
		{pubFlags{separator: ":"}, "k:a\nk:b\n", "1 k=a; 2 k=b; "},
		{pubFlags{separator: ":"}, "k:a\r\nb\n", `error: line 2 has no key separator ":"; nothing was published`},
		{pubFlags{json: true}, "{\"value\":\"a\"}\n{}\n", "error: line 2: the message has neither value nor valueBase64; nothing was published"},
		{pubFlags{}, "\xff\xfea\x00\n\x00b", "error: read line 2: it is UTF-16 that ends within a character; save the input as UTF-8, or use --raw to publish its bytes; nothing was published"},
	} {
		// The shell may have read a part of the file already.
		const skipped = "title\n"
		path := filepath.Join(t.TempDir(), "input")
		if err := os.WriteFile(path, []byte(skipped+c.in), 0o600); err != nil {
			t.Fatal(err)
		}
		file, err := os.Open(path)
		if err == nil {
			defer file.Close()
			_, err = file.Seek(int64(len(skipped)), io.SeekStart)
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := readInput(t.Context(), c.f, file); got != c.want {
			t.Errorf("%q:\n got %q\nwant %q", c.in, got, c.want)
		}
		interrupted, cancel := context.WithCancel(t.Context())
		cancel()
		if got := readInput(interrupted, c.f, file); got != "error: interrupted; nothing was published" {
			t.Errorf("after Ctrl-C: %q", got)
		}
	}
}
