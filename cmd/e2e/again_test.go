package e2e

import (
	"strings"
	"testing"
)

// What a new user does first: a backup before any message, and "wiberctl up" again after "down".
func TestNewClusterIsBackedUpAndStartedAgain(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	c.start()
	prints := func(want string, args ...string) {
		t.Helper()
		if out, stderr, err := c.try(args...); err != nil || !strings.Contains(out+stderr, want) {
			t.Fatalf("wiberctl %v: %v, want %q in\n%s%s", args, err, want, out, stderr)
		}
	}
	prints("0 topics with 0 messages backed up", "backup", "backup-1")
	prints("0 topics with 0 messages valid", "restore", "--dry-run=client", "backup-1")
	c.run("pub", "greetings", "hello")
	c.run("down")
	if err := c.up.Wait(); err != nil {
		t.Fatalf("wiberctl up: %v", err)
	}
	c.start()
	prints("| hello", "history", "greetings")
	prints("unchanged: no node supports a higher one", "rollout", "finish")
}
