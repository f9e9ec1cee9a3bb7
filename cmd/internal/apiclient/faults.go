package apiclient

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Inject starts a fault, and returns when the running nodes have confirmed it. Unlike Put, it does not
// retry while the cluster is starting or the partition has no leader.
func (c *Client) Inject(ctx context.Context, name string, spec v1alpha1.FaultSpec) (f *v1alpha1.Fault, warnings []string, err error) {
	f = v1alpha1.NewFault()
	f.Name, f.Spec = name, spec
	r, err := c.Do(ctx, http.MethodPut, ObjectPath(v1alpha1.KindFault, name), nil, f)
	if err != nil {
		return nil, nil, err
	}
	f = new(v1alpha1.Fault)
	return f, r.Warnings(), json.Unmarshal(r.Body, f)
}

// Heal deletes a fault, and returns its last state when it has healed.
func (c *Client) Heal(ctx context.Context, name string) (*v1alpha1.Fault, error) {
	f := new(v1alpha1.Fault)
	if _, err := c.Read(ctx, http.MethodDelete, ObjectPath(v1alpha1.KindFault, name), nil, f); err != nil {
		return nil, err
	}
	return f, nil
}

// HealAll is like Heal for all faults of the cluster.
func (c *Client) HealAll(ctx context.Context) ([]v1alpha1.Fault, error) {
	var list v1alpha1.FaultList
	_, err := c.Read(ctx, http.MethodDelete, Path+"faults", nil, &list)
	return list.Items, err
}

// Faults returns the faults, including those that have healed in the last minutes.
func (c *Client) Faults(ctx context.Context) ([]v1alpha1.Fault, error) {
	return List[v1alpha1.Fault](ctx, c, "faults", nil)
}
