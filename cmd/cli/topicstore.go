package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/wiber/wiber/cmd/internal/apiclient"
	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// topicStore reads and changes the settings of topics and the offsets of consumer groups. It sends
// its requests to the controller, or to the nodes' HTTP ports if --nodes is given or the
// controller is not running. It is not safe for concurrent use.
type topicStore struct {
	servers []*apiclient.Client // the first one gets the next request
	root    string              // the path of the resources: apiclient.Path or nodePath
}

const (
	nodePath = "/v1/"
	// storeTimeout limits one request of a topicStore, so that a node that hangs is given up.
	storeTimeout = time.Minute
)

func (a *app) topicStore(ctx context.Context) (*topicStore, error) {
	given, err := a.settings.Nodes()
	if err != nil {
		return nil, err
	}
	if len(given) == 0 {
		return a.listedTopicStore(ctx)
	}
	var errs []error
	for i, address := range given {
		_, err := a.greet(ctx, address)
		if errors.As(err, new(*access.SettingError)) {
			return nil, err
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		store := &topicStore{root: nodePath}
		for _, n := range a.nodesAt(ctx, slices.Concat(given[i:], given[:i])) {
			store.servers = append(store.servers, a.nodeClient(n))
		}
		return store, nil
	}
	return nil, fmt.Errorf("no node can be reached: %w", joinFailures(errs))
}

// listedTopicStore returns a store that uses the controller, or its nodes if it is not running.
func (a *app) listedTopicStore(ctx context.Context) (*topicStore, error) {
	nodes := a.orphanedNodes(ctx)
	if nodes == nil {
		return &topicStore{[]*apiclient.Client{a.controller()}, apiclient.Path}, nil
	}
	nodes, err := nodesOfOneCluster(nodes)
	store := &topicStore{root: nodePath}
	for _, n := range nodes {
		store.servers = append(store.servers, a.nodeClient(n.Spec.NodeSpec))
	}
	return store, err
}

// retry calls request with one server after the other, as long as it fails because a node is down or
// the nodes are electing a leader. It gives up when historyTimeout has passed since the first failure
// and each server has been tried.
func (s *topicStore) retry(ctx context.Context, request func(context.Context, *apiclient.Client) error) error {
	clock := s.servers[0].Clock
	var since time.Duration
	var last error // the latest error, except that a connection's error never replaces a node's answer
	for tries := 1; ; tries++ {
		limited, cancel := context.WithTimeout(ctx, storeTimeout)
		err := request(limited, s.servers[0])
		cancel()
		code := apiclient.RefusalCode(err)
		down := errors.As(err, new(*apiclient.UnreachableError)) || errors.Is(err, context.DeadlineExceeded)
		if !down && code != http.StatusServiceUnavailable && code != http.StatusGatewayTimeout {
			return err
		}
		if tries == 1 {
			since = clock.Mono()
		}
		if !down || apiclient.RefusalCode(last) == 0 {
			last = err
		}
		if tries >= len(s.servers) && clock.Mono()-since >= historyTimeout {
			return last
		}
		s.servers = append(s.servers[1:], s.servers[0])
		if err := pause(ctx, clock, retryEvery); err != nil {
			return err
		}
	}
}

// list returns all topics.
func (s *topicStore) list(ctx context.Context) ([]v1alpha1.Topic, error) {
	var l v1alpha1.TopicList
	err := s.retry(ctx, func(ctx context.Context, to *apiclient.Client) error { return to.Get(ctx, s.root+"topics", nil, &l) })
	return l.Items, err
}

// listCurrent is like list, but returns errNoMajority if the list may be out of date. A node lists the
// topics that it knows in any case, but asks the leader before it says that a topic does not exist.
func (s *topicStore) listCurrent(ctx context.Context) ([]v1alpha1.Topic, error) {
	var l v1alpha1.TopicList
	err := s.retry(ctx, func(ctx context.Context, to *apiclient.Client) error {
		if err := to.Get(ctx, s.root+"topics/"+rand.Text(), nil, new(v1alpha1.Topic)); apiclient.RefusalCode(err) == http.StatusServiceUnavailable {
			return err
		}
		return to.Get(ctx, s.root+"topics", nil, &l)
	})
	if apiclient.RefusalCode(err) == http.StatusServiceUnavailable {
		return nil, errNoMajority
	}
	return l.Items, err
}

// defaultRetention returns the cluster's default retention. If the store uses the nodes, there is no
// controller to ask, and a node does not report the default. In that case the result consists of the limits that
// existing topics have inherited. If no topic has inherited a certain limit, that limit is missing
// from the result.
func (s *topicStore) defaultRetention(ctx context.Context) (defaults v1alpha1.Retention, err error) {
	if s.root == nodePath {
		topics, err := s.list(ctx)
		for i := range topics {
			defaults = defaults.Or(topics[i].Status.Retention.StricterThan(topics[i].Spec.Retention))
		}
		return defaults, err
	}
	controller := s.servers[0]
	clusters, err := apiclient.List[v1alpha1.Cluster](ctx, controller, "clusters", nil)
	for i := range clusters {
		if len(clusters) == 1 || clusters[i].Name == cmp.Or(controller.Cluster, manifests.DefaultCluster) {
			defaults = clusters[i].Spec.Retention
		}
	}
	return defaults, err
}

// put creates or changes a topic. If the argument create is true, put fails if the topic exists.
func (s *topicStore) put(ctx context.Context, t *v1alpha1.Topic, create bool) error {
	var query url.Values
	if create {
		query = url.Values{"create": {"true"}}
	}
	path, again := s.root+"topics/"+url.PathEscape(t.Name), false
	return s.retry(ctx, func(ctx context.Context, to *apiclient.Client) error {
		_, err := to.Do(ctx, http.MethodPut, path, query, t)
		if create && again && apiclient.RefusalCode(err) == http.StatusConflict { // an earlier attempt may have created it
			var found v1alpha1.Topic
			if to.Get(ctx, path, nil, &found) == nil && len(t.Annotations) > 0 && maps.Equal(found.Annotations, t.Annotations) {
				return nil
			}
		}
		again = true
		return err
	})
}

// unchanged returns an error if one of the given topics has been deleted since it was listed, even
// if a new topic now has the same name.
func (s *topicStore) unchanged(ctx context.Context, topics []v1alpha1.Topic) error {
	now, err := s.list(ctx)
	if err != nil {
		return err
	}
	uids := map[string]string{}
	for i := range now {
		uids[now[i].Name] = now[i].UID
	}
	for i := range topics {
		if t := &topics[i]; uids[t.Name] != t.UID {
			return fmt.Errorf("topic %s was deleted during the backup: start again", t.Name)
		}
	}
	return nil
}

// topicPatterns parses topic names, which may contain the wildcards * and >.
func topicPatterns(args []string) (patterns []wire.TopicSelector, err error) {
	for _, arg := range args {
		p, refused := wire.ParsePattern(arg)
		if refused != nil {
			return nil, errors.New(refused.Text)
		}
		if p.Partition != wire.AnyPartition {
			return nil, fmt.Errorf("%s is a partition: only whole topics can be selected", arg)
		}
		patterns = append(patterns, p)
	}
	return patterns, nil
}

// selectTopics returns the topics that match any of the patterns. Without patterns, it returns all
// topics. It fails if a pattern matches no topic.
func selectTopics[T any](topics []T, name func(*T) string, patterns []wire.TopicSelector) (selected []T, err error) {
	if len(patterns) == 0 {
		return topics, nil
	}
	used := make([]bool, len(patterns))
	for i := range topics {
		matches := false
		for j, p := range patterns {
			if p.MatchesName(name(&topics[i])) {
				matches, used[j] = true, true
			}
		}
		if matches {
			selected = append(selected, topics[i])
		}
	}
	for j, p := range patterns {
		if !used[j] {
			return nil, fmt.Errorf("no topic matches %s", p)
		}
	}
	return selected, nil
}
