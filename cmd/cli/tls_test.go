package cli

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/config"
)

func TestInvalidTLSSettingIsNotAnUnreachableController(t *testing.T) {
	dir := t.TempDir()
	missing, empty := filepath.Join(dir, "missing"), filepath.Join(dir, "empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct{ setting, value, want string }{
		{config.Login, "billing", "--login: is not NAME:PASSWORD"},
		{config.CAFile, missing, "CA file: open "},
		{config.CAFile, empty, "CA file " + empty + " contains no certificate"},
		{config.KeyFile, missing, "key file " + missing + " does not exist"},
		{config.KeyFile, empty, "key file " + empty},
	} {
		a := &app{settings: config.New(map[string]string{config.Server: "https://127.0.0.1:1", tc.setting: tc.value})}
		a.http = &http.Client{Transport: a.newTransport()}
		err := a.controller().get(t.Context(), apiPath+"clusters", nil, nil)
		if err == nil || !strings.HasPrefix(err.Error(), tc.want) || errors.As(err, new(*unreachableError)) || !isLockedOut(err) {
			t.Errorf("%s %s: got %v, want %q", tc.setting, tc.value, err, tc.want)
		}
	}
}
