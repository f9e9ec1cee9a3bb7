package apiclient

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// ObjectPath returns the path of an object of a kind such as "Node".
func ObjectPath(kind, name string) string {
	return Path + v1alpha1.Resource(kind) + "/" + url.PathEscape(name)
}

// List reads all objects of a resource, such as "nodes".
func List[T any](ctx context.Context, c *Client, resource string, query url.Values) ([]T, error) {
	var l v1alpha1.List[T]
	err := c.Get(ctx, Path+resource, query, &l)
	return l.Items, err
}

// Object reads the object that has the kind, name and namespace of o. It waits for a topic's
// cluster as Put does.
func (c *Client) Object(ctx context.Context, o v1alpha1.Object) (Response, error) {
	return c.request(ctx, http.MethodGet, o, nil, nil)
}

// Put creates or replaces an object. If o is a topic or a fault and its cluster is unavailable, the
// request is retried for up to c.Timeout, because the cluster may still be starting.
func (c *Client) Put(ctx context.Context, o v1alpha1.Object, query url.Values) (Response, error) {
	return c.request(ctx, http.MethodPut, o, query, o)
}

// Delete deletes the object that has the kind, name and namespace of o.
func (c *Client) Delete(ctx context.Context, o v1alpha1.Object, query url.Values) (Response, error) {
	return c.Do(ctx, http.MethodDelete, ObjectPath(o.Type().Kind, o.Meta().Name), inClusterOf(o, query), nil)
}

func (c *Client) request(parent context.Context, method string, o v1alpha1.Object, query url.Values, body any) (Response, error) {
	ctx := parent
	if c.Timeout > 0 {
		limited, cancel := context.WithTimeout(parent, c.Timeout)
		defer cancel()
		ctx = limited
	}
	var unavailable error // the last "unavailable" response; it is returned if the time runs out
	for {
		r, err := c.Do(ctx, method, ObjectPath(o.Type().Kind, o.Meta().Name), inClusterOf(o, query), body)
		if err == nil {
			return r, nil
		}
		switch {
		case RefusalCode(err) == 0 && ctx.Err() != nil && parent.Err() == nil:
			return r, cmp.Or(unavailable, fmt.Errorf("%s did not answer within %s", c.Base, c.Timeout))
		case o.Type().Kind != v1alpha1.KindTopic && o.Type().Kind != v1alpha1.KindFault || RefusalCode(err) != http.StatusServiceUnavailable:
			return r, err
		}
		unavailable = err
		if !c.pause(ctx, retryEvery) {
			return r, err
		}
	}
}

// inClusterOf returns a copy of query that names the cluster of o, if o has one.
func inClusterOf(o v1alpha1.Object, query url.Values) url.Values {
	scoped := url.Values{}
	maps.Copy(scoped, query)
	if ns := o.Meta().Namespace; ns != "" {
		scoped.Set("cluster", ns)
	}
	return scoped
}

// MetaOf reads the metadata of an object.
func MetaOf(object json.RawMessage) (v1alpha1.ObjectMeta, error) {
	var o struct {
		Metadata v1alpha1.ObjectMeta `json:"metadata"`
	}
	err := json.Unmarshal(object, &o)
	return o.Metadata, err
}
