package manifests

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"
)

// EncodeYAML writes one YAML document for each value. A value is an object or a list of objects.
// Fields are written in the order in which their Go struct declares them.
func EncodeYAML(w io.Writer, values ...any) error {
	for i, v := range values {
		data, err := json.Marshal(v)
		if err != nil {
			return fmt.Errorf("encode as YAML: %w", err)
		}
		text, err := JSONToYAML(data)
		if err != nil {
			return err
		}
		if i > 0 {
			text = append([]byte("---\n"), text...)
		}
		if _, err := w.Write(text); err != nil {
			return err
		}
	}
	return nil
}

// JSONToYAML converts a JSON value to a YAML document. The fields keep their order.
func JSONToYAML(data []byte) ([]byte, error) {
	if !json.Valid(data) {
		return nil, errors.New("encode as YAML: the value is not JSON")
	}
	root, err := jsonTree(data)
	if err != nil {
		return nil, fmt.Errorf("encode as YAML: %w", err)
	}
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(root); err != nil {
		return nil, fmt.Errorf("encode as YAML: %w", err)
	}
	if err := enc.Close(); err != nil {
		return nil, fmt.Errorf("encode as YAML: %w", err)
	}
	return b.Bytes(), nil
}
