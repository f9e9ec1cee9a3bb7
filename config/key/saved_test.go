package key

import (
	"slices"
	"strings"
	"testing"
)

func TestKeyFileMayHaveAByteOrderMarkAndCRLF(t *testing.T) {
	digits := strings.Repeat("5a", Bytes)
	want, _ := parseLines([]byte(digits))
	if got, err := parseLines([]byte("\ufeff" + digits + "\r\n")); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %x, %v", got, err)
	}
}
