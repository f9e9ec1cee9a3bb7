//go:build long

package cmd

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestWibertestWorksThroughReplace(t *testing.T) {
	t.Parallel()
	m := newOtherModule(t)
	m.replace()
	m.test("-mod=mod")
}

// The test fetches the commit that is checked out, and builds Wiber a second time. It has its own
// module cache, which it fills from the user's.
func TestWibertestWorksThroughAGitURL(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	m, server := newOtherModule(t), t.TempDir()
	m.run("git", "init", "-q", "--bare", "-b", "main", server)
	m.run("git", "-C", server, "fetch", "-q", "--update-shallow", root, "HEAD:refs/heads/main")
	cache := strings.TrimSpace(m.run("go", "env", "GOMODCACHE"))
	m.env = append(m.env,
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+server+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
		"GOPRIVATE="+module, "GONOPROXY="+module, "GOSUMDB=off", "GOPROXY=file://"+cache+"/cache/download", "GOMODCACHE="+t.TempDir())
	defer m.run("go", "clean", "-modcache") // its folders are read-only
	m.run("go", "get", module+"@main")
	m.test("-mod=mod")
}
