package manifests

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// jsonTree converts valid JSON to YAML nodes, so that one decoder reads both formats. It returns
// an error if values are nested more than maxDepth levels deep.
func jsonTree(data []byte) (*yaml.Node, error) {
	p := &jsonParser{dec: json.NewDecoder(bytes.NewReader(data)), data: data, line: 1}
	p.dec.UseNumber()
	return p.value(0)
}

type jsonParser struct {
	dec  *json.Decoder
	data []byte
	line int
	at   int64 // the offset in data up to which lines have been counted
}

func (p *jsonParser) value(depth int) (*yaml.Node, error) {
	token, err := p.dec.Token()
	if err != nil {
		return nil, err
	}
	p.line += bytes.Count(p.data[p.at:p.dec.InputOffset()], []byte("\n"))
	p.at = p.dec.InputOffset()
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: p.line}
	switch t := token.(type) {
	case json.Delim:
		if depth == maxDepth {
			return nil, fmt.Errorf("values are nested more than %d levels deep", maxDepth)
		}
		n.Kind = yaml.MappingNode
		if t == '[' {
			n.Kind = yaml.SequenceNode
		}
		for p.dec.More() {
			item, err := p.value(depth + 1) // in a mapping, the items are keys and values in turn
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, item)
		}
		p.dec.Token() // the closing bracket
	case string:
		n.Tag, n.Value = "!!str", t
	case json.Number:
		n.Tag, n.Value = "!!int", t.String()
		if strings.ContainsAny(n.Value, ".eE") {
			n.Tag = "!!float"
		}
	case bool:
		n.Tag, n.Value = "!!bool", strconv.FormatBool(t)
	case nil:
		n.Tag, n.Value = "!!null", "null"
	}
	return n, nil
}
