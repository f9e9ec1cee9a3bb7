package cli

import (
	"context"
	"log/slog"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// reloadEvery is how often a node checks its cluster file for changes of spec.access. It also checks
// before it admits a client other than admin.
const reloadEvery = time.Second

// accessFile keeps a node's permissions equal to spec.access in its cluster file. It polls instead of
// watching the file, because Kubernetes updates a ConfigMap by replacing a symbolic link to its folder.
type accessFile struct {
	list access.List
	path string
	read func() (*v1alpha1.Cluster, error)
	log  *slog.Logger

	mu      sync.Mutex // guards the fields below
	rules   access.Rules
	seen    os.FileInfo // the file's metadata at the last read; nil forces a read
	failure string      // the error of the last read, if any
}

// newAccessFile starts with the permissions of the cluster, which was read from the file at path.
func newAccessFile(cluster *v1alpha1.Cluster, path string, read func() (*v1alpha1.Cluster, error), log *slog.Logger) *accessFile {
	f := &accessFile{path: path, read: read, log: log, rules: cluster.Spec.Rules()}
	f.list.Set(map[string]access.Rules{"": f.rules})
	f.list.Refresh = f.reload
	return f
}

// watch calls reload periodically until stop is called. After a failure, it also reads a file that has
// not changed, because the cause may be temporary, such as too many open files.
func (f *accessFile) watch(clock timesvc.Clock) (stop func()) {
	return repeatEvery(clock, reloadEvery, func() {
		f.mu.Lock()
		if f.failure != "" {
			f.seen = nil
		}
		f.mu.Unlock()
		f.reload()
	})
}

// repeatEvery calls f in the background, with a pause before each call, until stop is called.
func repeatEvery(clock timesvc.Clock, every time.Duration, f func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var loop sync.WaitGroup
	loop.Go(func() {
		for pause(ctx, clock, every) == nil {
			f()
		}
	})
	return func() {
		cancel()
		loop.Wait()
	}
}

// reload reads the file if it has changed. If it is missing or invalid, the permissions stay as
// they are. They also never change if the cluster was read from a pipe, or if it is the built-in
// cluster.
func (f *accessFile) reload() {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, err := os.Stat(f.path)
	if err != nil && f.seen != nil {
		f.seen = nil
		f.log.Warn("cannot read the cluster file; keeping the previous permissions", "file", f.path, "err", err)
	}
	if err != nil || !now.Mode().IsRegular() || f.seen != nil && isUnchanged(f.seen, now) {
		return
	}
	f.seen = now
	cluster, err := f.read()
	if err != nil {
		if err.Error() != f.failure {
			f.log.Error("cannot load the cluster file; keeping the previous permissions", "file", f.path, "err", err)
		}
		f.failure = err.Error()
		return
	}
	f.failure = ""
	if rules := cluster.Spec.Rules(); !reflect.DeepEqual(rules, f.rules) {
		f.rules = rules
		f.list.Set(map[string]access.Rules{"": rules})
		f.log.Info("reloaded spec.access", "file", f.path, "names", len(rules))
	}
}

func isUnchanged(old, now os.FileInfo) bool {
	return os.SameFile(old, now) && old.ModTime().Equal(now.ModTime()) && old.Size() == now.Size() && old.Mode() == now.Mode()
}
