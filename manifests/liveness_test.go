package manifests

import (
	"bytes"
	"strings"
	"testing"
)

func TestLivenessTimeout(t *testing.T) {
	const manifest = "apiVersion: wiber.dev/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\nspec:\n  replicas: 3\n"
	plain := decodeCluster(t, manifest)
	for field, want := range map[string]string{"": "30s", "  livenessTimeout: 0s": "0s", "  livenessTimeout: 2s": "2s"} {
		c := decodeCluster(t, manifest+field)
		if got := c.Clone().Spec.Liveness().String(); got != want {
			t.Errorf("%q: the timeout is %s, want %s", field, got, want)
		}
		if c.Spec.SettingsHash() != plain.Spec.SettingsHash() {
			t.Errorf("%q changes the hash of the settings, which restarts the nodes", field)
		}
		// Released nodes and controllers reject the field, so the default must not be written.
		var b bytes.Buffer
		if err := EncodeYAML(&b, c); err != nil || strings.Contains(b.String(), "livenessTimeout") != (field != "") {
			t.Errorf("%q is written as\n%s\n(%v)", field, &b, err)
		}
	}
	for _, value := range []string{"1s", "2h"} {
		_, err := DecodeBytes("a.yaml", []byte(manifest+"  livenessTimeout: "+value))
		if want := "the range is 2s to 1h; 0s turns it off"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", value, err, want)
		}
	}
}
