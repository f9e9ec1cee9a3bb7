package fielddoc

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// source is what the Go files say about the types.
type source struct {
	comments  map[string]string   // by "package.Type" and "package.Type.Field"
	enums     map[string][]string // the values of the constants, by "package.Type"
	constants map[string]string   // the values of literal constants, by name
}

func readSource(packages ...fs.FS) (*source, error) {
	s := &source{comments: map[string]string{}, enums: map[string][]string{}, constants: map[string]string{}}
	for _, files := range packages {
		names, _ := fs.Glob(files, "*.go") // the pattern is valid
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			text, err := fs.ReadFile(files, name)
			if err != nil {
				return nil, err
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ParseComments|parser.SkipObjectResolution)
			if err != nil {
				return nil, fmt.Errorf("read the descriptions of fields: %w", err)
			}
			s.addFile(file)
		}
	}
	return s, nil
}

func (s *source) addFile(file *ast.File) {
	prefix := file.Name.Name + "."
	for _, declaration := range file.Decls {
		group, ok := declaration.(*ast.GenDecl)
		if !ok {
			continue
		}
		for _, spec := range group.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				s.comments[prefix+spec.Name.Name] = firstParagraph(cmp.Or(spec.Doc, group.Doc))
				if object, ok := spec.Type.(*ast.StructType); ok {
					s.addStruct(prefix+spec.Name.Name, object)
				}
			case *ast.ValueSpec:
				s.addConstant(prefix, spec, strings.Contains(group.Doc.Text()+spec.Doc.Text(), "Deprecated:"))
			}
		}
	}
}

// addStruct records the comments of fields. One comment may describe several, if it names them.
func (s *source) addStruct(name string, object *ast.StructType) {
	previous := ""
	for _, field := range object.Fields.List {
		text := firstParagraph(cmp.Or(field.Doc, field.Comment))
		previous = cmp.Or(text, previous)
		for _, id := range field.Names {
			if text != "" || slices.Contains(goName.FindAllString(previous, -1), id.Name) {
				s.comments[name+"."+id.Name] = previous
			}
		}
	}
}

func (s *source) addConstant(prefix string, spec *ast.ValueSpec, deprecated bool) {
	if len(spec.Values) != 1 {
		return
	}
	literal, ok := spec.Values[0].(*ast.BasicLit)
	if !ok {
		return
	}
	s.constants[spec.Names[0].Name] = literal.Value
	if enum, ok := spec.Type.(*ast.Ident); ok && !deprecated {
		s.enums[prefix+enum.Name] = append(s.enums[prefix+enum.Name], strings.Trim(literal.Value, `"`))
	}
}

func firstParagraph(comment *ast.CommentGroup) string {
	first, _, _ := strings.Cut(comment.Text(), "\n\n")
	return strings.Join(strings.Fields(first), " ")
}

var goName = regexp.MustCompile(`\b[A-Z]\w*\b|\bnil\b`)

// text returns a comment about the struct t or one of its fields, with the JSON names of its fields
// and the values of constants.
func (s *source) text(key string, t reflect.Type) string {
	return goName.ReplaceAllStringFunc(s.comments[key], func(word string) string {
		if field, ok := t.FieldByName(word); ok && jsonName(field) != "" {
			return jsonName(field)
		}
		switch {
		case word == "nil":
			return "absent"
		case strings.ToLower(word[1:]) != word[1:]: // a single word, such as Group, is also English
			return cmp.Or(s.constants[word], word)
		}
		return word
	})
}
