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
	// Field is the path of the field, for example backoff.max. A list item appears in the path with
	// its id or name, as in nodes.n2.port. An item that has neither appears with its index.
	Field string
	// Old and New are the two values of the field, as they are written in a manifest. Old is nil if
	// the field was added, and New is nil if it was removed.
	Old, New *string
}

// Changes returns the fields that differ between old and new, sorted by path. Both arguments must
// encode as JSON objects.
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

// leaves returns a map from the path of each scalar field in v to the value of that field.
func leaves(v any) map[string]string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("manifests: encode a value to compare it: %v", err)) // cannot happen: every API object can be encoded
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
