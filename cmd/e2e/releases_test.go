package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// The commits that count as releases.
const (
	releaseMetaDB = "21388d6d"
	releaseLevel1 = "0ee8579d"
)

var releasedPrograms = map[string]func() (string, error){
	releaseMetaDB: sync.OnceValues(func() (string, error) { return buildRelease(releaseMetaDB) }),
	releaseLevel1: sync.OnceValues(func() (string, error) { return buildRelease(releaseLevel1) }),
}

// releasedProgram returns the path of a release's wiberctl, which it builds from git once per run.
func releasedProgram(t testing.TB, commit string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("builds a release and starts processes")
	}
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("needs a git clone with the commit %s: %v %s", commit, err, out)
	}
	program, err := releasedPrograms[commit]()
	if err != nil {
		t.Fatal(err)
	}
	return program
}

func buildRelease(commit string) (string, error) {
	dir := filepath.Join(filepath.Dir(wiberctl), commit)
	source, archive, program := filepath.Join(dir, "source"), filepath.Join(dir, "source.tar"), filepath.Join(dir, "wiberctl")
	if err := os.MkdirAll(source, 0o755); err != nil {
		return "", err
	}
	for _, args := range [][]string{
		{"git", "-C", "../..", "archive", "-o", archive, commit},
		{"tar", "-x", "-f", archive, "-C", source},
		// With -trimpath, the build cache does not depend on the temporary folder's name.
		{"go", "build", "-C", source, "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", program, "./cmd/wiberctl"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("build %s: %v: %w\n%s", commit, args, err, out)
		}
	}
	return program, nil
}
