package nodeapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Groups implements apiserver.Backend. It returns the consumer groups of the named cluster, or of
// all clusters if the name is empty.
func (b *Backend) Groups(ctx context.Context, cluster string) (v1alpha1.GroupList, error) {
	clusters, err := b.router.clusters.List(cluster)
	if err != nil {
		return v1alpha1.GroupList{}, err
	}
	var items []v1alpha1.ConsumerGroup
	for _, cl := range clusters {
		var list v1alpha1.GroupList
		if _, err := b.router.try(ctx, &cl, Request{Method: http.MethodGet, Group: true}, &list); err != nil {
			return v1alpha1.GroupList{}, err
		}
		items = append(items, list.Items...)
	}
	return v1alpha1.NewList(v1alpha1.KindGroup, items), nil
}

// Group implements apiserver.Backend.
func (b *Backend) Group(ctx context.Context, cluster, name string) (*v1alpha1.ConsumerGroup, error) {
	g := new(v1alpha1.ConsumerGroup)
	return g, b.askAboutGroup(ctx, cluster, Request{Method: http.MethodGet, Name: name}, g)
}

// ResetGroup implements apiserver.Backend.
func (b *Backend) ResetGroup(ctx context.Context, cluster, name, topic, to string, dryRun bool) (*v1alpha1.GroupReset, error) {
	query := url.Values{"to": {to}, "dry-run": {strconv.FormatBool(dryRun)}}
	if topic != "" {
		query.Set("topic", topic)
	}
	reset := new(v1alpha1.GroupReset)
	return reset, b.askAboutGroup(ctx, cluster, Request{Method: http.MethodPost, Name: name, Action: "/reset", Query: query}, reset)
}

// DeleteGroup implements apiserver.Backend.
func (b *Backend) DeleteGroup(ctx context.Context, cluster, name string, dryRun bool) error {
	query := url.Values{"dry-run": {strconv.FormatBool(dryRun)}}
	return b.askAboutGroup(ctx, cluster, Request{Method: http.MethodDelete, Name: name, Query: query}, nil)
}

// askAboutGroup sends a request about one consumer group to a node.
func (b *Backend) askAboutGroup(ctx context.Context, cluster string, r Request, into any) error {
	cl, err := b.router.clusters.Pick(cluster)
	if err != nil {
		return err
	}
	r.Group = true
	r.Name = v1alpha1.GroupName(r.Name) // escape the name, so that it is one segment of the URL path
	_, err = b.router.try(ctx, cl, r, into)
	return err
}
