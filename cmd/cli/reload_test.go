package cli

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// In Kubernetes, the kubelet updates a ConfigMap by writing the new version into a new folder and
// pointing the symbolic link "..data" to that folder. A node must notice such an update. If the new
// version is invalid, the node keeps its previous permissions.
func TestAccessIsReloadedFromAConfigMap(t *testing.T) {
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	update := func(lines string) {
		version, err := os.MkdirTemp(dir, "..version")
		must(err)
		text := fmt.Sprintf("{apiVersion: wiber.dev/v1alpha1, kind: Cluster, metadata: {name: demo}, spec: {replicas: 1, access: [%s]}}", lines)
		must(os.WriteFile(filepath.Join(version, "cluster.yaml"), []byte(text), 0o644))
		must(os.Symlink(version, filepath.Join(dir, "..new")))
		must(os.Rename(filepath.Join(dir, "..new"), filepath.Join(dir, "..data")))
	}
	path := filepath.Join(dir, "cluster.yaml")
	must(os.Symlink("..data/cluster.yaml", path))
	read := func() (*v1alpha1.Cluster, error) {
		docs, err := manifests.Decode([]string{path}, nil)
		if err != nil {
			return nil, err
		}
		return docs[0].Object.(*v1alpha1.Cluster), nil
	}
	var log bytes.Buffer
	f := newAccessFile(v1alpha1.NewCluster(), path, read, slog.New(slog.NewTextHandler(&log, nil)))
	guard := access.New(access.Options{List: &f.list, Passwords: func(string) string { return "pw" }})
	for _, step := range []struct {
		lines   string
		mayRead bool
	}{
		{"{name: shop, read: a}", true},
		{"{name: shop, read: b}", false},
		{"{name: shop, read: a}", true},
		{"{name: shop, raed: b}", true},
		{"", false},
	} {
		update(step.lines)
		f.reload()
		if c, _ := guard.LogIn("shop", "pw", ""); c.MayRead("a") != step.mayRead {
			t.Errorf("after [%s]: MayRead is %v", step.lines, !step.mayRead)
		}
	}
	if n := strings.Count(log.String(), "keeping the previous permissions"); n != 1 {
		t.Errorf("%d errors in the log:\n%s", n, &log)
	}
}

// A permission is removed from the cluster file, but the node cannot read the file at first because
// it has no free file descriptor. The node must try again, so that the permission is still revoked.
func TestAFailedReloadIsRetried(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		old := v1alpha1.NewCluster()
		old.Spec.Access = []v1alpha1.AccessRule{{Name: "shop", Read: []string{"a"}}}
		reads := 0
		read := func() (*v1alpha1.Cluster, error) {
			if reads++; reads <= 2 {
				return nil, syscall.EMFILE
			}
			return v1alpha1.NewCluster(), nil
		}
		var log bytes.Buffer
		f := newAccessFile(old, path, read, slog.New(slog.NewTextHandler(&log, nil)))
		shop, _ := access.New(access.Options{List: &f.list, Passwords: func(string) string { return "pw" }}).LogIn("shop", "pw", "")
		stop := f.watch(timesvc.NewSystem(timesvc.Skew{}))
		<-time.After(5 * reloadEvery)
		stop()
		if shop.MayRead("a") || reads != 3 {
			t.Errorf("after %d reads, MayRead is %v", reads, shop.MayRead("a"))
		}
		if n := strings.Count(log.String(), "keeping the previous permissions"); n != 1 {
			t.Errorf("%d errors in the log:\n%s", n, &log)
		}
	})
}

func TestLivenessTimeoutIsReloaded(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	changed := v1alpha1.NewCluster()
	changed.Spec.LivenessTimeout = new(v1alpha1.Duration)
	f := newAccessFile(v1alpha1.NewCluster(), path, func() (*v1alpha1.Cluster, error) { return changed, nil }, slog.New(slog.DiscardHandler))
	before := f.livenessTimeout()
	if f.reload(); before != 30*time.Second || f.livenessTimeout() != 0 {
		t.Errorf("the timeout was %v and is %v, want 30s and 0s", before, f.livenessTimeout())
	}
}
