package member

import (
	"slices"
	"testing"
)

// A peer's connection to this node does not show that this node can send to that peer.
func TestPeerIsUnreachableUntilThisNodeHasDialledIt(t *testing.T) {
	e := newLonely(t, 1, quiet)
	e.Linked(2, true)
	e.PeerUp(3)
	if got := e.unreachable(); !slices.Equal(got, []string{"n3"}) {
		t.Errorf("unreachable: %v, want n3", got)
	}
}
