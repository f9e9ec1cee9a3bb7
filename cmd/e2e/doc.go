// Package e2e tests Wiber from outside: it builds wiberctl, starts controllers and nodes as
// processes, breaks them, and compares the content of every node with the acknowledged messages.
//
// It contains only tests. The longest one is TestEndToEnd; it prints a line for each run. To repeat
// it:
//
//	make e2e RUNS=20
//
// Deterministic cluster tests are in member/sim, tests of single commands in cmd/cli, and tests of
// the web page that need no cluster in cmd/e2e/internal/page. Start reading at TestEndToEnd, then at
// history.check.
package e2e
