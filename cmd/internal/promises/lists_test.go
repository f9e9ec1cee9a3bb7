package promises

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// contradictions lists the items of a release that a later release has withdrawn.
const contradictions = "testdata/contradictions"

// Everything that a release offered is still there: commands, flags, settings, routes and their
// parameters, verbs and their options, Kafka requests, metrics, and fields of manifests and answers.
func TestListsOnlyGrow(t *testing.T) {
	t.Parallel()
	released := releasedLists(t)
	var paths, params []string
	for _, items := range released {
		for _, item := range items {
			if words := strings.Fields(item); words[0] == "route" {
				path, param, _ := strings.Cut(words[3], "?")
				paths, params = append(paths, path), append(params, param)
			}
		}
	}
	current := offered(t, repository, currentProgram(t), paths, params)

	withdrawn := linesOf(t, contradictions)
	for release, items := range released {
		for _, item := range items {
			if !slices.Contains(current, item) && !slices.Contains(withdrawn, release+" "+item) {
				t.Errorf("missing, but offered by the release %s: %s", release, item)
			}
		}
	}
	for _, line := range withdrawn {
		release, item, _ := strings.Cut(line, " ")
		if slices.Contains(current, item) || !slices.Contains(released[release], item) {
			t.Errorf("not a contradiction, remove it from %s: %s", contradictions, line)
		}
	}
}

// offered returns the sorted list of what a source tree and its program offer. A server cannot list
// its routes, so it is asked about the given paths and query parameters.
func offered(t *testing.T, tree, program string, paths, params []string) []string {
	c := newCluster(t, program, "n1")
	c.create("")
	defer c.stop()
	src := parseSource(t, tree)
	paths, params = distinct(paths), distinct(params)
	var kafka []string
	if src["topics/kafka"] != nil { // 21388d6d has no Kafka protocol
		kafka = c.kafkaRequests()
	}
	return distinct(slices.Concat(
		c.commands(), c.settings(), c.verbs(), kafka,
		c.routes("node", c.address("n1", httpPort), paths, params),
		c.routes("controller", c.address("n1", controllerPort), paths, params),
		src.packages(), src.variables(), src.metrics(), src.fields(),
	))
}

// releasedLists returns the list of each release by its commit.
func releasedLists(t *testing.T) map[string][]string {
	lists := map[string][]string{}
	for _, release := range releasesWith(t, ".txt") {
		lists[release] = linesOf(t, filepath.Join("testdata", release+".txt"))
	}
	return lists
}

// releasesWith returns the releases that have a file with the suffix in testdata.
func releasesWith(t *testing.T, suffix string) (releases []string) {
	for _, file := range must(filepath.Glob("testdata/*" + suffix))(t) {
		releases = append(releases, strings.TrimSuffix(filepath.Base(file), suffix))
	}
	if len(releases) == 0 {
		t.Fatalf("testdata has no file *%s", suffix)
	}
	return releases
}

// linesOf returns the lines of a file, without empty ones and comments.
func linesOf(t *testing.T, file string) []string {
	lines := strings.Split(string(must(os.ReadFile(file))(t)), "\n")
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" || line[0] == '#' })
}

func distinct(items []string) []string {
	items = slices.DeleteFunc(slices.Clone(items), func(item string) bool { return item == "" })
	slices.Sort(items)
	return slices.Compact(items)
}
