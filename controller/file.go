package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/statefulset"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

const (
	// readFileEvery is how often a File is read. The controller polls instead of watching the file,
	// because polling also notices a change of a Kubernetes ConfigMap, which is made by replacing a
	// symbolic link.
	readFileEvery = time.Second
	// applyTopicTimeout limits one attempt to apply a topic of a File.
	applyTopicTimeout = 10 * time.Second
)

// File is a manifest. A controller reads Options.File regularly, to apply the objects that have
// changed. Removing an object from the manifest does not delete the object.
type File struct {
	// Name is the path of the manifest. It is used only in messages.
	Name string
	// Read returns the current objects, ready to be applied, with clusters before topics.
	Read func() ([]manifests.Document, error)
	// StatefulSet, if not nil, decides the number of nodes of one of the clusters.
	StatefulSet *StatefulSet
}

// followedFile applies the objects of a File that have changed. It does not apply the other objects
// again, because that would undo changes that were made through the API, such as stopping a node.
type followedFile struct {
	*File
	c       *Controller
	applied map[string]string     // hash of each object that has been applied, by kind and name
	failure string                // the last error that was reported
	pods    *statefulset.Follower // nil without a StatefulSet
}

// openFile applies the clusters of the controller's File. It returns nil if there is no File.
func (c *Controller) openFile() (_ *followedFile, err error) {
	if c.o.File == nil {
		return nil, nil
	}
	f := &followedFile{File: c.o.File, c: c, applied: map[string]string{}}
	if f.StatefulSet == nil {
		return f, f.apply(c.ctx, false)
	}
	if f.pods, err = f.StatefulSet.follow(c); err != nil {
		return nil, err
	}
	if err := f.apply(c.ctx, false); err != nil {
		return nil, err
	}
	return f, f.StatefulSet.wrap(f.pods.Check())
}

// run applies the changes in the file until ctx ends. After an error it keeps trying, but does not
// report the same error twice in a row.
func (f *followedFile) run(ctx context.Context) {
	if f.pods != nil { // Pods stop soon after the count changes, even if the file is invalid
		var wg sync.WaitGroup
		wg.Go(func() { f.pods.Run(ctx) })
		defer wg.Wait()
	}
	for pause(ctx, f.c.clock, readFileEvery) {
		err := f.apply(ctx, true)
		if err == nil {
			f.failure = ""
		} else if ctx.Err() == nil && err.Error() != f.failure {
			f.failure = err.Error()
			f.report(err)
		}
	}
}

// apply applies the clusters that have changed and, if withTopics is set, the topics.
func (f *followedFile) apply(ctx context.Context, withTopics bool) error {
	documents, err := f.Read()
	if err != nil {
		return err
	}
	for _, d := range documents {
		if cl, ok := d.Object.(*v1alpha1.Cluster); ok {
			d.Object = f.postponeLowering(cl, documents)
		}
		name, sum := appliedKey(d.Object), hash(d.Object)
		if f.applied[name] == sum {
			continue
		}
		var put apiserver.Put
		switch o := d.Object.(type) {
		case *v1alpha1.Cluster:
			put, err = f.putCluster(d)
		case *v1alpha1.Topic:
			if !withTopics || !f.hasQuorum(o.Namespace) {
				continue
			}
			limited, cancel := context.WithTimeout(ctx, applyTopicTimeout)
			put, err = f.c.PutTopic(limited, o.Namespace, o, false)
			cancel()
		}
		if err != nil {
			return fmt.Errorf("%s:%d: %w", d.File, d.Line, err)
		}
		for _, text := range put.Warnings {
			if slices.Contains(put.Routine, text) {
				f.c.log.Info("applied the file", "file", d.File, "change", text)
			} else {
				f.c.log.Warn("applied the file with a warning", "file", d.File, "warning", text)
			}
		}
		f.applied[name] = sum
	}
	return nil
}

// putCluster applies the cluster in a document.
func (f *followedFile) putCluster(d manifests.Document) (put apiserver.Put, err error) {
	existing, err := f.c.pickClusters("")
	if err != nil {
		return put, err
	}
	warnings := manifests.Place([]manifests.Document{d}, existing, proc.PortFree)
	apply := func(cl *v1alpha1.Cluster) (err error) {
		put, err = f.c.PutCluster(cl, false)
		return err
	}
	if cl := d.Object.(*v1alpha1.Cluster); f.pods == nil {
		err = apply(cl)
	} else {
		err = f.pods.Apply(cl, apply)
	}
	put.Warnings = append(warnings, put.Warnings...)
	return put, err
}

func appliedKey(o v1alpha1.Object) string {
	return o.Type().Kind + "/" + o.Meta().Namespace + "/" + o.Meta().Name
}

// postponeLowering returns cl with the current default retention, if cl lowers it and a topic of
// the file still lacks its own limits or its compaction policy. The new default could remove
// that topic's messages.
func (f *followedFile) postponeLowering(cl *v1alpha1.Cluster, documents []manifests.Document) *v1alpha1.Cluster {
	old, err := f.c.cluster(cl.Name)
	if err != nil || cl.Spec.Retention.StricterThan(old.Spec.Retention) == (v1alpha1.Retention{}) {
		return cl
	}
	for _, d := range documents {
		t, ok := d.Object.(*v1alpha1.Topic)
		if ok && cmp.Or(t.Namespace, cl.Name) == cl.Name && (t.Spec.Retention != v1alpha1.Retention{} || t.Spec.Compacted()) && f.applied[appliedKey(t)] != hash(t) {
			cl = cl.Clone()
			cl.Spec.Retention = old.Spec.Retention
			break
		}
	}
	return cl
}

// hasQuorum reports whether a cluster has a quorum, which it needs to store a topic. If the cluster
// does not exist, hasQuorum returns true. The caller then tries to apply the topic, and gets an
// error about the missing cluster.
func (f *followedFile) hasQuorum(cluster string) bool {
	cl, err := f.c.pick(cluster)
	return err != nil || v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterQuorumAvailable)
}

func (f *followedFile) report(err error) {
	f.c.log.Warn("cannot apply the file; retrying", "file", f.Name, "err", err)
	clusters, _ := f.c.pickClusters("") // on failure, the log line above is the only report
	for _, cl := range clusters {
		f.c.events.Warning(cl.Name, "", v1alpha1.EventRefused, "cannot apply the file: %v", err)
	}
}

// pause waits for d. It returns false if ctx ends first.
func pause(ctx context.Context, clock timesvc.Clock, d time.Duration) bool {
	timer := clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return true
	case <-ctx.Done():
		return false
	}
}
