package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// "make release" creates archives and a file with their checksums. Each archive contains a static
// binary and its shell completion scripts.
func TestRelease(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it builds a release")
	}
	dist := t.TempDir()
	sh := func(dir, script string) string {
		t.Helper()
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	sh("../..", ".ci/release "+dist+" "+runtime.GOOS+"/"+runtime.GOARCH)
	archives, err := filepath.Glob(filepath.Join(dist, "*.tar.gz"))
	if err != nil || len(archives) != 1 {
		t.Fatal(archives, err)
	}
	name := strings.TrimSuffix(filepath.Base(archives[0]), ".tar.gz")
	sums, err := os.ReadFile(filepath.Join(dist, "SHA256SUMS"))
	if err != nil || !strings.HasSuffix(string(sums), "  "+name+".tar.gz\n") {
		t.Fatalf("%s: %v", sums, err)
	}
	sh(dist, "tar -xzf "+name+".tar.gz")
	version := strings.Fields(sh(filepath.Join(dist, name), "./wiberctl version"))[1]
	if want := "wiberctl-" + version + "-" + runtime.GOOS + "-" + runtime.GOARCH; name != want {
		t.Errorf("the archive is %s, want %s", name, want)
	}
	for _, file := range []string{"LICENSE", "completions/wiberctl.bash", "completions/wiberctl.zsh", "completions/wiberctl.fish"} {
		if st, err := os.Stat(filepath.Join(dist, name, file)); err != nil || st.Size() == 0 {
			t.Error(file, err)
		}
	}
	if _, err := exec.LookPath("ldd"); err == nil && runtime.GOOS == "linux" {
		if out := sh(filepath.Join(dist, name), "ldd ./wiberctl 2>&1 || true"); !strings.Contains(out, "not a dynamic executable") && !strings.Contains(out, "Not a valid dynamic program") {
			t.Error("the binary is not static:", out)
		}
	}
}
