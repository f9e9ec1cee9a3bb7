package manifests

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"
)

// Change is a field that differs between two values.
type Change struct {
	// Field is the path of the field, for example backoff.max. List items with an id or a name are
	// identified by it, as in nodes.n2.port.
	Field string
	// Old and New are the values as written in a manifest, nil if the field is missing.
	Old, New *string
}

// Changes returns the fields that differ between two values that encode as JSON objects,
// sorted by path.
func Changes(old, new any) []Change {
	was, is := leaves(old), leaves(new)
	names := maps.Clone(was)
	maps.Copy(names, is)
	var changes []Change
	for _, name := range slices.Sorted(maps.Keys(names)) {
		c := Change{Field: name}
		if v, ok := was[name]; ok {
			c.Old = &v
		}
		if v, ok := is[name]; ok {
			c.New = &v
		}
		if c.Old == nil || c.New == nil || *c.Old != *c.New {
			changes = append(changes, c)
		}
	}
	return changes
}

// leaves returns all scalar values in v by path.
func leaves(v any) map[string]string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("manifests: encode a value to compare it: %v", err)) // objects contain only values that can be encoded
	}
	root, err := jsonTree(b)
	if err != nil {
		panic(fmt.Sprintf("manifests: decode a value to compare it: %v", err))
	}
	values := map[string]string{}
	collect(values, "", root)
	return values
}

func collect(values map[string]string, path string, n *yaml.Node) {
	switch {
	case n.Kind == yaml.MappingNode:
		for i := 0; i < len(n.Content); i += 2 {
			collect(values, join(path, n.Content[i].Value), n.Content[i+1])
		}
	case n.Kind == yaml.SequenceNode:
		for i, item := range n.Content {
			collect(values, join(path, cmp.Or(text(item, "id"), text(item, "name"), strconv.Itoa(i))), item)
		}
	case n.Tag != "!!null":
		values[path] = n.Value
	}
}
