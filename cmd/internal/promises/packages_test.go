package promises

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Every exported name of a package outside of internal/ is promised, so adding one is a decision.
func TestNewPackagesAreInternal(t *testing.T) {
	t.Parallel()
	var released []string
	for _, items := range releasedLists(t) {
		released = append(released, items...)
	}
	forUsers := packagesForUsers(string(must(os.ReadFile(filepath.Join(repository, "README.md")))(t)))
	for _, item := range parseSource(t, repository).packages() {
		if !slices.Contains(released, item) && !slices.Contains(forUsers, strings.TrimPrefix(item, "package ")) {
			t.Errorf(`%s is new: move it into a folder named internal, or if it is meant for users, name it under "Go packages" in README.md`, item)
		}
	}
}

// packagesForUsers returns the paths in backticks in the section "Go packages".
func packagesForUsers(readme string) []string {
	section := submatches(regexp.MustCompile(`(?ms)^#+ Go packages\n(.*?)(?:^#|\z)`), readme)
	return submatches(regexp.MustCompile("`(?:github.com/wiber/wiber/)?([^`]+)`"), strings.Join(section, ""))
}

func TestPackagesForUsers(t *testing.T) {
	t.Parallel()
	got := packagesForUsers("`a`\n## Go packages\n\n`b/c` and\n[`github.com/wiber/wiber/d`](d)\n## Next\n`e`\n")
	if want := []string{"b/c", "d"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
