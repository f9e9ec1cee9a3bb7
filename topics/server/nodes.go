package server

import (
	"context"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// nodeList is what clients are told about the cluster's nodes. It is never modified.
type nodeList struct {
	clusterID string
	nodes     []nodestatus.NodeAddress
}

// SetNodes tells clients which nodes to use. It does not block, and does nothing if the list is
// unchanged. Calls must not overlap.
//
// If this node is not in the list when ServeTCP's context ends, its clients get an error with the
// addresses of the others.
func (s *Server) SetNodes(clusterID string, nodes []nodestatus.NodeAddress) {
	if old := s.nodes.Load(); old.clusterID == clusterID && slices.Equal(old.nodes, nodes) {
		return
	}
	s.nodes.Store(&nodeList{clusterID, slices.Clone(nodes)})
	s.crowd.mu.Lock()
	defer s.crowd.mu.Unlock()
	for n := range s.crowd.open {
		if n.toldNodes.Load() != nil {
			n.wake()
		}
	}
}

// nodesJob serves a NODES request.
type nodesJob struct{ s *session }

// prepare implements job.
func (nodesJob) prepare(context.Context) *wire.Error { return nil }

// emit implements job.
func (j nodesJob) emit(dst []byte) ([]byte, bool) { return j.s.tellNodes(dst), false }

// appendChangedNodes repeats the reply to NODES if the nodes have changed.
func (s *session) appendChangedNodes() {
	if told := s.toldNodes.Load(); told != nil && told != s.srv.nodes.Load() {
		s.out = s.tellNodes(s.out)
	}
}

func (s *session) tellNodes(dst []byte) []byte {
	list := s.srv.nodes.Load()
	s.toldNodes.Store(list)
	fields := make([]wire.Field, len(list.nodes))
	for i, n := range list.nodes {
		fields[i] = wire.Field{Name: n.ID, Value: clientAddress(n)}
	}
	return wire.AppendNodes(dst, &wire.NodeList{Reached: s.conn.LocalAddr().String(), Nodes: fields})
}

// sayLeaving sends the last line of a session that is drained because the node leaves the cluster.
// All requests that were read have been answered, so BUSY is true of the client's next one.
func (s *session) sayLeaving() error {
	if !s.draining.Load() || s.inside || s.toldNodes.Load() != nil || s.isStranger() {
		return nil
	}
	e := s.srv.leavingError(clientAddress)
	if e == nil {
		return nil
	}
	return s.write(wire.AppendError(nil, e))
}

// leavingError returns an error with the addresses of the other nodes, or nil if this node stays.
func (s *Server) leavingError(address func(nodestatus.NodeAddress) string) *wire.Error {
	self := s.backend.Info().Node
	var others []string
	for _, n := range s.nodes.Load().nodes {
		if n.ID == self {
			return nil
		}
		others = append(others, address(n))
	}
	if others == nil {
		return nil
	}
	return wire.Errorf(wire.Busy, "node %s is leaving the cluster: connect to %s", self, strings.Join(others, " or "))
}

func clientAddress(n nodestatus.NodeAddress) string {
	return net.JoinHostPort(n.Host, strconv.Itoa(n.Port))
}

func httpAddress(n nodestatus.NodeAddress) string {
	return net.JoinHostPort(n.Host, strconv.Itoa(n.HTTPPort))
}
