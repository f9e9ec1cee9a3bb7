// Package cmd contains the tests of the import rules in docs/internals/architecture.md.
//
// The tests parse the source files themselves. If they ran "go list", go test could reuse a cached
// result and miss new violations.
package cmd

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/wiber/wiber"

// layers is the table in docs/internals/architecture.md. A package may import packages of rows
// with a lower index. In its own row it may import the packages to its left, but not across a "|".
// Packages in row 0 do not import each other.
var layers = [][]string{
	{"timesvc", "timesvc/latency", "timesvc/loglimit", "raftnode/vfs", "topics/batch", "topics/fifo", "topics/nodefile", "topics/nodestatus", "controller/store/boltfile", "config", "config/access", "config/key", "config/dataroot", "member/sim/planted", "ui"},
	{"timesvc/timesvctest", "raftnode/vfs/vfstest", "raftnode/wal", "topics/wire", "manifests/v1alpha1", "topics/backup", "topics/client", "topics/bench", "topics/web", "topics/web/webtest", "topics/gateway", "member/gossip", "member/leave", "member/internal/watchdog", "manifests", "controller/plan", "controller/proc", "controller/proc/proctest", "controller/store"},
	{"raftnode", "raftnode/transport", "raftnode/transport/transporttest"},
	{"topics", "topics/store", "topics/internal/kafkaconfig"},
	{"topics/backend", "topics/backend/backendtest", "topics/kafka", "topics/server"},
	{"member/internal/fault", "member/internal/embedded", "member/internal/layout", "member/internal/storage", "member/internal/clean", "member/internal/group", "member/internal/catalogue", "member/internal/move", "member/internal/recovery", "member", "|", "controller/apiserver", "controller/internal/revision", "controller/internal/recorder", "controller/internal/nodeapi", "controller/internal/datadir", "controller/internal/share", "controller/internal/roster", "controller/internal/faults", "controller/internal/supervise", "controller/internal/explain", "controller/internal/statefulset", "controller"},
	{"member/sim", "member/wibertest", "|", "cmd/internal/migrate", "cmd/internal/apiclient", "cmd/internal/scratch", "cmd/internal/patch", "cmd/internal/fielddoc", "cmd/internal/verify/history", "cmd/internal/verify/report", "cmd/internal/verify/kafkaload", "cmd/internal/verify", "cmd/cli", "cmd/wiberctl"},
}

// testsOnly lists the packages that are not in the table "layers". They contain only tests, which
// may import every package of this module.
var testsOnly = []string{"cmd", "cmd/e2e", "cmd/e2e/internal/page", "cmd/e2e/internal/browser", "cmd/e2e/internal/patience", "cmd/internal/promises"}

// harness is the folder with the code that the end-to-end tests share. All its files count as tests.
const harness = "cmd/e2e/internal"

// The table "never" lists imports that are forbidden although the table "layers" allows them. A
// package in the folder "from" must not import a package in the folder "to". The field "except"
// lists the folders that it may import nevertheless. Each folder includes its subfolders.
var never = []struct{ from, to, except, why string }{
	{"raftnode", "topics", "", "raftnode never knows topics"},
	{"controller", "topics", "topics/client topics/web topics/gateway topics/nodefile topics/nodestatus", "the controller speaks to nodes as any client does"},
	{"controller", "raftnode", "", "the controller speaks to nodes as any client does"},
	{"controller", "member", "", "the controller speaks to nodes as any client does"},
}

// doubleUsers lists the packages whose non-test code may import test doubles. A test double is a
// package whose name ends in "test". Test doubles may also import each other.
var doubleUsers = []string{"member/sim"}

// The table "only" restricts some allowed imports. When the package "from" imports the package
// "of", it may use only the identifiers in "names".
var only = []struct{ from, of, names string }{
	{"topics", "raftnode", "Entry"},
	{"topics", "raftnode/wal", "Pos Stream StreamRecord Located Content Cover Unreadable"}, // types for the position of an Entry and for the content of index files
}

// doors maps each external dependency to the packages that may import it. A package name that ends
// in /… also stands for the subpackages. Dependencies that only tests use are in testDoors.
var doors = map[string][]string{
	"github.com/spf13/cobra":                  {"cmd/cli"},
	"github.com/spf13/pflag":                  {"cmd/cli"},
	"github.com/spf13/viper":                  {"config"},
	"github.com/hashicorp/memberlist":         {"member/gossip"},
	"go.etcd.io/raft":                         {"raftnode/…", "member/sim"}, // the simulation checks raft's entries
	"google.golang.org/protobuf":              {"raftnode/…", "member/sim"}, // raft's messages are protocol buffers
	"go.etcd.io/bbolt":                        {"controller/store/…", "cmd/internal/migrate"},
	"github.com/twmb/franz-go/pkg/kmsg":       {"topics/kafka", "cmd/internal/verify/…", "topics/bench", "member/sim", "cmd/cli"},
	"github.com/xdg-go/scram":                 {"topics/kafka"},
	"github.com/HdrHistogram/hdrhistogram-go": {"topics/bench"},
	"github.com/klauspost/compress":           {"topics/batch"},
	"github.com/pierrec/lz4":                  {"topics/batch"},
	"github.com/twmb/franz-go/pkg/kgo":        {"cmd/internal/verify/…", "cmd/cli"},
	"github.com/twmb/franz-go/pkg/kerr":       {"cmd/internal/verify/…", "cmd/cli"},
	"github.com/evanphx/json-patch":           {"cmd/internal/patch"},
	"github.com/google/btree":                 {"topics"},
	"github.com/gorilla/websocket":            {"topics/web", "topics/gateway", "topics/server", "controller/apiserver", "cmd/e2e"},
	"github.com/prometheus/client_golang":     {"topics/web", "controller/apiserver"},
	"go.yaml.in/yaml":                         {"manifests", "cmd/e2e"},
	"k8s.io/client-go/util/jsonpath":          {"cmd/cli"},
	"k8s.io/apimachinery/pkg/labels":          {"cmd/cli"},
	"k8s.io/apimachinery/pkg/util/duration":   {"cmd/cli"},
	"golang.org/x/sys":                        {"raftnode/vfs", "raftnode/transport", "controller/proc", "controller/store", "timesvc", "config/access", "cmd/e2e"},
}

// testDoors maps a dependency to the packages that may import it in their tests only. The packages
// that doors lists for the dependency may import it too.
var testDoors = map[string][]string{
	"github.com/twmb/franz-go/pkg/kmsg": {"topics/batch", "topics/client", "topics/server", "member", "cmd/e2e"},
	"github.com/twmb/franz-go":          {"cmd/e2e", "cmd/internal/promises"},
	"github.com/IBM/sarama":             {"cmd/e2e"},
	"github.com/moby/spdystream":        {"cmd/e2e"},
	"github.com/rogpeppe/go-internal":   {"cmd/…"},
	"github.com/evanw/esbuild":          {"ui"},
	"github.com/chromedp":               {"cmd/e2e/…"},
	"github.com/cockroachdb/datadriven": {"raftnode/…", "topics/…", "controller/…", "member/…", "timesvc"},
}

// guards restricts imports of standard packages in code other than tests.
var guards = []struct {
	imports string
	from    []string // the packages that must not import it; nil means all packages
	except  []string
	why     string
}{
	{"os/exec", nil, []string{"controller/proc"}, "only controller/proc starts processes"},
	{"os", []string{"raftnode", "raftnode/wal", "raftnode/transport", "topics", "topics/batch", "topics/wire"}, nil, "only raftnode/vfs touches files on the publish path"},
	{"io/ioutil", nil, []string{}, "it is deprecated"},
	{"math/rand", nil, []string{}, "randomness is injected, or comes from crypto/rand or math/rand/v2"},
	{"log", nil, []string{}, "log/slog is passed in Options"},
}

// clock lists the functions of package time that use the machine's clock. Outside of tests, only
// timesvc may call them.
//
// clockOfTests lists the functions that tests must not call. Tests may measure time and wait with a
// deadline, but never sleep: a sleep is either too short for a busy machine, or too long. Test
// files that import testing/synctest may call all these functions, because their time is simulated.
var (
	clock        = []string{"Now", "Since", "Until", "After", "Tick", "NewTimer", "NewTicker", "AfterFunc", "Sleep"}
	clockOfTests = []string{"Tick", "Sleep"}
)

// starters are the functions outside of os/exec that start processes.
var starters = map[string][]string{
	"os":                    {"StartProcess"},
	"syscall":               {"ForkExec", "StartProcess", "Exec"},
	"golang.org/x/sys/unix": {"Exec"},
}

// pure lists the packages that must not start goroutines.
var pure = []string{"member/internal/clean", "cmd/internal/verify/history", "raftnode", "topics", "topics/batch", "topics/wire", "controller/plan", "manifests/v1alpha1"}

// topLevel lists the folders that are allowed at the root of the repository. Folders that are in
// .gitignore or whose names begin with a dot are not listed.
var topLevel = []string{"cmd", "config", "controller", "docs", "manifests", "member", "raftnode", "timesvc", "topics", "ui"}

var ignored = []string{"bin"}

// checker collects the violations in a source tree.
type checker struct {
	tree   fs.FS
	wrong  []string
	seen   int // files read
	places map[string]place
}

// place is the position of a package in the table "layers". side is the number of "|" to the left
// of the package in its row.
type place struct{ row, side, column int }

// check returns a line of text for each violation in tree, and the number of Go files that it read.
func check(tree fs.FS) (wrong []string, files int, err error) {
	c := &checker{tree: tree, places: map[string]place{}}
	for row, cells := range layers {
		side := 0
		for column, pkg := range cells {
			if pkg == "|" {
				side++
				continue
			}
			c.places[pkg] = place{row, side, column}
		}
	}
	if err := c.walk("."); err != nil {
		return nil, 0, err
	}
	return c.wrong, c.seen, nil
}

func (c *checker) errorf(format string, args ...any) {
	c.wrong = append(c.wrong, fmt.Sprintf(format, args...))
}

// walk checks a folder and its subfolders.
func (c *checker) walk(dir string) error {
	entries, err := fs.ReadDir(c.tree, dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		switch {
		case e.IsDir() && dir == "." && slices.Contains(ignored, e.Name()):
		case e.IsDir() && strings.HasPrefix(e.Name(), "."), e.Name() == "testdata":
		case e.IsDir() && dir == "." && !slices.Contains(topLevel, e.Name()):
			c.errorf("%s: not one of the top-level folders (%s)", name, strings.Join(topLevel, " "))
		case e.IsDir():
			if _, err := fs.Stat(c.tree, path.Join(name, "go.mod")); err == nil && name != "cmd/e2e" {
				continue // the folder is a module outside of go.work, so the rules do not apply
			}
			if err := c.walk(name); err != nil {
				return err
			}
		case strings.HasSuffix(name, ".go"):
			if err := c.file(dir, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// file checks one Go file of the package at dir.
func (c *checker) file(dir, name string) error {
	source, err := fs.ReadFile(c.tree, name)
	if err != nil {
		return err
	}
	c.seen++
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	s := &sourceFile{checker: c, files: files, pkg: dir, test: strings.HasSuffix(name, "_test.go") || below(dir, harness), names: map[string]string{}}
	if _, ok := c.places[dir]; !ok && !slices.Contains(testsOnly, dir) {
		c.errorf("%s: package %s is missing in the table of layers", name, dir)
		return nil
	}
	if slices.Contains(testsOnly, dir) && !s.test && path.Base(name) != "doc.go" {
		c.errorf("%s: %s contains only tests", name, dir)
	}
	for _, spec := range f.Imports {
		s.imported(spec)
	}
	ast.Inspect(f, s.node)
	return nil
}

// sourceFile is a file that is being checked.
type sourceFile struct {
	*checker
	files *token.FileSet
	pkg   string
	test  bool
	names map[string]string // the path of each import, by the name that the file uses for it
}

func (s *sourceFile) at(pos token.Pos) token.Position { return s.files.Position(pos) }

// imported checks an import declaration, and adds the import to s.names.
func (s *sourceFile) imported(spec *ast.ImportSpec) {
	imported, err := strconv.Unquote(spec.Path.Value)
	if err != nil {
		s.errorf("%s: %v", s.at(spec.Pos()), err)
		return
	}
	name := path.Base(imported)
	if strings.HasPrefix(name, "v") && strings.Trim(name[1:], "0123456789") == "" {
		name = path.Base(path.Dir(imported)) // skip the version: math/rand/v2 is named rand
	}
	if spec.Name != nil {
		name = spec.Name.Name
	}
	s.names[name] = imported
	if why := s.allowed(imported); why != "" {
		s.errorf("%s: %s imports %s: %s", s.at(spec.Pos()), s.pkg, imported, why)
	}
	if name == "." && imported != module {
		s.errorf("%s: %s imports %s with a dot, which hides where names come from", s.at(spec.Pos()), s.pkg, imported)
	}
}

// allowed returns why the file may not import the package, or an empty string.
func (s *sourceFile) allowed(imported string) string {
	if inner, ok := strings.CutPrefix(imported, module+"/"); ok {
		return s.allowedInside(inner)
	}
	first, _, _ := strings.Cut(imported, "/")
	if strings.Contains(first, ".") {
		return s.allowedOutside(imported)
	}
	for _, g := range guards {
		if imported == g.imports && !s.test && (g.from == nil || slices.Contains(g.from, s.pkg)) && !slices.Contains(g.except, s.pkg) {
			return g.why
		}
	}
	return ""
}

// allowedInside is the part of allowed that checks imports of this module's packages.
func (s *sourceFile) allowedInside(imported string) string {
	if slices.Contains(testsOnly, s.pkg) || imported == s.pkg {
		return ""
	}
	to, ok := s.places[imported]
	if !ok {
		return "it is missing in the table of layers"
	}
	from := s.places[s.pkg]
	switch {
	case s.test && isDouble(imported) && below(imported, s.pkg):
		return "" // a package's tests may import its own test doubles
	case to.row > from.row:
		return fmt.Sprintf("it is in layer %d, above layer %d", to.row, from.row)
	case s.test:
		return "" // tests may import packages of their row and below
	case isDouble(imported) && !isDouble(s.pkg) && !slices.Contains(doubleUsers, s.pkg):
		return "only tests and the simulation use test doubles"
	case to.row == from.row && to.side != from.side:
		return "it is on the other side of the bar"
	case to.row == from.row && from.row == 0:
		return "packages in layer 0 do not import each other"
	case to.row == from.row && to.column > from.column:
		return "it is to the right in the same layer"
	}
	for _, n := range never {
		if below(s.pkg, n.from) && below(imported, n.to) && !slices.ContainsFunc(strings.Fields(n.except), func(p string) bool { return below(imported, p) }) {
			return n.why
		}
	}
	return ""
}

func isDouble(pkg string) bool { return strings.HasSuffix(pkg, "test") }

// allowedOutside is the part of allowed that checks imports of external dependencies.
func (s *sourceFile) allowedOutside(imported string) string {
	why := "new dependency: add it here and a line to docs/internals/decisions.md"
	for dependency, pkgs := range testDoors {
		if below(imported, dependency) {
			if s.test && s.isOneOf(pkgs) {
				return ""
			}
			why = "only tests of " + strings.Join(pkgs, ", ") + " may import it"
		}
	}
	for dependency, pkgs := range doors {
		if below(imported, dependency) {
			if s.isOneOf(pkgs) {
				return ""
			}
			return "only " + strings.Join(pkgs, ", ") + " may import it"
		}
	}
	return why
}

func (s *sourceFile) isOneOf(pkgs []string) bool {
	return slices.ContainsFunc(pkgs, func(pkg string) bool {
		root, all := strings.CutSuffix(pkg, "/…")
		return s.pkg == pkg || all && below(s.pkg, root)
	})
}

// below reports whether pkg equals root or is a subpackage of root.
func below(pkg, root string) bool { return pkg == root || strings.HasPrefix(pkg, root+"/") }

// node checks a node of the syntax tree.
func (s *sourceFile) node(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.GoStmt:
		if !s.test && slices.Contains(pure, s.pkg) {
			s.errorf("%s: %s starts a goroutine, but must not have any", s.at(n.Pos()), s.pkg)
		}
	case *ast.SelectorExpr:
		if x, ok := n.X.(*ast.Ident); ok {
			if imported, ok := s.names[x.Name]; ok {
				s.used(n, imported, n.Sel.Name)
			}
		}
	}
	return true
}

// used checks the use of a name from an imported package.
func (s *sourceFile) used(n ast.Node, imported, name string) {
	if imported == "time" && s.pkg != "timesvc" {
		switch bubble := s.inBubble(); {
		case !s.test && slices.Contains(clock, name):
			s.errorf("%s: time.%s: only timesvc reads the machine's clock; take a timesvc.Clock", s.at(n.Pos()), name)
		case s.test && !bubble && slices.Contains(clockOfTests, name):
			s.errorf("%s: time.%s: tests wait for a condition with a deadline, or run in a synctest bubble", s.at(n.Pos()), name)
		}
	}
	if slices.Contains(starters[imported], name) && !s.test && s.pkg != "controller/proc" {
		s.errorf("%s: %s.%s: only controller/proc starts processes", s.at(n.Pos()), imported, name)
	}
	for _, o := range only {
		if s.pkg == o.from && imported == module+"/"+o.of && !s.test && !slices.Contains(strings.Fields(o.names), name) {
			s.errorf("%s: %s uses %s of %s; it may use %s", s.at(n.Pos()), s.pkg, name, o.of, o.names)
		}
	}
}

// inBubble reports whether the file's tests use testing/synctest.
func (s *sourceFile) inBubble() bool {
	for _, imported := range s.names {
		if imported == "testing/synctest" {
			return true
		}
	}
	return false
}

func TestLayers(t *testing.T) {
	wrong, files, err := check(os.DirFS(".."))
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range wrong {
		t.Error(w)
	}
	if files < 50 {
		t.Errorf("only %d Go files were read", files)
	}
}
