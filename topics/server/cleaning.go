package server

import (
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
)

// cleaner is a Backend that cleans compacted topics.
type cleaner interface {
	CleaningProblem(topics.Stream) string
}

// hasGaps reports whether a partition may have fewer messages than offsets.
func (s *Server) hasGaps(t *topics.Topic, partition uint32) bool {
	c := s.cleaning(t.Stream(partition))
	return t.Spec.Compacted() || c.HasGaps()
}

// cleaningStatus returns how far a partition is cleaned, or the zero value if its topic has no policy.
func (s *Server) cleaningStatus(t *topics.Topic, partition uint32) (status v1alpha1.PartitionCleaning) {
	if !t.Spec.Compacted() {
		return status
	}
	c := s.cleaning(t.Stream(partition))
	status.UncleanedBytes = c.Uncleaned()
	if c.LastTS > 0 {
		status.LastPass.Time = time.UnixMicro(int64(c.LastTS)).UTC()
	}
	if node, ok := s.backend.(cleaner); ok {
		status.Problem = node.CleaningProblem(t.Stream(partition))
	}
	return status
}
