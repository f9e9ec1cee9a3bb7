package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	// awaitTopics is how long an apply waits for the list of topics. The nodes may just be starting,
	// as with "wiberctl up -f".
	awaitTopics = 5 * time.Second
	// maxNamesBytes limits the names in a warning, which has to fit into an HTTP header.
	maxNamesBytes = 2000
)

// retentionWarnings returns a warning if applying cl lowers the default retention. It asks the nodes
// for the topics, so it must be called before they restart with the new settings.
func (c *Controller) retentionWarnings(cl *v1alpha1.Cluster) []string {
	old, err := c.cluster(cl.Name)
	if err != nil { // the cluster is new, or the apply fails too
		return c.keptDataWarnings(cl)
	}
	lowered := strings.Join(cl.Spec.Retention.StricterThan(old.Spec.Retention).Limits(), ", ")
	if lowered == "" {
		return nil
	}
	topics, err := c.awaitTopicList(old)
	effect := "older messages will be removed from all topics that do not set the same limit"
	if err != nil {
		effect += fmt.Sprintf("; they cannot be listed: %v", err)
	} else if names := shortened(topics, old.Spec.Retention, cl.Spec.Retention); len(names) == 0 {
		effect = "no existing topic is affected"
	} else {
		effect = "older messages will be removed from " + topicNames(names)
	}
	return []string{fmt.Sprintf("the default retention is lowered to %s: %s", lowered, effect)}
}

// keptDataWarnings returns a warning if a new cluster with a default retention continues with the
// data of a deleted one, whose default is no longer known.
func (c *Controller) keptDataWarnings(cl *v1alpha1.Cluster) []string {
	limits := cl.Spec.Retention.Limits()
	if _, dir := c.folders.ClusterID(cl); len(limits) == 0 || dir == "" {
		return nil
	}
	return []string{fmt.Sprintf("the default retention (%s) also applies to the existing topics in %s that do not set the same limit", strings.Join(limits, ", "), cl.Spec.DataRoot)}
}

func (c *Controller) awaitTopicList(cl *v1alpha1.Cluster) ([]v1alpha1.Topic, error) {
	ctx, cancel := context.WithTimeout(c.ctx, awaitTopics)
	defer cancel()
	shouldRun := slices.ContainsFunc(cl.Spec.Nodes, func(n v1alpha1.NodeSpec) bool { return !n.Stopped })
	why := errors.New("no response within " + awaitTopics.String())
	for {
		topics, err := c.topics.Topics(ctx, cl)
		if err == nil {
			return topics, nil
		}
		if ctx.Err() == nil {
			why = err
		}
		if !shouldRun || !pause(ctx, c.clock, pollEvery) {
			return nil, why
		}
	}
}

// shortened returns the names of the topics that get a stricter limit when the default retention
// changes from before to after.
func shortened(topics []v1alpha1.Topic, before, after v1alpha1.Retention) (names []string) {
	for i := range topics {
		if spec := &topics[i].Spec; spec.Limits(after).StricterThan(spec.Limits(before)) != (v1alpha1.Retention{}) {
			names = append(names, topics[i].Name)
		}
	}
	return names
}

// topicNames returns a text such as "topic a", "topics a, b" or "topics a, b and 700 more".
func topicNames(names []string) string {
	text := "topic " + names[0]
	if len(names) > 1 {
		text = "topics " + names[0]
	}
	for i, name := range names[1:] {
		if len(text)+len(name) > maxNamesBytes {
			return fmt.Sprintf("%s and %d more", text, len(names)-1-i)
		}
		text += ", " + name
	}
	return text
}
