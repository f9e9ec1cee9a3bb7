//go:build long

package promises

import (
	"go/ast"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// release builds the commit that WIBER_RELEASE names.
func release(t *testing.T) (commit, tree, program string) {
	if commit = os.Getenv("WIBER_RELEASE"); commit == "" {
		t.Skip("writes to testdata; run make record-release COMMIT=…")
	}
	tree = t.TempDir()
	archive := filepath.Join(t.TempDir(), "source.tar")
	for _, args := range [][]string{{"git", "-C", repository, "archive", "-o", archive, commit}, {"tar", "-x", "-f", archive, "-C", tree}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	return commit, tree, must(build(tree, commit))(t)
}

func TestRecordList(t *testing.T) {
	commit, tree, program := release(t)
	paths, params := parseSource(t, tree).routeCandidates()
	items := offered(t, tree, program, paths, params)
	text := "# What the release " + commit + " offers. Written by make record-release; do not edit.\n" + strings.Join(items, "\n") + "\n"
	check(t, os.WriteFile(filepath.Join("testdata", commit+".txt"), []byte(text), 0o644))
}

// routeCandidates returns the texts in the HTTP servers' code that may be paths or query parameters.
// The program decides which of them are.
func (src source) routeCandidates() (paths, params []string) {
	path, word := regexp.MustCompile(`^/[\w/{}.$-]*$`), regexp.MustCompile(`^[a-z][A-Za-z-]+$`)
	for _, file := range slices.Concat(src["topics/server"], src["topics/gateway"], src["controller/apiserver"], src["controller/proc"]) {
		paths, params = append(paths, literals(file, path)...), append(params, literals(file, word)...)
		for node := range ast.Preorder(file) {
			sum, ok := node.(*ast.BinaryExpr)
			if !ok {
				continue
			}
			if left, ok := sum.X.(*ast.Ident); ok {
				for _, prefix := range pathPrefixes[left.Name] {
					for _, rest := range literals(sum.Y, regexp.MustCompile(`^[\w/{}-]+$`)) {
						paths = append(paths, prefix+rest)
					}
				}
			}
		}
	}
	return paths, params
}

// pathPrefixes has the values of the names with which the servers begin paths.
var pathPrefixes = map[string][]string{
	"apiPrefix": {"/apis/wiber.dev/v1alpha1/"},
	"topic":     {"/topics/{topic}", "/topics/{topic}/{partition}"},
}
