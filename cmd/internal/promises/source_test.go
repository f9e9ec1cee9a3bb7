package promises

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file has the lists that are read from the source code, because a running program shows some
// of their items only in rare states.

// source has the Go files of a tree, without tests, by the folder of their package.
type source map[string][]*ast.File

func parseSource(t *testing.T, root string) source {
	src, tree := source{}, os.DirFS(root)
	check(t, fs.WalkDir(tree, ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && name != "." && (e.Name()[0] == '.' || e.Name() == "testdata" || name == "bin"):
			return fs.SkipDir
		case strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go"):
			file, err := parser.ParseFile(token.NewFileSet(), name, must(fs.ReadFile(tree, name))(t), parser.SkipObjectResolution)
			src[path.Dir(name)] = append(src[path.Dir(name)], file)
			return err
		}
		return nil
	}))
	return src
}

// packages lists the packages that other modules can import.
func (src source) packages() (items []string) {
	for dir := range src {
		if !slices.Contains(strings.Split(dir, "/"), "internal") {
			items = append(items, "package "+dir)
		}
	}
	return items
}

// variables lists the environment variables that belong to no setting.
func (src source) variables() (items []string) {
	for _, file := range src["config"] {
		for _, name := range literals(file, regexp.MustCompile(`^[A-Z][A-Z_]+[A-Z]$`)) {
			items = append(items, "variable "+name)
		}
	}
	return items
}

var (
	metricName = regexp.MustCompile(`^wiber_\w+$`)
	metricType = regexp.MustCompile(`Counter|Gauge|Bool|Histogram|Summary`)
	labelName  = regexp.MustCompile(`^[a-z_]+$`)
)

// metrics lists the metrics, their types and their labels. A metric is a call that has the name in
// its first argument, and the names of the labels in later ones.
func (src source) metrics() (items []string) {
	for _, files := range src {
		for _, file := range files {
			for node := range ast.Preorder(file) {
				call, ok := node.(*ast.CallExpr)
				if !ok || len(call.Args) == 0 {
					continue
				}
				function, ok := call.Fun.(*ast.SelectorExpr)
				names := literals(call.Args[0], metricName)
				if !ok || len(names) != 1 || !metricType.MatchString(function.Sel.Name) && function.Sel.Name != "NewDesc" {
					continue
				}
				metric := "metric " + names[0]
				items = append(items, metric)
				if kind := metricType.FindString(function.Sel.Name); kind != "" {
					items = append(items, metric+" type "+strings.ToLower(strings.Replace(kind, "Bool", "Gauge", 1)))
				}
				for _, arg := range call.Args[1:] {
					for _, label := range literals(arg, labelName) {
						items = append(items, metric+" label "+label)
					}
				}
			}
		}
	}
	return items
}

// documents maps the name of each JSON or YAML document to its type. Where the type has moved
// between releases, the first one that exists counts.
var documents = map[string][]string{
	"Cluster":             {"v1alpha1.Cluster"},
	"Node":                {"v1alpha1.Node"},
	"Topic":               {"v1alpha1.Topic"},
	"ConsumerGroup":       {"v1alpha1.ConsumerGroup"},
	"GroupReset":          {"v1alpha1.GroupReset"},
	"Event":               {"v1alpha1.Event"},
	"Status":              {"v1alpha1.Status"},
	"WatchEvent":          {"v1alpha1.WatchEvent"},
	"/v1/status":          {"nodestatus.Status", "server.Status"},
	"/v1/identity":        {"nodestatus.Identity", "server.Identity"},
	"/cluster/nodes":      {"apiserver.NodeState"},
	"/cluster/throughput": {"apiserver.Throughput"},
	"/cluster/shutdown":   {"apiserver.Shutdown"},
}

// fields lists the path of every field of the documents.
func (src source) fields() (items []string) {
	types := map[string]ast.Expr{} // by package name and type name
	for _, files := range src {
		for _, file := range files {
			for _, decl := range file.Decls {
				if decl, ok := decl.(*ast.GenDecl); ok && decl.Tok == token.TYPE {
					for _, spec := range decl.Specs {
						spec := spec.(*ast.TypeSpec)
						types[file.Name.Name+"."+spec.Name.Name] = spec.Type
					}
				}
			}
		}
	}
	var walk func(prefix, pkg string, typ ast.Expr)
	walk = func(prefix, pkg string, typ ast.Expr) {
		switch typ := typ.(type) {
		case *ast.Ident:
			walk(prefix, pkg, types[pkg+"."+typ.Name])
		case *ast.SelectorExpr:
			walk(prefix, typ.X.(*ast.Ident).Name, typ.Sel)
		case *ast.StarExpr:
			walk(prefix, pkg, typ.X)
		case *ast.ArrayType:
			walk(prefix+"[]", pkg, typ.Elt)
		case *ast.MapType:
			walk(prefix+".*", pkg, typ.Value)
		case *ast.StructType:
			for _, field := range typ.Fields.List {
				if name := jsonName(field); name == "" && field.Names == nil {
					walk(prefix, pkg, field.Type)
				} else if name != "" && name != "-" {
					items = append(items, prefix+"."+name)
					walk(prefix+"."+name, pkg, field.Type)
				}
			}
		}
	}
	for document, names := range documents {
		if i := slices.IndexFunc(names, func(name string) bool { return types[name] != nil }); i >= 0 {
			pkg, _, _ := strings.Cut(names[i], ".")
			walk("field "+document+" ", pkg, types[names[i]])
		}
	}
	return items
}

func jsonName(field *ast.Field) string {
	if field.Tag == nil {
		return ""
	}
	name, _, _ := strings.Cut(reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json"), ",")
	return name
}

// literals returns the string literals below a node that match a pattern.
func literals(root ast.Node, pattern *regexp.Regexp) (texts []string) {
	for node := range ast.Preorder(root) {
		if literal, ok := node.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			if text, _ := strconv.Unquote(literal.Value); pattern.MatchString(text) {
				texts = append(texts, text)
			}
		}
	}
	return texts
}
