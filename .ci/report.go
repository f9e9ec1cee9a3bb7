//go:build ignore

// Report reads the output of "go test -json" and prints a summary: one line for
// each package, the whole output of failed tests, the slowest tests, and the skipped
// tests with the reasons. At the end it repeats the first lines of each failed test.
//
// Report exits with status 1 if a test failed. With -no-skips, it also does so if a test was
// skipped.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

type event struct {
	Action, Package, Test, Output, ImportPath string
	Elapsed                                   float64
}

func main() {
	noSkips := flag.Bool("no-skips", false, "fail if a test was skipped")
	slowest := flag.Int("slowest", 20, "how many of the slowest tests to list")
	flag.Parse()
	var (
		times            = timings{parallel: map[[2]string]bool{}}
		output           = map[[2]string][]string{} // package and test -> lines
		broken           = map[string]bool{}        // packages with a failed test
		skipped, causes  []string
		failed, packages int
		passed           int
	)
	in := bufio.NewScanner(os.Stdin)
	in.Buffer(nil, 64<<20)
	for in.Scan() {
		var e event
		if json.Unmarshal(in.Bytes(), &e) != nil {
			fmt.Println(in.Text()) // a line that is not JSON comes from the go command itself
			continue
		}
		times.add(e)
		key := [2]string{e.Package, e.Test}
		switch e.Action {
		case "build-output":
			fmt.Print(e.Output)
		case "build-fail":
			failed++
		case "output":
			if e.Test == "" && closing(e.Output) {
				fmt.Print(e.Output)
				continue
			}
			output[key] = append(output[key], e.Output)
		case "pass":
			if e.Test == "" {
				packages++
			} else {
				passed++
			}
			delete(output, key)
		case "skip":
			if e.Test != "" {
				skipped = append(skipped, fmt.Sprintf("%s %s: %s", e.Package, e.Test, reason(output[key])))
			}
			delete(output, key)
		case "fail":
			if e.Test == "" {
				packages++
				// After a panic or a timeout, the tests that were running get no result of their own.
				for _, k := range slices.SortedFunc(maps.Keys(output), func(a, b [2]string) int { return cmp.Compare(a[1], b[1]) }) {
					if lines := withoutMarkers(output[k]); k[0] == e.Package && k != key {
						fmt.Print(strings.Join(lines, ""))
						delete(output, k)
					}
				}
			}
			if e.Test != "" || !broken[e.Package] {
				failed++
			}
			broken[e.Package] = true
			if e.Test != "" {
				causes = append(causes, fmt.Sprintf("%s %s:\n%s", e.Package, e.Test, beginning(output[key])))
			}
			for _, line := range output[key] {
				fmt.Print(line)
			}
			delete(output, key)
		}
	}
	if err := in.Err(); err != nil {
		fmt.Println("the output of go test cannot be read:", err)
		failed++
	}
	times.print(*slowest)
	slices.Sort(skipped)
	for _, s := range skipped {
		fmt.Println("skipped:", s)
	}
	for _, s := range causes {
		fmt.Print("failed: ", s)
	}
	if packages == 0 && failed == 0 {
		fmt.Println("no tests ran")
		failed++
	}
	fmt.Printf("%d passed, %d failed, %d skipped\n", passed, failed, len(skipped))
	if failed > 0 || *noSkips && len(skipped) > 0 {
		os.Exit(1)
	}
}

// timings collects how long the tests took. The time of a test includes its subtests, except the
// parallel ones, so those are listed themselves.
type timings struct {
	parallel map[[2]string]bool // by package and test
	finished []event
}

func (t *timings) add(e event) {
	key := [2]string{e.Package, e.Test}
	switch e.Action {
	case "pause":
		t.parallel[key] = true
	case "pass", "fail":
		if e.Test != "" && (!strings.Contains(e.Test, "/") || t.parallel[key]) {
			t.finished = append(t.finished, e)
		}
	}
}

// print lists the n slowest tests.
func (t *timings) print(n int) {
	slices.SortStableFunc(t.finished, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	for i, e := range t.finished {
		if i >= n {
			break
		}
		if i == 0 {
			fmt.Println("slowest tests:")
		}
		fmt.Printf("%7.1fs  %s %s\n", e.Elapsed, strings.TrimPrefix(e.Package, "github.com/wiber/wiber/"), e.Test)
	}
}

// closing reports whether line is one of the summary lines that go test prints at the end of a
// package, such as "ok ..." or "FAIL ...".
func closing(line string) bool {
	for _, start := range []string{"ok ", "FAIL\t", "?  ", "--- "} {
		if strings.HasPrefix(line, start) {
			return true
		}
	}
	return strings.HasPrefix(line, "\t") && strings.Contains(line, "coverage:")
}

// beginning returns the first lines of a test's output. They usually have the cause of a failure,
// which is hard to find above the logs that follow.
func beginning(lines []string) string {
	lines = withoutMarkers(lines)
	return strings.Join(lines[:min(len(lines), 8)], "")
}

// withoutMarkers returns a test's output without the lines that say when it ran and paused.
func withoutMarkers(lines []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return strings.HasPrefix(line, "===") })
}

// reason returns why a test was skipped, from its output.
func reason(lines []string) string {
	for _, line := range slices.Backward(lines) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "---") && !strings.HasPrefix(line, "===") {
			return line
		}
	}
	return "no reason given"
}
