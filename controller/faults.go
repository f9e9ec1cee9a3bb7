package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// faultBackend gives Controller its methods for faults. It passes changes to the owner of the cluster,
// and reads what the owners have published.
type faultBackend struct {
	c     *Controller
	board *faults.Board
}

// Faults returns the faults of one cluster, or of all.
func (b faultBackend) Faults(cluster string) (v1alpha1.FaultList, error) {
	_, err := b.c.pickClusters(cluster)
	return b.board.List(cluster, ""), err
}

// Fault returns the fault with a name.
func (b faultBackend) Fault(cluster, name string) (*v1alpha1.Fault, error) {
	cl, err := b.c.pick(cluster)
	if err != nil {
		return nil, err
	}
	if found := b.board.List(cl.Name, name).Items; len(found) > 0 {
		return &found[0], nil
	}
	return nil, v1alpha1.NotFound(v1alpha1.KindFault, name)
}

// PutFault starts a valid fault, and returns when the running nodes have confirmed it. If create is
// set, it fails if a fault of this name is active.
func (b faultBackend) PutFault(ctx context.Context, cluster string, f *v1alpha1.Fault, create, dryRun bool) (apiserver.Put, error) {
	if f.Namespace != "" {
		if cluster != "" && cluster != f.Namespace {
			return apiserver.Put{}, v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "the fault's namespace is %q, but the request is for cluster %q", f.Namespace, cluster)
		}
		cluster = f.Namespace
	}
	cl, err := b.c.pick(cluster)
	if err == nil {
		err = faults.Allowed(cl, f.Name)
	}
	if err != nil {
		return apiserver.Put{}, err
	}
	r := &supervise.Inject{Fault: f, UID: strings.ToLower(rand.Text()), Create: create, DryRun: dryRun}
	if old, _ := b.Fault(cl.Name, f.Name); f.Spec.LeaderOf != "" && (old == nil || old.Status.Phase == v1alpha1.FaultHealed) {
		if r.Leader, err = b.leader(ctx, cl.Name, f); err != nil {
			return apiserver.Put{}, err
		}
	}
	warnings := b.topicWarnings(ctx, cl.Name, f)
	if err := b.c.owners.submit(cl.Name, r)(ctx); err != nil {
		return apiserver.Put{}, err
	}
	object := faults.At(r.Object, b.c.clock.Now())
	if published, _ := b.Fault(cl.Name, f.Name); published != nil && published.UID == object.UID {
		object = published // it has the resourceVersion
	}
	return apiserver.Put{Object: object, Result: r.Result, Warnings: append(warnings, r.Warnings...)}, nil
}

// topicCheckTimeout limits how long a fault waits for a warning, because other faults may keep the
// nodes from responding.
const topicCheckTimeout = time.Second

// topicWarnings returns a warning if f is limited to a topic that does not exist. That is no error,
// because the topic may be created later.
func (b faultBackend) topicWarnings(ctx context.Context, cluster string, f *v1alpha1.Fault) []string {
	if f.Spec.Topic == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, topicCheckTimeout)
	defer cancel()
	if _, err := b.c.Topic(ctx, cluster, f.Spec.Topic); v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound {
		return nil
	}
	return []string{fmt.Sprintf("topic %q does not exist; fault %s has no effect until it is created", f.Spec.Topic, f.Name)}
}

// leader returns the node that leads the partition in f's LeaderOf, or "" if there is none.
func (b faultBackend) leader(ctx context.Context, cluster string, f *v1alpha1.Fault) (string, error) {
	invalid := func(format string, args ...any) error {
		return v1alpha1.Invalid(v1alpha1.KindFault, f.Name, v1alpha1.FieldErrors{{Field: "spec.leaderOf", Message: fmt.Sprintf(format, args...)}})
	}
	topic, partition, _ := f.Spec.Partition()
	t, err := b.c.Topic(ctx, cluster, topic)
	switch {
	case v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound:
		return "", invalid("topic %q not found", topic)
	case err != nil:
		return "", err
	case partition >= t.Spec.Partitions:
		return "", invalid("topic %s has no partition %d; its last one is %d", topic, partition, t.Spec.Partitions-1)
	}
	if i := slices.IndexFunc(t.Status.Partitions, func(p v1alpha1.PartitionStatus) bool { return p.Partition == partition }); i >= 0 {
		return t.Status.Partitions[i].Leader, nil
	}
	return "", nil
}

// DeleteFaults deletes the fault with a name, or all faults of the cluster if name is empty. It returns
// their last state when they have healed.
func (b faultBackend) DeleteFaults(ctx context.Context, cluster, name string, dryRun bool) (deleted []v1alpha1.Fault, err error) {
	cl, err := b.c.pick(cluster)
	if err != nil {
		return nil, err
	}
	r := &supervise.Heal{Name: name, DryRun: dryRun}
	if err := b.c.owners.submit(cl.Name, r)(ctx); err != nil {
		return nil, err
	}
	for _, f := range r.Objects {
		deleted = append(deleted, *faults.At(f, b.c.clock.Now()))
	}
	return deleted, nil
}

// sendFault is the task of a SendFault.
func sendFault(ctx context.Context, nodes nodeapi.Client, e supervise.SendFault) supervise.FaultSent {
	ctx, cancel := context.WithTimeout(ctx, faults.RequestTimeout)
	defer cancel()
	status, err := nodes.Fault(ctx, httpAddress(e.Spec), e.UID, e.Part)
	a := faults.Answer{Request: e.Request, Hits: status.Hits}
	refusal, responded := errors.AsType[*nodeapi.Error](err)
	switch {
	case err == nil:
	case responded && refusal.Status == http.StatusNotFound:
		a.Failure, a.Refused = "its program does not support faults; upgrade it with wiberctl rollout restart", true
	case nodeapi.TimedOut(err):
		a.Failure = "no response within " + faults.RequestTimeout.String()
	default:
		a.Failure, a.Refused = nodeapi.Briefly(err), responded && refusal.Status < http.StatusInternalServerError
	}
	return supervise.FaultSent{Answer: a}
}
