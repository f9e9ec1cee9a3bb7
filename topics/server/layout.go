package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// scaler is a Backend whose cluster can change its nodes.
type scaler interface {
	Layout() nodestatus.Layout
	ChangeLayout(ctx context.Context, change nodestatus.LayoutChange, dryRun bool) (nodestatus.Layout, error)
}

func (s *Server) routeLayout(mux *web.Mux) {
	with := func(handle func(scaler, http.ResponseWriter, *http.Request) error) web.Handler {
		return func(w http.ResponseWriter, r *http.Request) error {
			node, ok := s.backend.(scaler)
			if !ok {
				return wire.Errorf(web.NotFound, "this node has no layout")
			}
			return handle(node, w, r)
		}
	}
	mux.Route("/v1/layout", web.Methods{
		http.MethodGet: {Do: with(getLayout), Need: access.NeedAny},
		http.MethodPut: {Do: with(s.putLayout), Params: []string{"dry-run"}, Body: true},
	})
}

func getLayout(node scaler, w http.ResponseWriter, _ *http.Request) error {
	return web.WriteJSON(w, http.StatusOK, node.Layout())
}

func (s *Server) putLayout(node scaler, w http.ResponseWriter, r *http.Request) error {
	dryRun, err := web.Flag(r, "dry-run")
	if err != nil {
		return err
	}
	body, err := s.uploads.Read(w, r, maxBody)
	if err != nil {
		return err
	}
	change, err := decodeLayout(body)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeWithin)
	defer cancel()
	after, err := node.ChangeLayout(ctx, change, dryRun)
	if err != nil {
		return err
	}
	return web.WriteJSON(w, http.StatusOK, after)
}

// maxRevision leaves room for later revisions, and is exact as a number in JavaScript.
const maxRevision = 1 << 52

// decodeLayout decodes a change of the layout. Its nodes get the defaults and the checks of the nodes
// in a Cluster's spec.
func decodeLayout(body []byte) (change nodestatus.LayoutChange, err error) {
	d := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(body, []byte("\ufeff"))))
	d.DisallowUnknownFields()
	if err = d.Decode(&change); err == nil && d.More() {
		err = errors.New("more follows the first value")
	}
	if err != nil {
		return change, wire.Errorf(wire.Syntax, `the body must be JSON such as {"nodes":[{"id":"n1","host":"127.0.0.1","port":9101}]}: %v`, err)
	}
	if change.Revision > maxRevision {
		return change, wire.Errorf(wire.Syntax, "revision: is %d; the maximum is %d", change.Revision, maxRevision)
	}
	c := v1alpha1.NewCluster()
	c.Name = "layout"
	for _, n := range change.Nodes {
		c.Spec.Nodes = append(c.Spec.Nodes, v1alpha1.NodeSpec{ID: n.ID, Host: n.Host, Port: n.Port,
			PeerPort: n.PeerPort, HTTPPort: n.HTTPPort, KafkaPort: n.KafkaPort, KafkaInternalPort: n.KafkaInternalPort, KafkaAdvertise: n.KafkaAdvertise})
	}
	c.Default()
	if errs := c.Validate(); len(errs) > 0 {
		return change, wire.Errorf(wire.Syntax, "%s", strings.ReplaceAll(errs[0].Error(), "spec.nodes", "nodes"))
	}
	for i, n := range c.Spec.Nodes {
		a := &change.Nodes[i]
		a.Host, a.Port, a.PeerPort, a.HTTPPort, a.KafkaPort = n.Host, n.Port, n.PeerPort, n.HTTPPort, n.KafkaPort
	}
	return change, nil
}
