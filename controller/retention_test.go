package controller

import (
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestLowerDefaultRetentionNamesTheAffectedTopics(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		refuse := map[string]*nodeapi.Error{}
		topics, _ := catalogueOf(w, refuse)
		w.running(nil)
		check := func(want string) {
			t.Helper()
			put, err := w.PutCluster(w.demo(func(c *v1alpha1.Cluster) { c.Spec.Retention.Messages = 100 }), true)
			must(t, err)
			if !strings.HasSuffix(put.Warnings[0], want) {
				t.Errorf("got %q, want the end %q", put.Warnings[0], want)
			}
		}
		add := func(name string, r v1alpha1.Retention) {
			topics[name] = &v1alpha1.Topic{ObjectMeta: v1alpha1.ObjectMeta{Name: name}, Spec: v1alpha1.TopicSpec{Retention: r}}
		}
		add("own", v1alpha1.Retention{Messages: 5000})
		add("unlimited", v1alpha1.Retention{Messages: v1alpha1.NoLimit})
		check("no existing topic is affected")
		add("plain", v1alpha1.Retention{})
		add("by-age", v1alpha1.Retention{Age: v1alpha1.Forever})
		check("will be removed from topics by-age, plain")
		for i := range 1000 {
			add(fmt.Sprintf("t%04d", i), v1alpha1.Retention{})
		}
		check("t0281, t0282 and 717 more")
		for _, id := range []string{"n1", "n2", "n3"} {
			refuse[id] = &nodeapi.Error{Status: 503, Message: "starting"}
		}
		check(`they cannot be listed: no node of cluster "demo" is responding: starting`)
	})
}

func TestFileGivesTopicsTheirLimitsBeforeItLowersTheDefault(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		catalogueOf(w, nil)
		w.running(nil)
		kept := v1alpha1.NewTopic()
		kept.Name, kept.Namespace, kept.Spec.Retention.Messages = "kept", "demo", v1alpha1.NoLimit
		f := &followedFile{c: w.Controller, applied: map[string]string{}, File: &File{Read: func() ([]manifests.Document, error) {
			return []manifests.Document{{Object: w.demo(keepHundred)}, {Object: kept.Clone()}}, nil
		}}}
		for pass, want := range []int64{0, 0, 100} {
			must(t, f.apply(t.Context(), pass > 0))
			if cl, err := w.Cluster("demo"); err != nil || cl.Spec.Retention.Messages != want {
				t.Fatalf("after pass %d, the default is %d messages, want %d: %v", pass, cl.Spec.Retention.Messages, want, err)
			}
		}
	})
}
