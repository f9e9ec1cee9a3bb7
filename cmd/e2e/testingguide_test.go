package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// example is a test in docs/testing.md, with two changes that must make it fail. Each change is a pair
// of an old and a new text.
type example struct {
	file                 string
	noDedup, faultMisses [2]string
}

// write writes the example and its two broken variants to a folder, and returns their paths. The
// variants have NoDedup or FaultMisses after "Billing" in their identifiers and file names.
func (e example) write(t *testing.T, dir string) (paths []string) {
	t.Helper()
	text := fileBlocks(readPage(t, "docs/testing.md"))[e.file]
	for variant, change := range map[string][2]string{"": {}, "NoDedup": e.noDedup, "FaultMisses": e.faultMisses} {
		if !strings.Contains(text, change[0]) {
			t.Fatalf("%s does not contain %q", e.file, change[0])
		}
		changed := strings.ReplaceAll(strings.Replace(text, change[0], change[1], 1), "Billing", "Billing"+variant)
		path := filepath.Join(dir, strings.Replace(e.file, "illing", "illing"+variant, 1))
		if err := os.WriteFile(path, []byte(changed), 0o644); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}
	return paths
}

// wantTwoFailures runs the three variants. The command must exit with 1, and print all patterns.
func wantTwoFailures(t *testing.T, cmd *exec.Cmd, patterns ...string) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	for _, pattern := range patterns {
		if cmd.ProcessState.ExitCode() != 1 || !regexp.MustCompile(pattern).Match(out) {
			t.Fatalf("want exit status 1 and %s, got %v:\n%s", pattern, err, out)
		}
	}
}

func TestTestingGuideGo(t *testing.T) {
	t.Parallel()
	need(t)
	files := example{
		file:        "billing_test.go",
		noDedup:     [2]string{"!b.seen[string(r.Key)]", "true"},
		faultMisses: [2]string{`Topic: "orders", Count`, `Topic: "other", Count`},
	}.write(t, t.TempDir())
	wantTwoFailures(t, exec.CommandContext(t.Context(), "go", append([]string{"test", "-v", "-ldflags=-w"}, files...)...),
		`--- PASS: TestBillingChargesOnce`,
		`billingNoDedup_test.go:\d+: charged more than once`,
		`billingFaultMisses_test.go:\d+: the order was not sent twice`)
}

func TestTestingGuidePytest(t *testing.T) {
	t.Parallel()
	need(t)
	if exec.Command(debianPython, "-c", "import kafka, pytest").Run() != nil {
		t.Skip("NOT TESTED: python3-kafka or python3-pytest is not installed")
	}
	r := newRunner(t)
	example{
		file:        "test_billing.py",
		noDedup:     [2]string{"record.key not in self.seen", "True"},
		faultMisses: [2]string{`"--topic", topic`, `"--topic", "other"`},
	}.write(t, r.work)
	cmd := r.command("--", debianPython, "-m", "pytest", "-rA", "--tb=short")
	cmd.Env = append(cmd.Env, "COLUMNS=200")
	wantTwoFailures(t, cmd,
		`PASSED test_billing.py`,
		`FAILED test_billingNoDedup.py.*charged more than once`,
		`FAILED test_billingFaultMisses.py.*the order was not sent twice`)
}
