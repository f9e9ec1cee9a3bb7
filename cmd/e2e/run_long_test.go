//go:build long

package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

func TestManyRuns(t *testing.T) { newRunner(t).many(200, 20) }

// The JUnit example of docs/testing.md passes, and fails without its fault or its deduplication.
func TestJavaGuide(t *testing.T) {
	if os.Getenv("WIBER_JAVA_TESTS") != "" {
		t.Skip("other tests are selected")
	}
	r := newRunner(t)
	sources := filepath.Join(r.work, "src", "test", "java")
	if err := os.MkdirAll(sources, 0o755); err != nil {
		t.Fatal(err)
	}
	r.write("pom.xml", readPage(t, "cmd/e2e/java/pom.xml"), 0o644)
	example{
		file:        "BillingTest.java",
		noDedup:     [2]string{"seen.add(record.key())", "true"},
		faultMisses: [2]string{`"--topic", topic`, `"--topic", "other"`},
	}.write(t, sources)
	wantTwoFailures(t, r.command("--", "mvn", "--batch-mode", "--no-transfer-progress", "test"),
		`Tests run: 3, Failures: 2, Errors: 0, Skipped: 0`,
		`BillingNoDedupTest.chargesOnce:\d+ charged more than once`,
		`BillingFaultMissesTest.chargesOnce:\d+ the order was not sent twice`)
}
