package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"
)

func wide(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

func TestDecodeText(t *testing.T) {
	le, be := binary.LittleEndian, binary.BigEndian
	for in, want := range map[string]string{
		"":                                 "",
		"\n":                               "\n",
		"a\r\n\xe9\x00\xff\xfe":            "a\r\n\xe9\x00\xff\xfe",
		"a\x00b\x00\n":                     "a\x00b\x00\n",
		"a\x00bcdefghi\n":                  "a\x00bcdefghi\n",
		"\x01\x00\x02\x00\x03\x00\x04\x00": "\x01\x00\x02\x00\x03\x00\x04\x00",
		"\ufeff":                           "",
		"\ufeffa\r\n\ufeffb":               "a\r\n\ufeffb",
		wide(le, "\ufeffthé 𝄞\r\n\r\nb\r"): "thé 𝄞\n\nb\r",
		wide(be, "\ufeff\u0a0a\r\ufffd\n"): "\u0a0a\r\ufffd\n",
	} {
		if err := iotest.TestReader(DecodeText(iotest.OneByteReader(strings.NewReader(in))), []byte(want)); err != nil {
			t.Errorf("%q: %v", in, err)
		}
	}
	for in, want := range map[string]string{
		wide(le, "a\r\nb\r\n"):               "UTF-16 without a byte order mark",
		wide(le, "name,city\nJosé,Köln\n"):   "UTF-16 without a byte order mark",
		wide(le, "Чай €5\n"):                 "UTF-16 without a byte order mark",
		wide(be, "table-7:tea"):              "UTF-16 without a byte order mark",
		"\xff\xfe\x00\x00a\x00\x00\x00":      "UTF-32",
		wide(le, "\ufeffab") + "c":           "ends within a character",
		wide(le, "\ufeffa") + "\x00\xd8":     "unpaired surrogate",
		wide(le, "\ufeff") + "\x01\xdca\x00": "unpaired surrogate",
	} {
		if _, err := io.ReadAll(DecodeText(strings.NewReader(in))); !errors.Is(err, ErrEncoding) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", in, err, want)
		}
	}
}

func TestDecodeTextDoesNotWaitForTheNextLine(t *testing.T) {
	for _, line := range []string{"\n", "a\n", "\ufeffa\n", wide(binary.LittleEndian, "\ufeffa\r\n")} {
		p := make([]byte, 100)
		n, err := DecodeText(io.MultiReader(strings.NewReader(line), iotest.ErrReader(errors.New("waited")))).Read(p)
		if err != nil || !bytes.HasSuffix(p[:n], []byte("\n")) {
			t.Errorf("%q: got %q, %v", line, p[:n], err)
		}
	}
}

func FuzzDecodeText(f *testing.F) {
	for _, s := range []string{"a\n", "\ufeffa", "\xff\xfea\x00\r\x00\n\x00", "\xfe\xff\xd8\x34\xdd\x1e", "a\x00b\x00c\x00d\x00"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		out, err := io.ReadAll(DecodeText(bytes.NewReader(in)))
		switch {
		case err != nil:
			if !errors.Is(err, ErrEncoding) {
				t.Fatal(err)
			}
		case bytes.HasPrefix(in, []byte("\xff\xfe")), bytes.HasPrefix(in, []byte("\xfe\xff")):
			if !utf8.Valid(out) || len(out) > len(in)*3/2 {
				t.Fatalf("%q becomes %q", in, out)
			}
		case !bytes.Equal(out, bytes.TrimPrefix(in, []byte(ByteOrderMark))):
			t.Fatalf("%q becomes %q", in, out)
		}
	})
}
