package cli

import (
	"context"
	"log/slog"
	"os"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// reloadEvery is how often a node checks its cluster file for changes of spec.access. In addition,
// the node checks the file each time before it admits a client other than admin.
const reloadEvery = time.Second

// accessFile keeps a node's permissions equal to spec.access in the node's cluster file, and follows
// spec.livenessTimeout too. It polls the file, because change notifications would miss updates under
// Kubernetes: when a ConfigMap changes, Kubernetes does not write to the file, but replaces a
// symbolic link to the file's folder.
//
// One goroutine polls the file, and a connection also checks it before it admits a client other
// than admin. mu comes before the mutexes of the access.List and of sessions.
type accessFile struct {
	list access.List
	path string
	read func() (*v1alpha1.Cluster, error)
	log  *slog.Logger

	liveness atomic.Int64 // a time.Duration
	// latest is the cluster of the last successful read. The node takes the new ports of its peers from it.
	latest atomic.Pointer[v1alpha1.Cluster]

	mu      sync.Mutex // guards the fields below
	rules   access.Rules
	seen    os.FileInfo // the file's metadata at the last read; nil forces a read
	failure string      // the error of the last read, if any
}

// newAccessFile returns an accessFile whose initial permissions are those of cluster. path is the
// file from which cluster was read, and read is a function that reads that file again.
func newAccessFile(cluster *v1alpha1.Cluster, path string, read func() (*v1alpha1.Cluster, error), log *slog.Logger) *accessFile {
	f := &accessFile{path: path, read: read, log: log, rules: cluster.Spec.Rules()}
	f.list.Set(map[string]access.Rules{"": f.rules})
	f.list.Refresh = f.reload
	f.latest.Store(cluster)
	f.liveness.Store(int64(cluster.Spec.Liveness()))
	return f
}

func (f *accessFile) livenessTimeout() time.Duration { return time.Duration(f.liveness.Load()) }

// watch calls reload periodically until stop is called. After a failed read, the file is read again
// even if it has not changed, because the failure may have had a temporary cause, such as too many
// open files.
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

// reload reads the file and updates the permissions if the file has changed. If the file is missing
// or invalid, the permissions stay as they are. reload reads only regular files, so it does nothing
// for the built-in cluster or for a cluster that was read from a pipe.
func (f *accessFile) reload() {
	f.mu.Lock()
	defer f.mu.Unlock()
	now, err := os.Stat(f.path)
	if err != nil && f.seen != nil {
		f.seen = nil
		f.log.Warn("cannot read the cluster file; keeping the previous permissions", "file", f.path, "err", err)
	}
	if err != nil || !now.Mode().IsRegular() || key.IsUnchanged(f.seen, now) {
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
	f.latest.Store(cluster)
	if timeout := cluster.Spec.Liveness(); f.liveness.Swap(int64(timeout)) != int64(timeout) {
		f.log.Info("reloaded spec.livenessTimeout", "file", f.path, "timeout", timeout)
	}
	if rules := cluster.Spec.Rules(); !reflect.DeepEqual(rules, f.rules) {
		f.rules = rules
		f.list.Set(map[string]access.Rules{"": rules})
		f.log.Info("reloaded spec.access", "file", f.path, "names", len(rules))
	}
}
