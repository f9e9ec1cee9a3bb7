package manifests

import (
	"bytes"
	"encoding/json"
	"strings"

	"go.yaml.in/yaml/v3"
)

// ToJSON converts one document of YAML or JSON, such as a patch, to JSON. It has the limits of
// Decode, and refuses repeated fields. name is used in errors, which have the type Errors.
func ToJSON(name string, data []byte) ([]byte, error) {
	if len(data) > MaxFileBytes {
		return nil, tooLarge(name)
	}
	d := &decoder{file: name}
	var b bytes.Buffer
	switch roots := d.parse(data); {
	case len(d.errs) > 0:
	case len(roots) != 1:
		d.errorf(0, "", "has %d documents instead of one", len(roots))
	default:
		func() {
			defer d.stopped()
			d.writeJSON(&b, roots[0], "", 0)
		}()
	}
	if len(d.errs) > 0 {
		return nil, d.errs
	}
	return b.Bytes(), nil
}

func (d *decoder) writeJSON(b *bytes.Buffer, n *yaml.Node, path string, depth int) {
	switch {
	case depth > maxDepth:
		d.errorf(n.Line, "", "values are nested more than %d levels deep", maxDepth)
		panic(stop{})
	case b.Len() > MaxFileBytes:
		d.errorf(n.Line, "", "is larger than the maximum of %d bytes, including expanded aliases", MaxFileBytes)
		panic(stop{})
	}
	switch n = d.resolve(n, path); n.Kind {
	case yaml.MappingNode:
		b.WriteByte('{')
		for i, key := range d.keys(n, path) {
			if i > 0 {
				b.WriteByte(',')
			}
			b.Write(quoted(key.Value))
			b.WriteByte(':')
			d.writeJSON(b, n.Content[2*i+1], join(path, key.Value), depth+1)
		}
		b.WriteByte('}')
	case yaml.SequenceNode:
		b.WriteByte('[')
		for i, item := range n.Content {
			if i > 0 {
				b.WriteByte(',')
			}
			d.writeJSON(b, item, path, depth+1)
		}
		b.WriteByte(']')
	default:
		b.Write(scalarJSON(n))
	}
}

// scalarJSON returns a scalar as JSON. A number that JSON cannot spell, such as 010, becomes a string,
// so that it is refused where a number is needed, as it is in a manifest.
func scalarJSON(n *yaml.Node) []byte {
	switch value := strings.ToLower(n.Value); {
	case n.Tag == "!!null":
		return []byte("null")
	case n.Tag == "!!bool" && (value == "true" || value == "false"),
		(n.Tag == "!!int" || n.Tag == "!!float") && json.Valid([]byte(value)) && strings.ContainsAny(value[:1], "-0123456789"):
		return []byte(value)
	}
	return quoted(n.Value)
}

func quoted(s string) []byte {
	b, _ := json.Marshal(s) // a string can always be encoded
	return b
}
