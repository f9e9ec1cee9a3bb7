package cmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"unicode"
)

// docs collects the errors in the documentation of a source tree. In Markdown files, it finds
// broken links and names of tests that do not exist. Links with a scheme, such as https:, are not
// checked. In package comments, every test that is named must exist, and every listed invariant
// must have a test of the same name.
type docs struct {
	tree  fs.FS
	wrong []string
	tests map[string]bool            // names of all test functions
	of    map[string]map[string]bool // names of the test functions in each folder
}

var (
	inlineLink = regexp.MustCompile(`\[[^\]]*\]\(([^()\s]+)\)`)
	definition = regexp.MustCompile(`^\s{0,3}\[[^\]]+\]:\s*(\S+)`)
	scheme     = regexp.MustCompile(`^[a-z][a-z0-9+.-]*:`)
	codeSpan   = regexp.MustCompile("`[^`]*`")
	testName   = regexp.MustCompile(`\bTest[A-Z][A-Za-z0-9]+\b`)
	testFunc   = regexp.MustCompile(`(?m)^func (Test[A-Z][A-Za-z0-9]+)\(`)
	comment    = regexp.MustCompile(`(?m)((?:^//.*\n)+)^package `)
	invariant  = regexp.MustCompile(`(?m)^//\t([A-Z][A-Za-z0-9]*):`)
)

// promise is the phrase with which a package comment introduces its list of invariants. Each
// invariant in such a list must have a test.
const promise = "each with a test of the same name"

// checkDocs returns a line of text for each error in tree, and the number of pages (Markdown files)
// that it read.
func checkDocs(tree fs.FS) (wrong []string, pages int, err error) {
	d := &docs{tree: tree, tests: map[string]bool{}, of: map[string]map[string]bool{}}
	var files, sources []string
	err = fs.WalkDir(tree, ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && name != "." && (strings.HasPrefix(e.Name(), ".") || slices.Contains(ignored, name)):
			return fs.SkipDir
		case strings.HasSuffix(name, ".md"):
			files = append(files, name)
		case strings.HasSuffix(name, "_test.go"):
			source, err := fs.ReadFile(tree, name)
			dir := path.Dir(name)
			if d.of[dir] == nil {
				d.of[dir] = map[string]bool{}
			}
			for _, m := range testFunc.FindAllSubmatch(source, -1) {
				d.tests[string(m[1])], d.of[dir][string(m[1])] = true, true
			}
			return err
		case strings.HasSuffix(name, ".go"):
			sources = append(sources, name)
		}
		return nil
	})
	if err != nil {
		return nil, 0, err
	}
	for _, name := range files {
		if err := d.page(name); err != nil {
			return nil, 0, err
		}
	}
	for _, name := range sources {
		if err := d.source(name); err != nil {
			return nil, 0, err
		}
	}
	return d.wrong, len(files), nil
}

// source checks the package comment in a Go file, if there is one.
func (d *docs) source(name string) error {
	source, err := fs.ReadFile(d.tree, name)
	if err != nil {
		return err
	}
	m := comment.FindSubmatch(source)
	if m == nil {
		return nil
	}
	text := string(m[1])
	names := testName.FindAllString(text, -1)
	if strings.Contains(text, promise) {
		found := invariant.FindAllStringSubmatch(text, -1)
		if len(found) == 0 {
			d.wrong = append(d.wrong, fmt.Sprintf("%s: promises a test for each invariant and lists none", name))
		}
		for _, m := range found {
			names = append(names, "Test"+m[1])
		}
	}
	for _, test := range names {
		if !d.of[path.Dir(name)][test] {
			d.wrong = append(d.wrong, fmt.Sprintf("%s: the package has no test %s", name, test))
		}
	}
	return nil
}

// page checks one Markdown file.
func (d *docs) page(name string) error {
	text, err := fs.ReadFile(d.tree, name)
	if err != nil {
		return err
	}
	at := 0
	for line, code := range lines(string(text)) {
		at++
		if code {
			continue
		}
		for _, test := range testName.FindAllString(line, -1) {
			if !d.tests[test] {
				d.wrong = append(d.wrong, fmt.Sprintf("%s:%d: there is no test %s", name, at, test))
			}
		}
		plain := codeSpan.ReplaceAllString(line, "")
		links := inlineLink.FindAllStringSubmatch(plain, -1)
		if m := definition.FindStringSubmatch(plain); m != nil {
			links = append(links, m)
		}
		for _, m := range links {
			why, err := d.link(name, m[1])
			if err != nil {
				return err
			}
			if why != "" {
				d.wrong = append(d.wrong, fmt.Sprintf("%s:%d: %s: %s", name, at, m[1], why))
			}
		}
	}
	return nil
}

// lines returns the lines of a page, and whether each belongs to a fenced code block.
func lines(text string) func(yield func(string, bool) bool) {
	return func(yield func(string, bool) bool) {
		fenced := false
		for line := range strings.SplitSeq(text, "\n") {
			fence := strings.HasPrefix(strings.TrimSpace(line), "```")
			if !yield(line, fenced || fence) {
				return
			}
			fenced = fenced != fence
		}
	}
}

// link checks a link on the page "from". It returns why the link is broken, or an empty string if
// it is not.
func (d *docs) link(from, target string) (string, error) {
	target, anchor, _ := strings.Cut(target, "#")
	if scheme.MatchString(target) {
		return "", nil
	}
	to := from
	if target != "" {
		to = path.Join(path.Dir(from), target)
	}
	if path.IsAbs(target) || !fs.ValidPath(to) {
		return "it leads out of the repository", nil
	}
	info, err := fs.Stat(d.tree, to)
	if errors.Is(err, fs.ErrNotExist) {
		return "there is no such file", nil
	}
	if err != nil || anchor == "" || info.IsDir() || !strings.HasSuffix(to, ".md") {
		return "", err
	}
	text, err := fs.ReadFile(d.tree, to)
	if err != nil {
		return "", err
	}
	for line, code := range lines(string(text)) {
		if head := strings.TrimLeft(line, "#"); !code && head != line && anchorOf(head) == anchor {
			return "", nil
		}
	}
	return "there is no such heading", nil
}

// anchorOf returns the anchor of a heading.
func anchorOf(heading string) string {
	var b strings.Builder
	for _, r := range strings.ToLower(strings.TrimSpace(heading)) {
		switch {
		case unicode.IsLetter(r), unicode.IsDigit(r), r == '-', r == '_':
			b.WriteRune(r)
		case r == ' ':
			b.WriteByte('-')
		}
	}
	return b.String()
}

func TestLinksInDocuments(t *testing.T) {
	wrong, pages, err := checkDocs(os.DirFS(".."))
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range wrong {
		t.Error(w)
	}
	if pages < 10 {
		t.Errorf("only %d pages were read", pages)
	}
}

// pagePath matches the path of a page, with an optional section, in a file that is not a page.
var pagePath = regexp.MustCompile(`\bdocs/[a-zA-Z/-]+\.md(#[a-z0-9-]+)?`)

// The pages and sections that messages, comments, manifests and alerts name exist.
func TestPagesNamedInSourcesExist(t *testing.T) {
	d := &docs{tree: os.DirFS("..")}
	found := 0
	err := fs.WalkDir(d.tree, ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && name != "." && (strings.HasPrefix(e.Name(), ".") || e.Name() == "testdata" || slices.Contains(ignored, name)):
			return fs.SkipDir
		case e.IsDir() || name == "cmd/docs_test.go" || !slices.Contains([]string{".go", ".js", ".json", ".yaml"}, path.Ext(name)):
			return nil
		}
		text, err := fs.ReadFile(d.tree, name)
		for _, target := range pagePath.FindAllString(string(text), -1) {
			found++
			if why, err := d.link(".", target); why != "" || err != nil {
				t.Errorf("%s: %s: %s (%v)", name, target, why, err)
			}
		}
		return err
	})
	if err != nil || found == 0 {
		t.Fatalf("found %d paths: %v", found, err)
	}
}

// Each page in docs can be reached from docs/README.md.
func TestIndexListsEachPage(t *testing.T) {
	index, err := os.ReadFile("../docs/README.md")
	if err != nil {
		t.Fatal(err)
	}
	err = fs.WalkDir(os.DirFS("../docs"), ".", func(name string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(name, ".md") && name != "README.md" && !strings.Contains(string(index), "]("+name+")") {
			t.Errorf("docs/README.md does not list %s", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// checkDocs reports each broken link or test name in these pages, and accepts the valid ones.
func TestBrokenLinksAreFound(t *testing.T) {
	for _, tc := range []struct{ name, text, want string }{
		{"a file", "[a](b.md)", ""},
		{"a folder", "see [a](../docs) and [b](b.md)", ""},
		{"another place", "[a](https://example.org/x.md)", ""},
		{"a heading", "[a](b.md#two-words-d1)", ""},
		{"a heading of the same page", "# Here\n[a](#here)", ""},
		{"code", "`[a](gone.md)`\n```\n[a](gone.md)\n```\n", ""},
		{"a test", "`TestOne` and Testing", ""},
		{"no file", "x\n[a](gone.md)", "docs/a.md:2: gone.md: there is no such file"},
		{"no file, behind one", "[a](b.md) [c](../gone)", "docs/a.md:1: ../gone: there is no such file"},
		{"no file, defined apart", "[a]: gone.md", "docs/a.md:1: gone.md: there is no such file"},
		{"no file, behind code", "```\n```\n[a](gone.md)", "docs/a.md:3: gone.md: there is no such file"},
		{"no heading", "[a](b.md#three)", "docs/a.md:1: b.md#three: there is no such heading"},
		{"out of the repository", "[a](../../x)", "docs/a.md:1: ../../x: it leads out of the repository"},
		{"no test", "`TestTwo`", "docs/a.md:1: there is no test TestTwo"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wrong, pages, err := checkDocs(fstest.MapFS{
				"docs/a.md":   {Data: []byte(tc.text)},
				"docs/b.md":   {Data: []byte("## Two words: (D1)\n")},
				"x/x.go":      {Data: []byte("// Package x is one.\n//\n// Invariants, each with a test of the same name:\n//\n//\tOne: it is one (TestOne).\npackage x\n")},
				"x/x_test.go": {Data: []byte("package x\n\nfunc TestOne(t *testing.T) {}\n")},
				".git/c.md":   {Data: []byte("[a](gone.md)")},
				"bin/d.md":    {Data: []byte("[a](gone.md)")},
			})
			if err != nil || pages != 2 {
				t.Fatalf("%d pages, %v", pages, err)
			}
			if got := strings.Join(wrong, "\n"); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

// checkDocs reports a package comment that lists an invariant without a test, names a test that the
// package does not have, or announces invariants and lists none.
func TestMissingTestsAreFound(t *testing.T) {
	const head = "// Package a is one.\n//\n// Invariants, each with a test of the same name:\n//\n"
	for _, tc := range []struct{ name, comment, want string }{
		{"kept", head + "//\tOne: x.\n//\tTwo:  y,\n//\t      see below\n", ""},
		{"no promise", "// Package a is one:\n//\n//\tSix: x.\n", ""},
		{"named and there", "// Package a is as TestOne says.\n", ""},
		{"missing", head + "//\tSix: x.\n", "a/a.go: the package has no test TestSix"},
		{"in another package", head + "//\tThree: x.\n", "a/a.go: the package has no test TestThree"},
		{"named and missing", "// Package a is as TestSix says.\n", "a/a.go: the package has no test TestSix"},
		{"an empty promise", head, "a/a.go: promises a test for each invariant and lists none"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			wrong, _, err := checkDocs(fstest.MapFS{
				"a/a.go":      {Data: []byte(tc.comment + "package a\n")},
				"a/b.go":      {Data: []byte("// A note on TestNine.\n\npackage a\n")},
				"a/a_test.go": {Data: []byte("package a\n\nfunc TestOne(t *testing.T) {}\nfunc TestTwo(t *testing.T) {}\n")},
				"b/b_test.go": {Data: []byte("package b\n\nfunc TestThree(t *testing.T) {}\n")},
			})
			if got := strings.Join(wrong, "\n"); err != nil || got != tc.want {
				t.Errorf("got %q, want %q; %v", got, tc.want, err)
			}
		})
	}
}

// The variable "layers" in layers_test.go matches the table in docs/internals/architecture.md.
func TestTablesOfLayersAreEqual(t *testing.T) {
	const page = "../docs/internals/architecture.md"
	names := []string{"base", "tools", "consensus", "topics", "server", "processes", "programs"}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for row, cells := range layers {
		packages := strings.ReplaceAll(strings.Join(cells, " · "), " · | · ", ` \| `)
		if want := fmt.Sprintf("| %d %s | %s |", row, names[row], packages); !strings.Contains(string(text), want) {
			t.Errorf("%s does not have the row\n%s", page, want)
		}
	}
}
