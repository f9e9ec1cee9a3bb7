package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// topicStore reads and changes the settings of topics. It sends its requests to the controller, or
// to a node's HTTP port if --nodes is given.
type topicStore struct {
	*server
	path string
}

const nodeTopicsPath = "/v1/topics"

func (a *app) topicStore(ctx context.Context) (*topicStore, error) {
	given, err := a.settings.Nodes()
	if err != nil {
		return nil, err
	}
	if len(given) == 0 {
		return &topicStore{a.controller(), apiPath + "topics"}, nil
	}
	var errs []error
	for _, address := range given {
		_, err := a.greet(ctx, address)
		if errors.As(err, new(*access.SettingError)) {
			return nil, err
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		n := nodeAt(address)
		s := a.controllerAt("http://" + net.JoinHostPort(n.Host, strconv.Itoa(n.HTTPPort)))
		s.cluster = "" // a request to a node does not need to name the cluster
		return &topicStore{s, nodeTopicsPath}, nil
	}
	return nil, fmt.Errorf("no node can be reached: %w", joinFailures(errs))
}

// list returns all topics.
func (s *topicStore) list(ctx context.Context) ([]v1alpha1.Topic, error) {
	var l v1alpha1.TopicList
	err := s.get(ctx, s.path, nil, &l)
	return l.Items, err
}

// checkCurrent returns errNoMajority if the list of topics may be out of date. A node lists the
// topics that it knows in any case, but asks the leader before it says that a topic does not exist.
func (s *topicStore) checkCurrent(ctx context.Context) error {
	if err := s.get(ctx, s.path+"/"+rand.Text(), nil, new(v1alpha1.Topic)); refusalCode(err) == http.StatusServiceUnavailable {
		return errNoMajority
	}
	return nil
}

// defaultRetention returns the cluster's default retention. With --nodes there is no controller to
// ask, and a node does not report the default. In that case the result consists of the limits that
// existing topics have inherited. If no topic has inherited a certain limit, that limit is missing
// from the result.
func (s *topicStore) defaultRetention(ctx context.Context) (defaults v1alpha1.Retention, err error) {
	if s.path == nodeTopicsPath {
		topics, err := s.list(ctx)
		for i := range topics {
			defaults = defaults.Or(topics[i].Status.Retention.StricterThan(topics[i].Spec.Retention))
		}
		return defaults, err
	}
	clusters, err := list[v1alpha1.Cluster](ctx, s.server, "clusters", nil)
	for i := range clusters {
		if s.cluster == "" || s.cluster == clusters[i].Name {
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
	_, err := s.do(ctx, http.MethodPut, s.path+"/"+url.PathEscape(t.Name), query, t)
	return err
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
