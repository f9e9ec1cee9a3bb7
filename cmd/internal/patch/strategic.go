package patch

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// mergeKeys has, for each list that a strategic patch merges, the field that identifies its items.
var mergeKeys = map[string]string{"spec.nodes": "id", "spec.access": "name"}

// directive is the field with which an object in a strategic patch asks to "replace" or "delete" the
// original, instead of being merged with it.
const directive = "$patch"

func applyStrategic(object, patch []byte) ([]byte, error) {
	original, err1 := decode(object)
	changes, err2 := decode(patch)
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	merged, err := merge(original, changes, "")
	if err != nil {
		return nil, err
	}
	return json.Marshal(merged)
}

// merge returns the value at path after the patch, or nil if it is removed. It may change original.
func merge(original, patch any, path string) (any, error) {
	switch patch := patch.(type) {
	case map[string]any:
		object, _ := original.(map[string]any)
		return mergeObject(object, patch, path)
	case []any:
		if mergeKeys[path] != "" {
			list, _ := original.([]any)
			return mergeList(list, patch, path)
		}
	}
	return patch, nil
}

func mergeObject(original, patch map[string]any, path string) (any, error) {
	switch patch[directive] {
	case nil:
	case "delete":
		return nil, nil
	case "replace":
		original = nil
	default:
		return nil, fmt.Errorf("%s must be replace or delete, not %v", directive, patch[directive])
	}
	if original == nil {
		original = map[string]any{}
	}
	for _, name := range slices.Sorted(maps.Keys(patch)) {
		if name == directive {
			continue
		}
		value, err := merge(original[name], patch[name], strings.TrimPrefix(path+"."+name, "."))
		if err != nil {
			return nil, err
		}
		if original[name] = value; value == nil {
			delete(original, name)
		}
	}
	return original, nil
}

// mergeList keeps the order of the original, because the order of nodes has a meaning. New items come
// last. The item {"$patch": "replace"} drops the original.
func mergeList(original, patch []any, path string) (any, error) {
	key := mergeKeys[path]
	replaces := func(item any) bool { return field(item, directive) == "replace" && field(item, key) == "" }
	if slices.ContainsFunc(patch, replaces) {
		original = nil
	}
	for i, item := range patch {
		id := field(item, key)
		if replaces(item) {
			continue
		}
		if id == "" {
			return nil, fmt.Errorf("%s[%d]: has no %s, by which the list is merged", path, i, key)
		}
		at := slices.IndexFunc(original, func(other any) bool { return field(other, key) == id })
		if at < 0 {
			if at = len(original); at == maxOperations {
				return nil, fmt.Errorf("%s: has more than %d items", path, maxOperations)
			}
			original = append(original, nil)
		}
		merged, err := merge(original[at], item, path+"[]")
		if err != nil {
			return nil, err
		}
		if original[at] = merged; merged == nil {
			original = slices.Delete(original, at, at+1)
		}
	}
	return original, nil
}

// field returns a string field of an object, or "".
func field(object any, name string) string {
	fields, _ := object.(map[string]any)
	text, _ := fields[name].(string)
	return text
}
