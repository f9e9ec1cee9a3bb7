// Package patch applies the three types of patch that kubectl has to the JSON of an object.
//
// It does not validate the result, and does not talk to a controller. Applying a patch does not change
// it, so it can be applied again after a conflict (TestPatchCanBeAppliedAgain).
//
// Start reading at Parse.
package patch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	jsonpatch "github.com/evanphx/json-patch/v5"

	"github.com/wiber/wiber/manifests"
)

// The types of patch.
const (
	Strategic = "strategic" // like Merge, but some lists are merged by a key
	Merge     = "merge"     // RFC 7386
	JSON      = "json"      // RFC 6902
)

// maxOperations limits the length of a JSON patch, and of a list that a strategic patch merges.
const maxOperations = 1000

// Func returns the patched copy of an object.
type Func func(object []byte) ([]byte, error)

// Parse reads a patch of the given type, in YAML or JSON. name is used in errors.
func Parse(patchType, name string, text []byte) (Func, error) {
	if patchType != Strategic && patchType != Merge && patchType != JSON {
		return nil, fmt.Errorf("the type of a patch must be strategic, merge or json, not %q", patchType)
	}
	data, err := manifests.ToJSON(name, text)
	switch {
	case err != nil:
		return nil, err
	case patchType == JSON:
		apply, err := parseOperations(data)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		return apply, nil
	case data[0] == '[':
		return nil, fmt.Errorf("%s: is a list, not an object; for a list of operations, use --type json", name)
	case data[0] != '{':
		return nil, fmt.Errorf(`%s: is not an object such as {"spec":{"partitions":3}}`, name)
	case patchType == Merge:
		return func(object []byte) ([]byte, error) { return jsonpatch.MergePatch(object, data) }, nil
	}
	return func(object []byte) ([]byte, error) { return applyStrategic(object, data) }, nil
}

func parseOperations(data []byte) (Func, error) {
	if data[0] != '[' {
		return nil, errors.New(`is not a list of operations such as [{"op":"replace","path":"/spec/partitions","value":3}]`)
	}
	operations, err := jsonpatch.DecodePatch(data)
	if err != nil {
		return nil, err
	}
	if len(operations) > maxOperations {
		return nil, fmt.Errorf("has %d operations; the maximum is %d", len(operations), maxOperations)
	}
	options := &jsonpatch.ApplyOptions{AccumulatedCopySizeLimit: manifests.MaxFileBytes}
	return func(object []byte) ([]byte, error) { return operations.ApplyWithOptions(object, options) }, nil
}

// decode reads a JSON object without rounding its numbers.
func decode(data []byte) (object map[string]any, err error) {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	err = decoder.Decode(&object)
	return object, err
}
