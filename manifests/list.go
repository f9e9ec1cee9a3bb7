package manifests

import (
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// list reads a list as printed by "get -o yaml": a ClusterList, a TopicList, or a List of objects
// of any kind. In a List it skips Node objects that have a uid: the controller created those, and
// users cannot declare nodes.
func (d *decoder) list(root *yaml.Node, kind string) {
	for i, key := range d.keys(root, "") {
		switch key.Value {
		case "apiVersion", "kind", "metadata":
		case "items":
			items := d.resolve(root.Content[2*i+1], "items")
			if items.Kind != yaml.SequenceNode {
				d.errorf(items.Line, "items", "is %s, not a list", describe(items))
				return
			}
			d.listed = true
			for j, item := range items.Content {
				prefix := fmt.Sprintf("items[%d]", j)
				item = d.resolve(item, prefix)
				of := kind
				if kind == "" {
					if of = text(item, "kind"); of == v1alpha1.KindNode && text(child(item, "metadata"), "uid") != "" {
						continue
					}
				}
				d.object(item, of, prefix+".")
			}
		default:
			d.errorf(key.Line, key.Value, "unknown field")
		}
	}
}

// text returns the value of a field, or "" if it does not exist.
func text(mapping *yaml.Node, key string) string {
	if n := child(mapping, key); n != nil {
		return n.Value
	}
	return ""
}
