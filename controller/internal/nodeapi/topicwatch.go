package nodeapi

import (
	"context"
	"encoding/json"
	"errors"
	"hash/fnv"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

const (
	// topicsEvery is how often a watch of topics looks for changes.
	topicsEvery = time.Second
	// topicsTimeout is how long a watch waits for a node to send the list of topics, before the
	// watch tries again.
	topicsTimeout = 5 * time.Second
	// topicsShare limits the load that long lists of topics cause: watches spend at most
	// 1/topicsShare of the time fetching lists. If a list took d to fetch, the next request begins
	// no sooner than topicsShare*d after the previous one began.
	topicsShare = 10
)

// topicList holds the topics of a cluster, as listed by one of the cluster's nodes. A topicList is
// never modified, because several API requests may be using it.
//
// The version of a list depends only on its topics, so a restarted controller computes the same
// version for the same topics.
type topicList struct {
	items    []v1alpha1.Topic   // sorted by name
	versions map[topicID]string // resourceVersion of each item
	version  string             // hash of the items' names and versions
	index    uint64             // items include all changes up to this catalogue index
	took     time.Duration      // how long it took to fetch this list
}

type topicID struct{ name, uid string }

// topicLister fetches the list of a cluster's topics from the nodes, with one request at a time. It
// caches the latest list. All watches share that list, and a new watch can resume from its version.
type topicLister struct {
	latest atomic.Pointer[topicList] // nil until the first list has been fetched
	turn   chan struct{}             // a semaphore, held during a request to a node
	// requestedAt is when the last successful request began, on the monotonic clock. It is guarded
	// by the semaphore turn.
	requestedAt time.Duration

	// changedc is closed and replaced whenever a topic is changed through this controller. It is
	// guarded by Lists.mu.
	changedc chan struct{}
}

// Lists lists and watches the topics of clusters. It is safe for concurrent use.
type Lists struct {
	router *Router
	clock  timesvc.Clock

	mu sync.Mutex
	of map[string]*topicLister // by uid of the cluster
}

// NewLists returns Lists that fetch the topics through router.
func NewLists(router *Router, clock timesvc.Clock) *Lists {
	return &Lists{router: router, clock: clock, of: map[string]*topicLister{}}
}

// Topics asks a node for the topics of a cluster. They are sorted by name, and must not be modified.
func (s *Lists) Topics(ctx context.Context, cl *v1alpha1.Cluster) ([]v1alpha1.Topic, error) {
	list, err := s.list(ctx, cl, s.lister(cl), requireFresh)
	if err != nil {
		return nil, err
	}
	return list.items, nil
}

// Forget drops the cached list of the cluster with this uid.
func (s *Lists) Forget(uid string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.of, uid)
}

func (s *Lists) lister(cl *v1alpha1.Cluster) *topicLister {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.of[cl.UID]
	if l == nil {
		l = &topicLister{turn: make(chan struct{}, 1), changedc: make(chan struct{})}
		s.of[cl.UID] = l
	}
	return l
}

// Changed makes the watches of a cluster's topics look for changes now.
func (s *Lists) Changed(cl *v1alpha1.Cluster) {
	l := s.lister(cl)
	s.mu.Lock()
	defer s.mu.Unlock()
	close(l.changedc)
	l.changedc = make(chan struct{})
}

// awaitTopics waits until a watch should look for changes again: for topicsEvery, or until changedc
// is closed. In the second case, changed is true: a topic was changed through this controller.
func (s *Lists) awaitTopics(ctx context.Context, changedc chan struct{}) (changed bool, err error) {
	timer := s.clock.NewTimer(topicsEvery)
	defer timer.Stop()
	select {
	case <-changedc:
		return true, nil
	case <-timer.C():
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// freshness says how recent a list of topics must be.
type freshness int

const (
	// requireFresh accepts only a list that was requested from a node after the call of list
	// began.
	requireFresh freshness = iota
	// allowCached also accepts the cached list, unless it is due for a refresh.
	allowCached
)

// list returns the topics of a cluster. It uses the cached list if the argument want allows
// that, and otherwise asks a node. It never returns a list that is older than the cached one.
func (s *Lists) list(ctx context.Context, cl *v1alpha1.Cluster, l *topicLister, want freshness) (*topicList, error) {
	calledAt := s.clock.Mono()
	select {
	case l.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-l.turn }()
	latest := l.latest.Load()
	if latest != nil {
		age := calledAt - l.requestedAt
		if age < 0 {
			return latest, nil // another caller requested this list after this call began
		}
		if want == allowCached && !s.refreshDue(cl, latest, age) {
			return latest, nil
		}
	}
	began := s.clock.Mono()
	var answer v1alpha1.TopicList
	if _, err := s.router.try(ctx, cl, Request{Method: http.MethodGet}, &answer); err != nil {
		return nil, err
	}
	l.requestedAt = began
	index, _ := strconv.ParseUint(answer.Metadata.ResourceVersion, 10, 64)
	if latest != nil && index < latest.index {
		return latest, nil // the node lags behind: its list is older than the cached one
	}
	slices.SortFunc(answer.Items, func(a, b v1alpha1.Topic) int { return strings.Compare(a.Name, b.Name) })
	list := &topicList{items: answer.Items, versions: make(map[topicID]string, len(answer.Items)), index: index, took: s.clock.Mono() - began}
	hash := fnv.New64a()
	for i := range list.items {
		t := &list.items[i]
		t.Namespace = cl.Name
		list.versions[topicID{t.Name, t.UID}] = t.ResourceVersion
		hash.Write([]byte(t.Name + "\x00" + t.ResourceVersion + "\x00"))
	}
	list.version = strconv.FormatUint(hash.Sum64(), 10)
	l.latest.Store(list)
	return list, nil
}

// refreshDue reports whether a cached list of the given age should be replaced. That is the case if
// the polling interval has passed and the catalogue has applied new entries since the list was
// made.
func (s *Lists) refreshDue(cl *v1alpha1.Cluster, cached *topicList, age time.Duration) bool {
	interval := max(topicsEvery, topicsShare*cached.took)
	return age >= interval && s.catalogueIndex(cl) > cached.index
}

// catalogueIndex returns the highest index of the catalogue that a node reported as applied.
func (s *Lists) catalogueIndex(cl *v1alpha1.Cluster) (index uint64) {
	for _, n := range s.router.clusters.Nodes(cl) {
		for _, g := range n.Groups {
			if g.ID == v1alpha1.GroupCatalogue {
				index = max(index, g.Applied)
			}
		}
	}
	return index
}

// topicWatch is a watch of the topics of one cluster. Topics are stored in the cluster, not in the
// controller, so the watch finds changes by comparing each list with the previous one. If two
// changes happen between two lists and undo each other, the watch sees neither.
type topicWatch struct {
	lists  *Lists
	o      apiserver.WatchOptions
	cl     *v1alpha1.Cluster
	lister *topicLister
	sent   *topicList // the list that the client knows; nil if o.Version is too old or unknown
	latest *topicList

	// changedc is the channel that lister.changedc held just before the watch last asked for a
	// list. It is read before the request so that no change is missed: a change made during the
	// request closes this channel.
	changedc chan struct{}
}

func (w *topicWatch) readChanged() {
	w.lists.mu.Lock()
	defer w.lists.mu.Unlock()
	w.changedc = w.lister.changedc
}

// Watch starts a watch of the topics of one cluster.
func (s *Lists) Watch(ctx context.Context, o apiserver.WatchOptions) (apiserver.Watch, error) {
	cl, err := s.router.clusters.Pick(o.Cluster)
	if err != nil {
		return nil, err
	}
	w := &topicWatch{lists: s, o: o, cl: cl, lister: s.lister(cl)}
	w.readChanged()
	before := w.lister.latest.Load()
	if w.latest, err = s.list(ctx, cl, w.lister, requireFresh); err != nil {
		return nil, err
	}
	switch {
	case o.Version == "":
		w.sent = &topicList{}
	case o.Version == w.latest.version:
		w.sent = w.latest
	case before != nil && o.Version == before.version:
		w.sent = before
	}
	return w, nil
}

// Next implements apiserver.Watch.
func (w *topicWatch) Next(ctx context.Context) ([]v1alpha1.WatchEvent, error) {
	if w.sent == nil {
		return nil, v1alpha1.NewStatus(v1alpha1.ReasonExpired, "topics have changed since resourceVersion %s; list the objects again, and watch from the new resourceVersion", w.o.Version)
	}
	for {
		events, err := w.events()
		if len(events) > 0 || err != nil {
			return events, err
		}
		changed, err := w.lists.awaitTopics(ctx, w.changedc)
		if err != nil {
			return nil, err
		}
		cl, err := w.lists.router.clusters.Pick(w.cl.Name)
		if err == nil && cl.UID != w.cl.UID {
			err = v1alpha1.NotFound(v1alpha1.KindCluster, w.cl.Name)
		}
		if err != nil {
			return nil, err
		}
		w.readChanged()
		took := w.latest.took
		asking, cancel := context.WithTimeout(ctx, topicsTimeout+topicsShare*took)
		// After a change made through this controller, bypass the cache so that the change is
		// reported immediately. Do not bypass it if lists are slow to fetch (see topicsShare).
		want := allowCached
		if slow := topicsShare*took > topicsEvery; changed && !slow {
			want = requireFresh
		}
		// After an error, keep the old list. The next iteration asks again.
		if latest, err := w.lists.list(asking, cl, w.lister, want); err == nil {
			w.latest = latest
		}
		cancel()
	}
}

// events returns the changes since the previous call of events, deletions first. For a watch that
// was started without a version, the first call returns the existing topics, followed by a bookmark
// (an event that carries only the current version).
func (w *topicWatch) events() (events []v1alpha1.WatchEvent, err error) {
	old, now := w.sent, w.latest
	w.sent = now
	if old.version == now.version {
		return nil, nil
	}
	add := func(kind v1alpha1.WatchType, t *v1alpha1.Topic) {
		if w.o.Name == "" || w.o.Name == t.Name {
			object, failed := json.Marshal(t)
			err = errors.Join(err, failed)
			events = append(events, v1alpha1.WatchEvent{Type: kind, Object: object})
		}
	}
	for i := range old.items {
		if t := &old.items[i]; now.versions[topicID{t.Name, t.UID}] == "" {
			add(v1alpha1.WatchDeleted, t)
		}
	}
	for i := range now.items {
		t := &now.items[i]
		switch old.versions[topicID{t.Name, t.UID}] {
		case "":
			add(v1alpha1.WatchAdded, t)
		case t.ResourceVersion:
		default:
			add(v1alpha1.WatchModified, t)
		}
	}
	if old.version == "" {
		events = append(events, apiserver.Bookmark(v1alpha1.KindTopic, now.version))
	}
	return events, err
}

// Version implements apiserver.Watch.
func (w *topicWatch) Version() string { return w.sent.version }
