package access

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"sync/atomic"
)

// Need is the permission that a request requires.
type Need uint8

// The permissions. NeedAdmin is the zero value, so a request whose Need was not set is allowed only
// for clients with the name Admin.
const (
	NeedAdmin   Need = iota
	NeedWrite        // to publish to a topic, or to create it
	NeedRead         // to read a topic, or its settings
	NeedAny          // to see the state of the cluster; a permission for any one topic is enough
	NeedNothing      // for requests that every client may make, even without a password
)

// String implements fmt.Stringer.
func (n Need) String() string { return [...]string{"admin", "write", "read", "any", "nothing"}[n] }

// Rule lists the topics that clients with a certain name may read and write. The entries are
// patterns, in which * matches any characters. A topic that may be written may also be read.
type Rule struct{ Read, Write []string }

// Rules are the permissions in one cluster. The map key is the name with which a client logs in.
type Rules map[string]Rule

// List has the current rules of a node's cluster, or of a controller's clusters. The zero List has
// none. It is safe for concurrent use.
type List struct {
	// Refresh, if not nil, is called before a client is admitted, so that a client that connects
	// after a change gets the new permissions. It should call Set if the rules have changed.
	Refresh func()

	clusters atomic.Pointer[map[string]Rules]

	mu      sync.Mutex // guards watches, and is held while clusters is replaced
	watches map[*watch]bool
}

type watch struct {
	client Client
	lost   func()
}

// Set replaces all rules. clusters maps the name of each cluster to its rules. The rules under the
// empty name apply to requests that do not name a cluster. The caller must not modify clusters
// afterwards.
func (l *List) Set(clusters map[string]Rules) {
	var lost []func()
	l.mu.Lock()
	old := l.load()
	l.clusters.Store(&clusters)
	for w := range l.watches {
		if cluster := w.client.cluster; !clusters[cluster].cover(old[cluster], w.client.name) {
			delete(l.watches, w)
			lost = append(lost, w.lost)
		}
	}
	l.mu.Unlock()
	for _, f := range lost {
		f()
	}
}

func (l *List) load() map[string]Rules {
	if l == nil || l.clusters.Load() == nil {
		return nil
	}
	return *l.clusters.Load()
}

// allow reports whether the rules give a permission to a name. It does not handle Admin, who may do
// everything regardless of the rules.
func (r Rules) allow(name string, need Need, topic string) bool {
	for _, name := range [...]string{name, Anyone} {
		switch rule, ok := r[name]; {
		case !ok:
		case need == NeedAny,
			need == NeedRead && matches(rule.Read, topic),
			(need == NeedRead || need == NeedWrite) && matches(rule.Write, topic):
			return true
		}
	}
	return need == NeedNothing
}

// cover reports whether r gives a name all the permissions that old gave it. For each pattern in
// old, it checks that r allows a topic whose name is literally that pattern. That is enough,
// because only a * in a new pattern can match a * in the old one. So a new pattern that matches the
// text of an old pattern also matches every topic that the old pattern matched.
func (r Rules) cover(old Rules, name string) bool {
	lacks := func(need Need) func(string) bool {
		return func(pattern string) bool { return !r.allow(name, need, pattern) }
	}
	for _, rule := range [...]Rule{old[name], old[Anyone]} {
		if slices.ContainsFunc(rule.Read, lacks(NeedRead)) || slices.ContainsFunc(rule.Write, lacks(NeedWrite)) {
			return false
		}
	}
	return r.allow(name, NeedAny, "") || !old.allow(name, NeedAny, "")
}

func matches(patterns []string, topic string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return Matches(pattern, topic) })
}

// Matches reports whether a pattern of a Rule matches a topic.
func Matches(pattern, topic string) bool {
	ok, _ := path.Match(pattern, topic) // the only special character in a valid pattern is *
	return ok
}

// Client is the identity behind a connection or a request. Its methods use the rules that apply
// at the time of the call, and may be called concurrently. The zero Client has no permissions.
type Client struct {
	name    string
	cluster string
	list    *List
}

// Name returns the name with which the client has logged in, or Anyone.
func (c Client) Name() string {
	if c.name == "" {
		return Anyone
	}
	return c.name
}

// IsAdmin reports whether the client has all permissions.
func (c Client) IsAdmin() bool { return c.name == Admin }

// IsAnonymous reports whether the client has not logged in.
func (c Client) IsAnonymous() bool { return c.Name() == Anyone }

// In returns the same client with the permissions that it has in the given cluster. It is for
// controllers, which can have several clusters.
func (c Client) In(cluster string) Client {
	c.cluster = cluster
	return c
}

// Rules returns the rules of all names in the client's cluster. The caller must not modify them.
func (c Client) Rules() Rules { return c.list.load()[c.cluster] }

// May reports whether the client has a permission. Only NeedRead and NeedWrite use the topic.
func (c Client) May(need Need, topic string) bool {
	return c.IsAdmin() || c.list.load()[c.cluster].allow(c.name, need, topic)
}

// MayRead reports whether the client may read a topic. This also decides whether the client sees
// the topic in lists.
func (c Client) MayRead(topic string) bool { return c.May(NeedRead, topic) }

// Check is like May, but returns an error that explains how to add the missing permission. subject
// is normally the topic. For NeedAdmin, it describes the action, such as "delete topics". If the
// client is anonymous, the error wraps ErrPassword.
func (c Client) Check(need Need, subject string) error {
	if c.May(need, subject) {
		return nil
	}
	clusters := c.list.load()
	rule, listed := clusters[c.cluster][c.Name()]
	what := fmt.Sprintf("%s has no permissions", c.Name())
	fields := "read: TOPIC"
	topic := fmt.Sprintf("%.250s", subject) // shortened, because an invalid topic name can have any length
	if need == NeedRead || need == NeedWrite {
		what = fmt.Sprintf("%s has no %v permission for topic %s", c.Name(), need, topic)
		fields = fmt.Sprintf("%v: %s", need, topic)
	}
	_, hasDefault := clusters["default"] // a request without a cluster is for that one
	var text string
	switch {
	case need == NeedAdmin:
		text = fmt.Sprintf(`only %s may %s: log in with that name; "wiberctl password %[1]s" prints the password`, Admin, subject)
	case c.cluster == "" && len(clusters) > 2 && !hasDefault && need != NeedAny:
		text = "there are several clusters; choose one with --cluster, or ?cluster= in a URL"
	case c.IsAnonymous():
		text = fmt.Sprintf(`%s; log in with a name that has it; "wiberctl password NAME" prints the password`, what)
	case need == NeedRead && len(rule.Read) > 0, need == NeedWrite && len(rule.Write) > 0:
		text = fmt.Sprintf(`%s: add %s to the list "%v: [...]" in its line in spec.access`, what, topic, need)
	case listed:
		text = fmt.Sprintf(`%s: add "%s" to its line in spec.access of the cluster`, what, fields)
	default:
		text = fmt.Sprintf(`%s: add "{name: %s, %s}" to spec.access of the cluster`, what, c.Name(), fields)
	}
	if c.IsAnonymous() {
		return fmt.Errorf("%w: %s", ErrPassword, text)
	}
	return errors.New(text)
}

// ErrRevoked is the reason for ending a connection or a request whose client has lost a permission.
var ErrRevoked = errors.New("the permissions in spec.access have changed")

// AfterLoss calls f once when the client loses any of its permissions. The caller should then end
// everything that it allowed under the old permissions, such as subscriptions. f must not block.
// Call stop when f is no longer needed.
func (c Client) AfterLoss(f func()) (stop func()) {
	l := c.list
	if c.IsAdmin() || l == nil {
		return func() {}
	}
	w := &watch{c, f}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watches == nil {
		l.watches = map[*watch]bool{}
	}
	l.watches[w] = true
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.watches, w)
	}
}
