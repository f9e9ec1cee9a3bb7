package manifests

import (
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestHomeFolderIsExpandedOnlyInFiles(t *testing.T) {
	t.Setenv("HOME", "/home/a")
	text := []byte("{apiVersion: wiber.dev/v1alpha1, kind: Cluster, metadata: {name: a}, spec: {replicas: 1, dataRoot: ~/data}}")
	docs, err := DecodeBytes("cluster.yaml", text)
	if err != nil {
		t.Fatal(err)
	}
	if root := docs[0].Object.(*v1alpha1.Cluster).Spec.DataRoot; root != "/home/a/data" {
		t.Errorf("the data root is %s", root)
	}
	if _, err := DecodeObject(v1alpha1.KindCluster, text); err == nil || !strings.Contains(err.Error(), "use the full path") {
		t.Errorf("in a request: %v", err)
	}
}
