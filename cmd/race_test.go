package cmd

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// "make race" does not test the packages that the Makefile lists in the variable SINGLE. These
// packages must therefore start no goroutines, or their data races would not be found.
func TestPackagesWithoutRaceDetectorStartNoGoroutines(t *testing.T) {
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	single := regexp.MustCompile(`(?m)^SINGLE := (.+)$`).FindSubmatch(makefile)
	if single == nil {
		t.Fatal("the Makefile has no variable SINGLE")
	}
	startsGoroutine := regexp.MustCompile(`(?m)^\s*go |\.(Go|AfterFunc)\(`)
	for pkg := range strings.SplitSeq(string(single[1]), "|") {
		files, _ := filepath.Glob(filepath.Join("..", pkg, "*.go"))
		if len(files) == 0 {
			t.Errorf("SINGLE in the Makefile lists %s, which is not a package", pkg)
		}
		for _, file := range files {
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if startsGoroutine.Match(source) {
				t.Errorf("%s starts a goroutine: remove %s from SINGLE in the Makefile", file, pkg)
			}
		}
	}
}
