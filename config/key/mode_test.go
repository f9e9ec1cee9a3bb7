package key

import (
	"io/fs"
	"strings"
	"testing"
)

func TestRootMayShareAKeyFileWithAGroup(t *testing.T) {
	for _, test := range []struct {
		mode        fs.FileMode
		owner, user int
		advice      string
	}{
		{0o440, 0, 65532, ""},
		{0o640, 0, 65532, ""},
		{0o660, 0, 65532, "mode 0440"},
		{0o644, 0, 65532, "defaultMode: 0440"},
		{0o640, 1000, 65532, "chmod 600"},
	} {
		err := checkMode("key", test.mode, test.owner, test.user)
		if (err == nil) != (test.advice == "") || err != nil && !strings.Contains(err.Error(), test.advice) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
