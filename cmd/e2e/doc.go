// Package e2e tests Wiber from outside: it builds wiberctl, starts controllers and nodes as
// processes, breaks them, and compares the content of every node with the acknowledged messages.
//
// It contains only tests. The broadest one is TestVerify, a short run of "wiberctl verify". For more
// and longer runs:
//
//	make verify SEEDS=20 SECONDS=60
//
// Deterministic cluster tests are in member/sim, tests of single commands in cmd/cli, and tests of
// the web page that need no cluster in cmd/e2e/internal/page. Start reading at TestVerify, then at
// newCluster.
package e2e
