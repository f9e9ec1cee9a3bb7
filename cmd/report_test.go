package cmd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The report is the program that turns the output of "go test -json" into that of "make test".
func TestReport(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it builds a program")
	}
	const source = "../.ci/report.go"
	if _, err := os.Stat(source); err != nil { // also tells go test's cache that the result depends on the file
		t.Fatal(err)
	}
	program := filepath.Join(t.TempDir(), "report")
	if out, err := exec.Command("go", "build", "-o", program, source).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	event := func(action, test string, elapsed float64) string {
		return fmt.Sprintf(`{"Action":%q,"Package":"%s/topics","Test":%q,"Elapsed":%v}`+"\n", action, module, test, elapsed)
	}
	output := func(line string) string {
		return fmt.Sprintf(`{"Action":"output","Package":"%s/topics","Test":"TestA","Output":%q}`+"\n", module, line+"\n")
	}
	var many, twenty string
	for i := 1; i <= 30; i++ {
		many += event("pass", fmt.Sprint("Test", i), float64(i))
		if i > 10 {
			twenty = fmt.Sprintf("   %d.0s  topics Test%[1]d\n", i) + twenty
		}
	}
	const skipped = "skipped: " + module + "/topics TestA: no reason given\n0 passed, 0 failed, 1 skipped\n"
	for _, c := range []struct {
		name, flags, input, want string
		fails                    bool
	}{
		{name: "the 20 slowest", input: many + event("pass", "", 500),
			want: "slowest tests:\n" + twenty + "30 passed, 0 failed, 0 skipped\n"},
		{name: "no list", flags: "-slowest=0", input: many + event("pass", "", 500),
			want: "30 passed, 0 failed, 0 skipped\n"},
		{name: "only parallel subtests are listed",
			input: event("pass", "TestA/serial", 2) + event("pause", "TestA/parallel", 0) + event("pass", "TestA/parallel", 5) + event("pass", "TestA", 2.5) + event("pass", "", 8),
			want:  "slowest tests:\n    5.0s  topics TestA/parallel\n    2.5s  topics TestA\n3 passed, 0 failed, 0 skipped\n"},
		{name: "a failure", input: output("=== RUN TestA") + output("the cause") + strings.Repeat(output("log"), 9) + event("fail", "TestA", 1) + event("fail", "", 1), fails: true,
			want: "=== RUN TestA\nthe cause\n" + strings.Repeat("log\n", 9) + "slowest tests:\n    1.0s  topics TestA\n" +
				"failed: " + module + "/topics TestA:\nthe cause\n" + strings.Repeat("log\n", 7) + "0 passed, 1 failed, 0 skipped\n"},
		{name: "a panic", input: output("=== RUN TestA") + output("panic: no") + event("fail", "", 1), fails: true,
			want: "panic: no\n0 passed, 1 failed, 0 skipped\n"},
		{name: "a skip", input: event("skip", "TestA", 1) + event("pass", "", 1), want: skipped},
		{name: "a forbidden skip", flags: "-no-skips", input: event("skip", "TestA", 1) + event("pass", "", 1), want: skipped, fails: true},
		{name: "no input", want: "no tests ran\n0 passed, 1 failed, 0 skipped\n", fails: true},
	} {
		cmd := exec.Command(program, strings.Fields(c.flags)...)
		cmd.Stdin = strings.NewReader(c.input)
		if out, err := cmd.CombinedOutput(); string(out) != c.want || (err != nil) != c.fails {
			t.Errorf("%s: %v\n%swant\n%s", c.name, err, out, c.want)
		}
	}
}
