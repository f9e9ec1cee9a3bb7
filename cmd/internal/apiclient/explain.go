package apiclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Why returns the explanation of a cluster, node or shard.
func (c *Client) Why(ctx context.Context, kind, name string) (*v1alpha1.Explanation, error) {
	e, path := new(v1alpha1.Explanation), ObjectPath(kind, name)+"/why"
	return e, c.orTooOld(c.Get(ctx, path, nil, e), "why")
}

// Plan returns what applying documents would do.
func (c *Client) Plan(ctx context.Context, documents []manifests.Document) (*v1alpha1.Plan, error) {
	objects := make([]v1alpha1.Object, len(documents))
	for i, d := range documents {
		objects[i] = d.Object
	}
	r, err := c.Do(ctx, http.MethodPost, Path+"plan", nil, v1alpha1.NewList("", objects))
	if RefusalCode(err) == http.StatusRequestEntityTooLarge {
		return nil, fmt.Errorf("%w; plan fewer than these %d objects at a time", err, len(objects))
	}
	if err != nil {
		return nil, c.orTooOld(err, "apply --plan")
	}
	plan := new(v1alpha1.Plan)
	if err := json.Unmarshal(r.Body, plan); err != nil {
		return nil, StrangerError(c.Base)
	}
	return plan, nil
}

// Scale changes the number of a cluster's nodes. query may ask for a dry run or a plan instead.
func (c *Client) Scale(ctx context.Context, cluster string, to v1alpha1.Scale, query url.Values) (Response, error) {
	if to.Remove != "" {
		query.Set("remove", to.Remove)
	} else {
		query.Set("replicas", strconv.Itoa(to.Replicas))
	}
	if to.Host != "" {
		query.Set("host", to.Host)
	}
	r, err := c.Unscoped().Do(ctx, http.MethodPost, ObjectPath(v1alpha1.KindCluster, cluster)+"/scale", query, nil)
	return r, c.orTooOld(err, "scale")
}

// orTooOld replaces the error with which a controller refuses an unknown path.
func (c *Client) orTooOld(err error, command string) error {
	if refused, ok := errors.AsType[*RefusedError](err); ok && refused.Code == http.StatusNotFound && strings.HasPrefix(refused.Message, Path) {
		return fmt.Errorf("the controller at %s runs an older version, which does not support %q; restart it with this version of wiberctl", c.Base, command)
	}
	return err
}
