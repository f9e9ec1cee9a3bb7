package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"reflect"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// catalogueTwin is a fake catalogue. The fake nodes use it to answer requests for the list of
// topics.
type catalogueTwin struct {
	w      *world
	index  uint64
	topics map[string]v1alpha1.Topic
	old    []byte // if set, the nodes return this earlier list, as if they lagged behind
	lists  atomic.Int64
	slow   time.Duration // how long a node takes to return a list
}

func (w *world) catalogue() *catalogueTwin {
	c := &catalogueTwin{w: w, index: 90, topics: map[string]v1alpha1.Topic{}}
	w.nodes.topic = func(_ string, r nodeapi.Request, into any) (http.Header, error) {
		if r.Method == http.MethodDelete {
			c.set(r.Name, 0, 0)
			return nil, nil
		}
		if r.Method != http.MethodGet || r.Name != "" {
			return nil, &nodeapi.Error{Status: http.StatusNotFound, Code: "NO_TOPIC", Message: "no such topic"}
		}
		b := c.list()
		<-time.After(c.slow)
		w.nodes.set(func() {
			c.lists.Add(1)
			if c.old != nil {
				b = c.old
			}
		})
		return nil, json.Unmarshal(b, into)
	}
	return c
}

func (c *catalogueTwin) list() (b []byte) {
	c.w.nodes.set(func() {
		list := v1alpha1.NewList[v1alpha1.Topic](v1alpha1.KindTopic, nil)
		list.Metadata.ResourceVersion = strconv.FormatUint(c.index, 10)
		for _, t := range c.topics {
			list.Items = append(list.Items, t)
		}
		b, _ = json.Marshal(list)
	})
	return b
}

// set creates or changes a topic. If generation is 0, set deletes the topic instead.
func (c *catalogueTwin) set(name string, uid, generation int) {
	c.w.nodes.set(func() {
		c.index++
		c.w.nodes.applied = c.index
		t := *v1alpha1.NewTopic()
		t.Name, t.UID, t.Generation = name, strconv.Itoa(uid), int64(generation)
		t.ResourceVersion = fmt.Sprintf("%d%d", uid, generation)
		c.topics[name] = t
		if generation == 0 {
			delete(c.topics, name)
		}
	})
}

// watchingTopics starts a watch of topics, and a goroutine that keeps calling the watch's Next
// method, as the API server does for an HTTP client. The goroutine is needed because a watch of
// topics polls the nodes only during a call of Next.
func (w *world) watchingTopics(o apiserver.WatchOptions) *watching {
	w.t.Helper()
	o.Kind = v1alpha1.KindTopic
	watch, err := w.Watch(w.t.Context(), o)
	must(w.t, err)
	ctx, cancel := context.WithCancel(w.t.Context())
	r := &reader{version: o.Version}
	go func() {
		for {
			events, err := watch.Next(ctx)
			r.mu.Lock()
			r.events, r.err = append(r.events, events...), err
			if err == nil {
				r.version = watch.Version() // Version must not be called while Next runs
			}
			r.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	return &watching{w, r, cancel}
}

// reader buffers the events that the goroutine of watchingTopics has read from the real watch.
// reader itself implements apiserver.Watch, with a Next method that returns the buffered events and
// never blocks.
type reader struct {
	mu      sync.Mutex
	events  []v1alpha1.WatchEvent
	version string // the version of the real watch after the last event that was read
	err     error
}

func (r *reader) Next(ctx context.Context) (events []v1alpha1.WatchEvent, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	events, r.events = r.events, nil
	if len(events) > 0 {
		return events, nil
	}
	return nil, cmp.Or(r.err, ctx.Err())
}

func (r *reader) Version() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.version
}

func TestTopicsAreWatched(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		_, err := w.Watch(t.Context(), apiserver.WatchOptions{Kind: v1alpha1.KindTopic})
		refused(t, err, v1alpha1.ReasonNotFound, "there is no cluster")
		cat := w.catalogue()
		w.running(nil)
		cat.set("orders", 1, 1)
		w.pass(3 * time.Second)
		all := w.watchingTopics(apiserver.WatchOptions{})
		one := w.watchingTopics(apiserver.WatchOptions{Cluster: "demo", Name: "users"})
		if got := names(all.must()); !reflect.DeepEqual(got, []string{"ADDED orders", "BOOKMARK "}) {
			t.Errorf("%q", got)
		}
		list, err := w.Topics(t.Context(), "")
		must(t, err)
		if v := list.Metadata.ResourceVersion; v != all.Version() || v == "" {
			t.Errorf("list %q, watch %q", v, all.Version())
		}

		cat.set("users", 2, 1)
		w.pass(3 * time.Second)
		cat.set("users", 2, 2)
		w.pass(3 * time.Second)
		cat.set("orders", 3, 1) // deleted and created again
		cat.set("users", 0, 0)
		w.pass(3 * time.Second)
		got := all.must()
		if want := []string{"ADDED users", "MODIFIED users", "DELETED orders", "DELETED users", "ADDED orders"}; !reflect.DeepEqual(names(got), want) {
			t.Errorf("%q, want %q", names(got), want)
		}
		if got := names(one.must()); !reflect.DeepEqual(got, []string{"BOOKMARK ", "ADDED users", "MODIFIED users", "DELETED users"}) {
			t.Errorf("%q", got)
		}

		// A watch cannot resume from the first list, because newer lists have replaced it in the
		// cache.
		_, err = w.watchingTopics(apiserver.WatchOptions{Version: list.Metadata.ResourceVersion}).have()
		refused(t, err, v1alpha1.ReasonExpired, "list the objects again")
		// A watch that starts from the latest list misses nothing.
		list, err = w.Topics(t.Context(), "")
		must(t, err)
		cat.set("users", 4, 1)
		again := w.watchingTopics(apiserver.WatchOptions{Version: list.Metadata.ResourceVersion})
		if got := names(again.must()); !reflect.DeepEqual(got, []string{"ADDED users"}) {
			t.Errorf("%q", got)
		}
		w.pass(3 * time.Second)

		// The controller requests no list while the catalogue is unchanged. It also requests none
		// while there is no watch, even if the catalogue changes.
		before := cat.lists.Load()
		w.pass(time.Minute)
		if cat.lists.Load() != before {
			t.Errorf("read %d times without a change", cat.lists.Load()-before)
		}
		version := all.Version()
		for _, watch := range []*watching{all, one, again} {
			watch.cancel()
		}
		cat.set("users", 4, 2)
		w.pass(time.Minute)
		if cat.lists.Load() != before {
			t.Errorf("read %d times without a watch", cat.lists.Load()-before)
		}
		back := w.watchingTopics(apiserver.WatchOptions{Version: version})
		if got := names(back.must()); !reflect.DeepEqual(got, []string{"MODIFIED users"}) {
			t.Errorf("%q", got)
		}

		// A restarted controller has no cached list, but it computes the same version for the same
		// topics. So a watch can resume after a restart, unless the topics have changed.
		version = back.Version()
		back.cancel()
		w.stop()
		w.begin()
		w.pass(3 * time.Second)
		back = w.watchingTopics(apiserver.WatchOptions{Version: version})
		if got := back.must(); len(got) != 0 {
			t.Errorf("%q", names(got))
		}
		back.cancel()
		w.stop()
		w.begin()
		w.pass(3 * time.Second)
		cat.set("users", 4, 3)
		_, err = w.watchingTopics(apiserver.WatchOptions{Version: version}).have()
		refused(t, err, v1alpha1.ReasonExpired, "list the objects again")
	})
}

// A change made through this controller is reported without waiting for the next poll.
func TestWatchReportsOwnChangesAtOnce(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		cat := w.catalogue()
		w.running(nil)
		cat.set("orders", 1, 1)
		w.pass(3 * time.Second)
		all := w.watchingTopics(apiserver.WatchOptions{})
		all.must()
		must(t, w.DeleteTopic(t.Context(), "", "orders", true, false))
		if got := names(all.must()); !reflect.DeepEqual(got, []string{"DELETED orders"}) {
			t.Errorf("%q", got)
		}
	})
}

func TestWatchesOfTopicsShareLists(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		cat := w.catalogue()
		w.running(nil)
		cat.slow = time.Second
		all := make([]*watching, 20)
		var wg sync.WaitGroup
		for i := range all {
			wg.Go(func() { all[i] = w.watchingTopics(apiserver.WatchOptions{}) })
		}
		wg.Wait()
		// The first watch fetches one list. All other watches wait for that request to end, and
		// then share a second list.
		if cat.lists.Load() > 2 {
			t.Errorf("%d lists for %d new watches", cat.lists.Load(), len(all))
		}
		cat.slow = 0
		before := cat.lists.Load()
		for i := range 60 {
			cat.set("orders", 1, i+1)
			w.pass(time.Second)
		}
		if lists := cat.lists.Load() - before; lists > 60 {
			t.Errorf("%d lists in 60 s", lists)
		}

		// Give the watches time to receive the last change.
		w.pass(2 * time.Second)

		// While no node responds, the watches wait and do not fail. When the nodes respond again,
		// the watches report the change that they have missed.
		w.nodes.set(func() { w.nodes.hung["n1"], w.nodes.hung["n2"], w.nodes.hung["n3"] = true, true, true })
		w.pass(time.Minute)
		for _, watch := range all {
			watch.must()
		}
		cat.set("users", 2, 1)
		w.nodes.set(func() { clear(w.nodes.hung) })
		w.pass(10 * time.Second)
		for _, watch := range all {
			if got := names(watch.must()); !reflect.DeepEqual(got, []string{"ADDED users"}) {
				t.Errorf("%q", got)
			}
			watch.cancel()
		}
	})
}

func TestLongListsOfTopicsAreRare(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates minutes")
	}
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		cat := w.catalogue()
		w.running(nil)
		cat.slow = 2 * time.Second
		all := w.watchingTopics(apiserver.WatchOptions{})
		before := cat.lists.Load()
		cl, err := w.Cluster("demo")
		must(t, err)
		for i := range 200 {
			cat.set("orders", 1, i+1)
			w.topics.Changed(cl)
			w.pass(time.Second)
		}
		if lists := cat.lists.Load() - before; lists < 5 || lists > 11 {
			t.Errorf("%d lists in 200 s", lists)
		}
		w.pass(30 * time.Second)
		if got := names(all.must()); len(got) == 0 || got[len(got)-1] != "MODIFIED orders" {
			t.Errorf("%q", got)
		}
		all.cancel()
	})
}

func TestTopicWatchEndsWithCluster(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.catalogue()
		w.running(nil)
		all := w.watchingTopics(apiserver.WatchOptions{})
		all.must()
		must(t, w.delete("demo", false, false))
		w.pass(3 * time.Second)
		_, err := all.have()
		refused(t, err, v1alpha1.ReasonNotFound, `clusters "demo" not found`)
		all.cancel()
	})
}

// Topics are created, changed and deleted at random, and at times the nodes return outdated lists.
// A client that applies the events of its watch must end up with the same topics as the catalogue.
func TestTopicWatchMatchesList(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many random cases")
	}
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	story(t, func(t *testing.T, w *world) {
		cat := w.catalogue()
		w.running(nil)
		type model struct {
			*watching
			topics map[string]string
		}
		models := []model{{w.watchingTopics(apiserver.WatchOptions{}), map[string]string{}}}
		follow := func(m model) {
			for _, e := range m.must() {
				_, had := m.topics[e.name]
				if e.kind != v1alpha1.WatchBookmark && had == (e.kind == v1alpha1.WatchAdded) {
					t.Fatalf("%v, known: %v", e, m.topics)
				}
				switch e.kind {
				case v1alpha1.WatchDeleted:
					delete(m.topics, e.name)
				case v1alpha1.WatchAdded, v1alpha1.WatchModified:
					m.topics[e.name] = e.version
				}
			}
		}
		uid := 0
		for i := range 200 {
			if r.IntN(8) == 0 {
				old := cat.list()
				w.nodes.set(func() { cat.old = old }) // the nodes return this list until cat.old is reset
			}
			for range r.IntN(4) {
				uid++
				cat.set(fmt.Sprintf("t%d", r.IntN(5)), uid*r.IntN(2)+1, r.IntN(3))
			}
			w.pass(time.Duration(r.IntN(1500)) * time.Millisecond)
			w.nodes.set(func() { cat.old = nil })
			switch r.IntN(10) {
			case 0: // a new client lists the topics, and watches from the list's version
				list, err := w.Topics(t.Context(), "demo")
				must(t, err)
				m := model{w.watchingTopics(apiserver.WatchOptions{Version: list.Metadata.ResourceVersion}), map[string]string{}}
				for _, topic := range list.Items {
					m.topics[topic.Name] = topic.ResourceVersion
				}
				models = append(models, m)
			case 1: // a client disconnects, and resumes its watch from its last version
				j := r.IntN(len(models))
				follow(models[j])
				version := models[j].Version()
				models[j].cancel()
				models[j].watching = w.watchingTopics(apiserver.WatchOptions{Version: version})
				synctest.Wait()
				if v1alpha1.ReasonOf(models[j].Watch.(*reader).err) == v1alpha1.ReasonExpired {
					models[j] = model{w.watchingTopics(apiserver.WatchOptions{}), map[string]string{}}
				}
			}
			if i%20 == 19 {
				w.pass(4 * time.Second)
				want := map[string]string{}
				for name, topic := range cat.topics {
					want[name] = topic.ResourceVersion
				}
				for _, m := range models {
					follow(m)
					if !maps.Equal(m.topics, want) {
						t.Fatalf("watched %v\nthere is %v", m.topics, want)
					}
				}
			}
		}
		for _, m := range models {
			m.cancel()
		}
		synctest.Wait()
	})
}
