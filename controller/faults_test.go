package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Fault reports one hit at first, and one more when the fault ends.
func (f *fakeNodes) Fault(_ context.Context, addr, _ string, part *v1alpha1.Fault) (v1alpha1.FaultStatus, error) {
	if _, _, err := f.node(addr); err != nil {
		return v1alpha1.FaultStatus{}, err
	}
	if part == nil {
		return v1alpha1.FaultStatus{Hits: 2}, nil
	}
	return v1alpha1.FaultStatus{Hits: 1}, nil
}

func (*site) Fault(context.Context, string, string, *v1alpha1.Fault) (v1alpha1.FaultStatus, error) {
	return v1alpha1.FaultStatus{}, errors.ErrUnsupported
}

func allowFaults(c *v1alpha1.Cluster) { c.Spec.AllowFaults = true }

func (w *world) inject(name string, spec v1alpha1.FaultSpec) (apiserver.Put, error) {
	f := v1alpha1.NewFault()
	f.Name, f.Spec, f.Spec.Duration = name, spec, v1alpha1.DefaultFaultDuration
	return w.PutFault(w.t.Context(), "", f, false, false)
}

func TestFaultsAreRefusedUnlessAllowed(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		_, err := w.inject("x", v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, Nodes: []string{"n1"}})
		refused(t, err, v1alpha1.ReasonConflict, `wiberctl patch cluster demo -p '{"spec":{"allowFaults":true}}'`)
	})
}

func TestLeaderOfIsResolvedOnce(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		leader := "n2"
		w.nodes.topic = func(_ string, r nodeapi.Request, into any) (http.Header, error) {
			if r.Name != "" && r.Name != "orders" {
				return nil, &nodeapi.Error{Status: http.StatusNotFound, Code: "NO_TOPIC"}
			}
			if topic, ok := into.(*v1alpha1.Topic); ok {
				topic.Spec.Partitions, topic.Status.Partitions = 1, []v1alpha1.PartitionStatus{{Leader: leader}}
			}
			return nil, nil
		}
		w.running(allowFaults)
		for _, want := range []string{"created", "unchanged"} {
			put, err := w.inject("x", v1alpha1.FaultSpec{Action: v1alpha1.FaultPause, LeaderOf: "orders/0"})
			must(t, err)
			if nodes := put.Object.(*v1alpha1.Fault).Status.Nodes; put.Result != want || !slices.Equal(nodes, []string{"n2"}) {
				t.Errorf("%s on %v, want %s on n2", put.Result, nodes, want)
			}
			leader = ""
		}
		_, err := w.inject("y", v1alpha1.FaultSpec{Action: v1alpha1.FaultPause, LeaderOf: "orders/0"})
		refused(t, err, v1alpha1.ReasonServiceUnavailable, "orders/0 has no leader")
		_, err = w.inject("y", v1alpha1.FaultSpec{Action: v1alpha1.FaultPause, LeaderOf: "orders/1"})
		refused(t, err, v1alpha1.ReasonInvalid, "has no partition 1")
		_, err = w.inject("y", v1alpha1.FaultSpec{Action: v1alpha1.FaultPause, LeaderOf: "other/0"})
		refused(t, err, v1alpha1.ReasonInvalid, `topic "other" not found`)
	})
}

func TestFaultForAMissingTopicGetsAWarning(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		w.nodes.topic = func(_ string, r nodeapi.Request, _ any) (http.Header, error) {
			if r.Name == "nope" {
				return nil, &nodeapi.Error{Status: http.StatusNotFound, Code: "NO_TOPIC"}
			}
			return nil, nil
		}
		w.running(allowFaults)
		for topic, want := range map[string]string{"": "", "orders": "", "nope": `topic "nope" does not exist; fault xnope has no effect until it is created`} {
			put, err := w.inject("x"+topic, v1alpha1.FaultSpec{Action: v1alpha1.FaultDropResponse, Topic: topic})
			must(t, err)
			if got := strings.Join(put.Warnings, "\n"); got != want {
				t.Errorf("topic %q: got %q, want %q", topic, got, want)
			}
		}
	})
}

func TestNextControllerStartsAKilledNode(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		w.running(func(c *v1alpha1.Cluster) { c.Spec.AllowFaults, c.Spec.RestartPolicy = true, v1alpha1.RestartNever })
		_, err := w.inject("x", v1alpha1.FaultSpec{Action: v1alpha1.FaultKill, Nodes: []string{"n2"}})
		must(t, err)
		w.during(3*time.Second, "n2 is down", func() bool { return len(w.pids()) == 2 })
		w.restartWith(nil)
		w.within(100*time.Millisecond, "n2 runs", func() bool { return len(w.pids()) == 3 })
		_, err = w.Fault("", "x")
		refused(t, err, v1alpha1.ReasonNotFound, "x")
	})
}

func TestWatchOfFaults(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		w.running(allowFaults)
		watch, err := w.Watch(t.Context(), apiserver.WatchOptions{Kind: v1alpha1.KindFault})
		must(t, err)
		want := func(text string) {
			t.Helper()
			events, err := watch.Next(t.Context())
			must(t, err)
			var got []string
			for _, e := range events {
				var f v1alpha1.Fault
				must(t, json.Unmarshal(e.Object, &f))
				got = append(got, fmt.Sprintf("%s %s %s %s %d", e.Type, f.Name, f.Status.Phase, f.Status.Remaining, f.Status.Hits))
			}
			if !strings.HasPrefix(strings.Join(got, ", "), text) {
				t.Fatalf("got %q, want %q", got, text)
			}
		}
		want("BOOKMARK")
		before := watch.Version()
		slow := v1alpha1.FaultSpec{Action: v1alpha1.FaultFullDisk, Nodes: []string{"n1"}}
		_, err = w.inject("x", slow)
		must(t, err)
		w.pass(20 * time.Second)
		want("ADDED x Active 40s 1")
		w.pass(time.Minute)
		want("MODIFIED x Healed 0s 2")
		_, err = w.inject("x", slow)
		must(t, err)
		want("DELETED x Healed 0s 2, ADDED x Active 1m 1")
		must(t, w.delete("demo", false, false))
		want("DELETED x")

		watch, err = w.Watch(t.Context(), apiserver.WatchOptions{Kind: v1alpha1.KindFault, Version: before})
		must(t, err)
		_, err = watch.Next(t.Context())
		refused(t, err, v1alpha1.ReasonExpired, "list them again")
	})
}
