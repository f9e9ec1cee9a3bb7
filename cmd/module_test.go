package cmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// otherModule is a user's module whose test is the example of package wibertest.
type otherModule struct {
	t   *testing.T
	dir string
	env []string
}

func newOtherModule(t *testing.T) *otherModule {
	m := &otherModule{t: t, dir: t.TempDir(), env: []string{"GOWORK=off"}}
	m.copy("../member/wibertest/example_test.go")
	m.run("go", "mod", "init", "example.com/orders")
	return m
}

func (m *otherModule) copy(path string) {
	m.t.Helper()
	data, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(filepath.Join(m.dir, filepath.Base(path)), data, 0o644)
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *otherModule) run(command ...string) string {
	m.t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env = m.dir, append(os.Environ(), m.env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
	return string(out)
}

// replace makes the module use this checkout, and returns the path of that.
func (m *otherModule) replace() (root string) {
	m.t.Helper()
	root, err := filepath.Abs("..")
	if err != nil {
		m.t.Fatal(err)
	}
	m.copy("../go.sum") // with the checksums, the module cache is enough
	m.env = append(m.env, "GOPROXY=off")
	m.run("go", "mod", "edit", "-require="+module+"@v0.0.0", "-replace="+module+"="+root)
	return root
}

func (m *otherModule) test(flags ...string) {
	m.t.Helper()
	command := append([]string{"go", "test", "-vet=off", "-ldflags=-s -w", "-count=1", "-v"}, flags...)
	if out := m.run(command...); !strings.Contains(out, "--- PASS: TestExample") {
		m.t.Error(out)
	}
}

// The imports are resolved through replace, but the example runs in a workspace. With -trimpath, a
// replaced module would be compiled a second time; TestWibertestWorksThroughReplace does that.
func TestWibertestWorksInAnotherModule(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds another module")
	}
	t.Parallel()
	m := newOtherModule(t)
	root := m.replace()
	m.run("go", "list", "-mod=mod", "-deps", "-test", ".")
	m.env = append(m.env, "GOWORK="+filepath.Join(m.dir, "go.work"))
	m.run("go", "work", "init", ".", root)
	m.test("-mod=readonly")
}

// Each module that wibertest links slows down the first build of a user's tests, and sets a minimum
// version in the user's go.mod.
func TestWibertestLinksFewModules(t *testing.T) {
	t.Parallel()
	m := &otherModule{t: t, dir: ".."}
	modules := map[string]bool{}
	for _, path := range strings.Fields(m.run("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", "./member/wibertest")) {
		modules[path] = true
	}
	if len(modules) > 31 || modules["github.com/spf13/viper"] {
		t.Errorf("wibertest links %d modules: %v", len(modules), modules)
	}
}
