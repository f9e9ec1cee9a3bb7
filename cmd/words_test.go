package cmd

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// unusual matches phrases that other projects do not use. Such phrases make readers stop, and a
// user who searches for the usual words does not find them. Instead, write what the program does:
// "the node restarts", "is in use", "retries".
var unusual = regexp.MustCompile(`(?i)\b(nobody|somebody|anybody|everybody|whoever|meanwhile|anew|(goes?|went) on|(is|are|was|were|be) told|who asks|stands? (there|behind)|takes? nothing|knows? (no|nothing)|in vain|all the same)\b`)

// Messages, help texts, the web page and the documents contain none of the unusual phrases.
func TestTextsUseCommonWords(t *testing.T) {
	tree := os.DirFS("..")
	err := fs.WalkDir(tree, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (strings.HasPrefix(d.Name(), ".") && name != "." || d.Name() == "vendor" || name == "member/sim" || name == "bin"):
			return fs.SkipDir
		case d.IsDir() || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		for line, words := range textsOf(name, text) {
			if found := unusual.FindString(words); found != "" {
				t.Errorf("%s:%d: %q in: %s", name, line, found, strings.TrimSpace(words))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// pageComment matches a comment in the web page's JavaScript.
var pageComment = regexp.MustCompile(`^\s*//.*|\s// .*`)

// textsOf returns the text in a file that users may see, line by line and with line numbers. For a
// Go file, this is the string literals. For JavaScript, it is everything but the comments.
func textsOf(name string, text []byte) func(yield func(int, string) bool) {
	return func(yield func(int, string) bool) {
		switch path.Ext(name) {
		case ".md", ".html", ".yaml":
			for i, line := range strings.Split(string(text), "\n") {
				if !yield(i+1, line) {
					return
				}
			}
		case ".js":
			for i, line := range strings.Split(string(text), "\n") {
				if !yield(i+1, pageComment.ReplaceAllString(line, "")) {
					return
				}
			}
		case ".go":
			files := token.NewFileSet()
			file, err := parser.ParseFile(files, name, text, 0)
			if err != nil {
				yield(0, err.Error())
				return
			}
			more := true
			ast.Inspect(file, func(n ast.Node) bool {
				if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING && more {
					words, _ := strconv.Unquote(l.Value)
					for i, line := range strings.Split(words, "\n") {
						more = more && yield(files.Position(l.Pos()).Line+i, line)
					}
				}
				return more
			})
		}
	}
}

func TestUnusualWordsAreFound(t *testing.T) {
	for name, text := range map[string]string{
		"a.md": "fine\nIt goes on then.", "a.js": "const a = 'fine'; // nobody\nconst b = 'nobody';", "a.go": "package a // nobody\nconst b = `x\nNobody`",
	} {
		var found []int
		for line, words := range textsOf(name, []byte(text)) {
			if unusual.MatchString(words) {
				found = append(found, line)
			}
		}
		want := 2
		if name == "a.go" {
			want = 3
		}
		if len(found) != 1 || found[0] != want {
			t.Errorf("%s: found in lines %v, want %d", name, found, want)
		}
	}
}
