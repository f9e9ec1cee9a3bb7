package controller

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Groups implements apiserver.Backend. It returns the consumer groups of the named cluster, or of
// all clusters if the name is empty.
func (c *Controller) Groups(ctx context.Context, cluster string) (v1alpha1.GroupList, error) {
	clusters, err := c.pickClusters(cluster)
	if err != nil {
		return v1alpha1.GroupList{}, err
	}
	var items []v1alpha1.ConsumerGroup
	for _, cl := range clusters {
		var list v1alpha1.GroupList
		if _, err := c.tryNodes(ctx, &cl, topicRequest{method: http.MethodGet, group: true}, &list); err != nil {
			return v1alpha1.GroupList{}, err
		}
		items = append(items, list.Items...)
	}
	return v1alpha1.NewList(v1alpha1.KindGroup, items), nil
}

// Group implements apiserver.Backend.
func (c *Controller) Group(ctx context.Context, cluster, name string) (*v1alpha1.ConsumerGroup, error) {
	g := new(v1alpha1.ConsumerGroup)
	return g, c.askAboutGroup(ctx, cluster, topicRequest{method: http.MethodGet, name: name}, g)
}

// ResetGroup implements apiserver.Backend.
func (c *Controller) ResetGroup(ctx context.Context, cluster, name, topic, to string, dryRun bool) (*v1alpha1.GroupReset, error) {
	query := url.Values{"to": {to}, "dry-run": {strconv.FormatBool(dryRun)}}
	if topic != "" {
		query.Set("topic", topic)
	}
	reset := new(v1alpha1.GroupReset)
	return reset, c.askAboutGroup(ctx, cluster, topicRequest{method: http.MethodPost, name: name, action: "/reset", query: query}, reset)
}

// DeleteGroup implements apiserver.Backend.
func (c *Controller) DeleteGroup(ctx context.Context, cluster, name string, dryRun bool) error {
	query := url.Values{"dry-run": {strconv.FormatBool(dryRun)}}
	return c.askAboutGroup(ctx, cluster, topicRequest{method: http.MethodDelete, name: name, query: query}, nil)
}

// askAboutGroup sends a request about one consumer group to a node.
func (c *Controller) askAboutGroup(ctx context.Context, cluster string, r topicRequest, into any) error {
	cl, err := c.pick(cluster)
	if err != nil {
		return err
	}
	r.group = true
	r.name = v1alpha1.GroupName(r.name) // escape the name, so that it is one segment of the URL path
	_, err = c.tryNodes(ctx, cl, r, into)
	return err
}
