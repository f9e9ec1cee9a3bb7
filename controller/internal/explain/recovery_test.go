package explain

import (
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

func TestRecoveryIsAdvisedOnlyIfAMajorityMayBeLost(t *testing.T) {
	t.Parallel()
	var (
		running     = v1alpha1.NodeStatus{PID: 1}
		unreachable = v1alpha1.NodeStatus{Phase: v1alpha1.NodeUnknown}
		empty       = v1alpha1.NodeStatus{PID: 1, Replacement: &nodestatus.Replacement{}}
		held        = v1alpha1.NodeStatus{Phase: v1alpha1.NodeStopped, Reason: v1alpha1.NodeHeld}
		joining     = v1alpha1.NodeStatus{Membership: &v1alpha1.Membership{State: v1alpha1.MembershipJoining}}
	)
	for i, c := range []struct {
		nodes [3]v1alpha1.NodeStatus
		want  string
	}{
		{[3]v1alpha1.NodeStatus{running, empty, unreachable}, "n2,n3"},
		{[3]v1alpha1.NodeStatus{running, running, unreachable}, ""},
		{[3]v1alpha1.NodeStatus{running, held, unreachable}, ""},
		{[3]v1alpha1.NodeStatus{running, joining, joining}, ""},
		{[3]v1alpha1.NodeStatus{unreachable, unreachable, unreachable}, ""},
	} {
		v := testView()
		for j, status := range c.nodes {
			v.Nodes[j].Status = status
		}
		if _, got, _ := strings.Cut(brief(v.Whole()), "wiberctl recover --lost "); got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}
