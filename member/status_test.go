package member

import (
	"testing"

	"github.com/wiber/wiber/raftnode"
)

// A replica that has returned knows only the commit index of its own log. It must not be ready
// while it lacks what the others have committed, because it cannot acknowledge new entries.
func TestReplicaThatIsCatchingUpIsNotReady(t *testing.T) {
	for _, c := range []struct {
		status   raftnode.GroupStatus
		reported uint64
		want     string
	}{
		{raftnode.GroupStatus{Applied: 10, Commit: 10}, 20, ""},
		{raftnode.GroupStatus{Applied: 10, Commit: 2010}, 0, "catalogue is 2000 entries behind"},
		{raftnode.GroupStatus{Applied: 10, Commit: 10}, 3010, "catalogue is 3000 entries behind"},
		{raftnode.GroupStatus{Applied: 10, Commit: 10, NeedsSnapshot: 20}, 0, "catalogue is fetching a snapshot"},
	} {
		if got := behind(c.status, c.reported); got != c.want {
			t.Errorf("%+v with %d committed elsewhere: %q, want %q", c.status, c.reported, got, c.want)
		}
	}
}
