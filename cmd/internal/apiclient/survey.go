package apiclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// reportTimeout limits the wait for one node's report.
const reportTimeout = 2 * time.Second

// Surveyor finds out the state of a cluster from its nodes, without a controller. It is safe for
// concurrent use.
type Surveyor struct {
	// Given are the nodes that the user has named. Each has its client address as ID.
	Given []v1alpha1.NodeSpec
	// Open returns a client of a node's HTTP port.
	Open func(v1alpha1.NodeSpec) *Client

	mu   sync.Mutex
	last *Survey // a later survey continues with its nodes if the given ones have left
}

// Survey is what the nodes of a cluster have reported at one time.
type Survey struct {
	Cluster string
	Shards  int
	Layout  *nodestatus.Layout // the newest one
	// Server is a node that has responded, a member if possible.
	Server *Client

	reports map[string]*report // by node name
	// forwarded is set if a given port is not that of its node. The nodes' loopback addresses then do
	// not lead to them.
	forwarded bool
}

// report is the response of one node.
type report struct {
	nodestatus.Status
	client   *Client
	notReady string
	err      error
}

// Survey asks the given nodes, and then the other nodes that those know.
func (s *Surveyor) Survey(ctx context.Context) (*Survey, error) {
	v := &Survey{reports: map[string]*report{}}
	var errs []error
	for i, r := range s.ask(ctx, s.Given) {
		given := s.Given[i]
		switch {
		case r.err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", given.ID, r.err))
		case v.Cluster != "" && r.Cluster != v.Cluster:
			return nil, fmt.Errorf("the nodes belong to different clusters, %s and %s", v.Cluster, r.Cluster)
		case r.Layout == nil:
			v.add(r)
			errs = append(errs, fmt.Errorf("%s: node %s is still starting, or runs an older version that does not report the cluster's nodes", given.ID, r.Node))
		default:
			v.add(r)
			own, _ := r.Layout.Node(r.Node)
			v.forwarded = v.forwarded || own.HTTPPort != given.HTTPPort
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if v.Layout == nil && s.last != nil {
		v.Cluster, v.Layout, v.forwarded = s.last.Cluster, s.last.Layout, s.last.forwarded
	}
	if v.Layout != nil {
		s.askOthers(ctx, v)
	}
	if v.Server == nil {
		return nil, cmp.Or[error](context.Cause(ctx), &NoNodeError{errs})
	}
	s.last = v
	return v, nil
}

// NoNodeError means that no node has reported the cluster's nodes.
type NoNodeError struct{ Errs []error }

func (e *NoNodeError) Error() string {
	return fmt.Sprintf("cannot read the cluster's nodes: %v", errors.Join(e.Errs...))
}

func (s *Surveyor) askOthers(ctx context.Context, v *Survey) {
	var others []v1alpha1.NodeSpec
	for _, n := range v.Layout.Nodes {
		if spec := SpecOf(n.NodeAddress); n.State != nodestatus.Removed && v.reports[n.ID] == nil && !(v.forwarded && spec.IsLoopback()) {
			others = append(others, spec)
		}
	}
	for i, r := range s.ask(ctx, others) {
		if r.err == nil && (r.Cluster != v.Cluster || r.Node != others[i].ID) {
			r.err = fmt.Errorf("its address belongs to node %s of cluster %s", r.Node, r.Cluster)
		}
		if r.err != nil {
			v.reports[others[i].ID] = &report{err: r.err}
			continue
		}
		v.add(r)
	}
}

func (v *Survey) add(r *report) {
	v.Cluster, v.reports[r.Node] = r.Cluster, r
	if r.Layout == nil {
		return
	}
	v.Shards = max(v.Shards, len(r.Groups)-1)
	newer := v.Layout == nil || r.Layout.Newer(v.Layout)
	if newer || !v.Layout.Newer(r.Layout) && r.leadsCatalogue() { // only the leader knows what a node waits for
		v.Layout = r.Layout
	}
	if v.Server == nil || r.notReady == "" && !v.isReady(v.Server) {
		v.Server = r.client
	}
}

func (v *Survey) isReady(node *Client) bool {
	for _, r := range v.reports {
		if r.client == node {
			return r.notReady == ""
		}
	}
	return false
}

func (r *report) leadsCatalogue() bool {
	return slices.ContainsFunc(r.Groups, func(g nodestatus.Group) bool { return g.ID == v1alpha1.GroupCatalogue && g.Leader == r.Node })
}

// ask returns a report for each node.
func (s *Surveyor) ask(ctx context.Context, nodes []v1alpha1.NodeSpec) []*report {
	ctx, cancel := context.WithTimeoutCause(ctx, reportTimeout, errors.New("no response"))
	defer cancel()
	reports := make([]*report, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		r := &report{client: s.Open(n)}
		reports[i] = r
		wg.Go(func() {
			if r.err = r.client.Get(ctx, "/v1/status", nil, &r.Status); r.err == nil {
				_, r.err = r.client.Do(ctx, http.MethodGet, "/readyz", nil, nil)
			}
			if refused, ok := errors.AsType[*RefusedError](r.err); ok && r.Node != "" {
				r.notReady, r.err = refused.Message, nil
			}
			if unreachable, ok := errors.AsType[*UnreachableError](r.err); ok {
				r.err = RootCause(unreachable.Err)
			}
		})
	}
	wg.Wait()
	return reports
}

// Responds reports whether a node has responded.
func (v *Survey) Responds(id string) bool { return v.reports[id] != nil && v.reports[id].err == nil }

// MessageBytes returns the size of the messages on the node that has most, or nil if none reports it.
func (v *Survey) MessageBytes() (most *uint64) {
	for _, r := range v.reports {
		if r.Load != nil && (most == nil || r.Load.MessageBytes > *most) {
			most = &r.Load.MessageBytes
		}
	}
	return most
}

// SpecOf returns a node's address as an entry of a cluster's spec.
func SpecOf(n nodestatus.NodeAddress) v1alpha1.NodeSpec {
	return v1alpha1.NodeSpec{ID: n.ID, Host: n.Host, Port: n.Port, PeerPort: n.PeerPort, HTTPPort: n.HTTPPort, KafkaPort: n.KafkaPort,
		KafkaInternalPort: n.KafkaInternalPort, KafkaAdvertise: n.KafkaAdvertise}
}

// AddressOf is the inverse of SpecOf.
func AddressOf(n v1alpha1.NodeSpec) nodestatus.NodeAddress {
	return nodestatus.NodeAddress{ID: n.ID, Host: n.Host, Port: n.Port, PeerPort: n.PeerPort, HTTPPort: n.HTTPPort, KafkaPort: n.KafkaPort,
		KafkaInternalPort: n.KafkaInternalPort, KafkaAdvertise: n.KafkaAdvertise}
}
