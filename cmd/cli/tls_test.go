package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/manifests/v1alpha1"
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
		err := a.controller().Get(t.Context(), apiclient.Path+"clusters", nil, nil)
		if err == nil || !strings.HasPrefix(err.Error(), tc.want) || errors.As(err, new(*apiclient.UnreachableError)) || !isLockedOut(err) {
			t.Errorf("%s %s: got %v, want %q", tc.setting, tc.value, err, tc.want)
		}
	}
}

func TestStatusPrintsACommonCauseOnce(t *testing.T) {
	unknown := trust{advice: "specify its key with --key-file"}.explain(&tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}})
	var errs []error
	for _, address := range []string{"m1:9101", "m2:9101", "m3:9101"} {
		errs = append(errs, fmt.Errorf("%s: %w", address, unknown))
	}
	const want = "\nClocks and topics are unavailable: m1:9101: cannot verify the server: certificate signed by unknown authority; specify its key with --key-file\n"
	screen := clusterScreen{cluster: v1alpha1.NewCluster(), clocksErr: joinFailures(errs), topicsErr: errs[1]}
	var b strings.Builder
	screen.print(&b, time.Time{})
	if got := b.String(); !strings.Contains(got, want) || strings.Count(got, "cannot verify") != 1 {
		t.Errorf("got %q, want %q", got, want)
	}
}
