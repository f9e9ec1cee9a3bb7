package manifests

import (
	"bytes"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

var yamlLine = regexp.MustCompile(`^yaml: (?:line (\d+): )?`)

// yamlError turns the YAML parser's error for data into a line number and a message for the user.
// line is 0 if the error does not name a line.
func yamlError(err error, data []byte) (line int, message string) {
	message = err.Error()
	if m := yamlLine.FindStringSubmatch(message); m != nil {
		line, _ = strconv.Atoi(m[1])
		message = strings.TrimPrefix(message, m[0])
	}
	// For these causes, the parser names no line, or a neighbouring one.
	number := 0
	for text := range bytes.Lines(data) {
		number++
		near := number >= line-1 && number <= line+1
		content := bytes.TrimLeft(text, " \t")
		switch {
		case strings.Contains(message, "UTF-8") && !utf8.Valid(text):
			return number, "the line is not UTF-8; the file may be in Windows-1252 or Latin-1: save it as UTF-8"
		case bytes.HasPrefix(text, []byte("```")):
			return number, "the line is the fence of a Markdown block; remove it"
		case near && bytes.Contains(text[:len(text)-len(content)], []byte("\t")):
			return number, "the line is indented with a tab; YAML allows only spaces"
		case near && bytes.Contains(text, []byte("\u00a0")):
			return number, "the line has a no-break space, as in text copied from a web page; replace it with a space"
		}
	}
	return line, "not YAML: " + message
}

// merge replaces the merge keys (<<) in n and below it with the fields that they stand for. An
// object's own fields take precedence, and then the objects that are listed first. It reports
// whether it could replace all of them.
func (d *decoder) merge(n *yaml.Node) bool {
	for _, c := range n.Content {
		if !d.merge(c) {
			return false
		}
	}
	if n.Kind != yaml.MappingNode {
		return true
	}
	var own, sources []*yaml.Node
	has := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		switch key, value := n.Content[i], n.Content[i+1]; {
		case key.Tag != "!!merge":
			own, has[key.Value] = append(own, key, value), true
		case value.Kind == yaml.SequenceNode:
			sources = append(sources, value.Content...)
		default:
			sources = append(sources, value)
		}
	}
	for _, source := range sources {
		line := source.Line
		if source.Kind == yaml.AliasNode {
			source = source.Alias
		}
		if source.Kind != yaml.MappingNode {
			d.errorf(line, "<<", "is %s, not an object or a list of objects", describe(source))
			return false
		}
		if d.values += len(source.Content); d.values > maxValues {
			d.errorf(line, "<<", tooManyValues, maxValues)
			return false
		}
		for i := 0; i+1 < len(source.Content); i += 2 {
			key := source.Content[i]
			// An anchor comes before its aliases, so only an unfinished object still has a merge key.
			if key.Tag == "!!merge" {
				d.errorf(line, "<<", "merges an object into itself")
				return false
			}
			if !has[key.Value] {
				own, has[key.Value] = append(own, key, source.Content[i+1]), true
			}
		}
	}
	n.Content = own
	return true
}
